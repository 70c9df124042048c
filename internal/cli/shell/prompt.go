package shell

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/internal/router/target"
)

// Terminal is a line editor.
type Terminal interface {
	// ReadLine shows the prompt and reads a line. It returns io.EOF for Ctrl-D and ErrInterrupted
	// for Ctrl-C.
	ReadLine(prompt string) (string, error)
	// Remember adds a line to the history.
	Remember(line string)
}

// ErrInterrupted reports that the user pressed Ctrl-C while typing a line.
var ErrInterrupted = errors.New("interrupted")

// ErrExit is returned by Execute to end the prompt or script.
var ErrExit = errors.New("exit")

// Prompt runs commands that a user types interactively.
type Prompt struct {
	Terminal Terminal
	Talk     io.Writer     // receives errors and timings
	Text     func() string // returns the prompt text
	// Execute runs a command and returns a short summary for the timing line.
	Execute func(ctx context.Context, words []string) (note string, err error)
	// Explain returns the message for an error, or "" if it was already reported.
	Explain func(error) string
	// Interruptible returns a context that Ctrl-C cancels.
	Interruptible func(context.Context) (context.Context, context.CancelFunc)
}

// Run reads and executes commands. It returns nil after exit or Ctrl-D.
func (p *Prompt) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		line, err := p.Terminal.ReadLine(p.Text())
		switch {
		case errors.Is(err, ErrInterrupted):
			fmt.Fprintln(p.Talk, "(type exit or press Ctrl-D to quit)")
			continue
		case err == io.EOF:
			fmt.Fprintln(p.Talk)
			return nil
		case err != nil:
			return err
		}
		if err := p.line(ctx, line); err != nil {
			return nil // the exit command
		}
	}
	return ctx.Err()
}

// isInvalidTarget reports whether a word has a malformed connection string, which may hold a secret.
func isInvalidTarget(word string) bool {
	_, rest, found := strings.Cut(word, "kvd://")
	_, err := target.Parse("kvd://" + strings.TrimRight(rest, `"'`))
	return found && err != nil
}

// line runs one line. The only error that it returns is ErrExit.
func (p *Prompt) line(ctx context.Context, line string) error {
	words, err := literal.SplitTyped(line)
	// Keep tokens out of the history file.
	if len(words) > 0 && !strings.HasPrefix(line, " ") && !strings.Contains(line, "--token") &&
		!slices.ContainsFunc(strings.Fields(line), isInvalidTarget) {
		p.Terminal.Remember(line)
	}
	if err != nil {
		p.printError(err)
		return nil
	}
	if len(words) == 0 {
		return nil
	}
	ctx, cancel := p.Interruptible(ctx)
	defer cancel()
	began := time.Now()
	note, err := p.Execute(ctx, requoteAll(words))
	if errors.Is(err, ErrExit) {
		return ErrExit
	}
	elapsed := time.Since(began)
	if err != nil {
		p.printError(err)
	}
	if note != "" {
		note += ", "
	}
	fmt.Fprintf(p.Talk, "(%s%s)\n", note, formatElapsed(elapsed))
	return nil
}

func (p *Prompt) printError(err error) {
	if s := p.Explain(err); s != "" {
		fmt.Fprintln(p.Talk, s)
	}
}

// formatElapsed formats d in milliseconds or seconds, with two decimals.
func formatElapsed(d time.Duration) string {
	if d < time.Second {
		return fmt.Sprintf("%.2f ms", float64(d)/float64(time.Millisecond))
	}
	return fmt.Sprintf("%.2f s", d.Seconds())
}

func texts(words []literal.Word) []string {
	out := make([]string, len(words))
	for i, w := range words {
		out[i] = w.Text
	}
	return out
}

// requoteAll returns the texts of words typed at the prompt, with single quotes converted by
// literal.Requote.
func requoteAll(words []literal.Word) []string {
	out := texts(words)
	for i := range out {
		out[i] = literal.Requote(out[i])
	}
	return out
}

// Complete completes the word at the cursor, which is before the rune at index pos. It calls
// candidates with the preceding words and the typed part of the word. It returns the line before
// the word, the completions, and the line after the cursor. A single completion is followed by a
// space. Candidates that would remove typed text are omitted.
func Complete(
	line string, pos int, candidates func(words []string, partial string) []string,
) (head string, list []string, tail string) {
	runes := []rune(line)
	pos = max(0, min(pos, len(runes)))
	before, tail := string(runes[:pos]), string(runes[pos:])
	words, _ := literal.SplitTyped(before) // a quote may still be open
	partial, start := "", len(before)
	if n := len(words); n > 0 {
		last := words[n-1]
		// The cursor is in the last word unless white space separates them.
		if last.Start+len(last.Text) == len(before) {
			partial, start = last.Text, last.Start
			words = words[:n-1]
		}
	}
	list = continuing(candidates(requoteAll(words), partial), partial)
	if len(list) == 1 && !strings.HasPrefix(tail, " ") {
		list[0] += " "
	}
	return before[:start], list, tail
}

// continuing returns the candidates that begin with partial, optionally after a quote. For
// --flag=VALUE, it prepends the flag, which the candidates lack.
func continuing(candidates []string, partial string) (list []string) {
	flag := ""
	if strings.HasPrefix(partial, "-") {
		flag = partial[:strings.IndexByte(partial, '=')+1]
	}
	for _, c := range candidates {
		c = flag + c
		if strings.HasPrefix(c, partial) || strings.HasPrefix(c, `"`+partial) {
			list = append(list, c)
		}
	}
	return list
}
