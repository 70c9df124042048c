package shell

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/kvd-db/kvd/cmd/kvcli/literal"
	"github.com/kvd-db/kvd/kv"
)

// LineBytesMax is the longest line of a script: a value of the greatest length, each byte
// written with four characters.
const LineBytesMax = 4*(kv.ValueBytesMax+kv.KeyBytesMax) + 1024

// Script is commands from a stream.
type Script struct {
	Name string    // of its file, for errors; may be ""
	Talk io.Writer // errors
	// Execute runs a command.
	Execute func(ctx context.Context, words []string) error
	// Explain is the sentence for an error; "" for one that has been reported already.
	Explain func(error) string
	// KeepGoing: later lines run although an earlier one has failed.
	KeepGoing bool
}

// Run runs all lines. It returns the first error, after it has been reported on Talk; of a script that ctx has ended
// that it was interrupted, unless the outcome of a commit is unknown.
func (s *Script) Run(ctx context.Context, in io.Reader) error {
	lines := lineReader{in: bufio.NewReaderSize(in, 64<<10)}
	var first error
	warnings := 0
	for n := 1; ; n++ {
		line, err := lines.next()
		unreadable := err != nil
		switch {
		case ctx.Err() != nil: // while it was waited for
			err = interrupted()
		case err == io.EOF:
			return first
		case err == nil:
			err = s.line(ctx, line)
		}
		if errors.Is(err, ErrExit) {
			return first
		}
		if err == nil {
			if warnings < warningsMax && hasSingleQuotes(line) {
				warnings++
				s.warn(n, warnings == warningsMax)
			}
			continue
		}
		s.printError(n, err)
		if first == nil {
			first = err
		}
		switch {
		case ctx.Err() != nil:
			return interrupted(first, err)
		case !s.KeepGoing || unreadable:
			return first
		}
	}
}

func (s *Script) printError(line int, err error) {
	if sentence := s.Explain(err); sentence != "" {
		s.printLine(line, sentence)
	}
}

func (s *Script) printLine(line int, sentence string) {
	fmt.Fprintf(s.Talk, "%s %d: %s\n", strings.TrimSpace(s.Name+" line"), line, sentence)
}

// warningsMax keeps a generated script from burying its errors in warnings.
const warningsMax = 10

func (s *Script) warn(line int, last bool) {
	sentence := "warning: the single quotes were kept as part of the data; in a script only double quotes quote"
	if last {
		sentence += " (further such lines are not reported)"
	}
	s.printLine(line, sentence)
}

// hasSingleQuotes reports whether the prompt would remove single quotes from a line.
func hasSingleQuotes(line string) bool {
	if !strings.Contains(line, "'") {
		return false
	}
	words, err := literal.SplitTyped(line)
	return err == nil && slices.ContainsFunc(words, func(w literal.Word) bool { return literal.Requote(w.Text) != w.Text })
}

// interrupted is the error of a script that was interrupted. What may or may not have been written counts for more.
func interrupted(errs ...error) error {
	for _, err := range errs {
		if k := kv.KindOf(err); k == kv.Ambiguous || k == kv.Expired {
			return err
		}
	}
	return kv.Errorf(kv.Canceled, "interrupted")
}

func (s *Script) line(ctx context.Context, line string) error {
	words, err := literal.Split(line)
	if err != nil || len(words) == 0 {
		return err
	}
	err = s.Execute(ctx, texts(words))
	if kv.KindOf(err) == kv.Invalid && slices.ContainsFunc(words, func(w literal.Word) bool { return w.Text[0] == '\'' }) {
		return kv.Errorf(kv.Invalid, "%s; in a script only double quotes quote", kv.AsError(err).Message)
	}
	return err
}

var errLongLine = kv.Errorf(kv.Invalid, "the line is longer than %d bytes: read the value from a file with @file", LineBytesMax)
