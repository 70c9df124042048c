package shell

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/kv"
)

// LineBytesMax is the maximum length of a script line. It fits the longest key and value with every
// byte written as a four-character escape.
const LineBytesMax = 4*(kv.ValueBytesMax+kv.KeyBytesMax) + 1024

// Script runs commands read from a stream.
type Script struct {
	Name string    // file name for error messages; may be empty
	Talk io.Writer // receives errors
	// Execute runs a command.
	Execute func(ctx context.Context, words []string) error
	// Explain returns the message for an error, or "" if it was already reported.
	Explain func(error) string
	// KeepGoing continues with the next line after an error.
	KeepGoing bool
}

// Run runs the script, prints errors to Talk, and returns the first error. If ctx is canceled, it
// returns a Canceled error, unless the outcome of a commit is unknown.
func (s *Script) Run(ctx context.Context, in io.Reader) error {
	lines := lineReader{in: bufio.NewReaderSize(in, 64<<10)}
	var first error
	for n := 1; ; n++ {
		line, err := lines.next()
		unreadable := err != nil
		switch {
		case ctx.Err() != nil:
			err = interrupted() // canceled while waiting for the line
		case err == io.EOF:
			return first
		case err == nil:
			err = s.line(ctx, line)
		}
		if errors.Is(err, ErrExit) {
			return first
		}
		if err == nil {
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
		fmt.Fprintf(s.Talk, "%s %d: %s\n", strings.TrimSpace(s.Name+" line"), line, sentence)
	}
}

// hasSingleQuotes reports whether the prompt would remove single quotes from a line.
func hasSingleQuotes(line string) bool {
	if !strings.Contains(line, "'") {
		return false
	}
	words, err := literal.SplitTyped(line)
	return err == nil &&
		slices.ContainsFunc(words, func(w literal.Word) bool { return literal.Requote(w.Text) != w.Text })
}

// interrupted returns the error of an interrupted script. An error with an unknown write outcome
// takes precedence over the interruption.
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
	if hasSingleQuotes(line) {
		return errSingleQuotes
	}
	err = s.Execute(ctx, texts(words))
	if kv.KindOf(err) == kv.Invalid &&
		slices.ContainsFunc(words, func(w literal.Word) bool { return w.Text[0] == '\'' }) {
		return kv.Errorf(kv.Invalid, "%s; use double quotes to quote in a script", kv.AsError(err).Message)
	}
	return err
}

var errSingleQuotes = kv.Errorf(kv.Invalid, `single quotes are ambiguous: use double quotes to quote in a script, as in "a b" or "'a'"`)

var errLongLine = kv.Errorf(kv.Invalid, "the line is longer than %d bytes: read the value from a file with @file", LineBytesMax)
