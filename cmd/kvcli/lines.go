package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/cmd/kvcli/charset"
	"github.com/kvd-db/kvd/cmd/kvcli/literal"
	"github.com/kvd-db/kvd/cmd/kvcli/shell"
	"github.com/kvd-db/kvd/kv"
)

// lineCompleter is shell.Complete with its candidates.
type lineCompleter func(line string, pos int) (head string, list []string, tail string)

// editor is the terminal of the prompt.
type editor interface {
	shell.Terminal
	Close() error
}

func addKeepGoing(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("keep-going", false, "script: go on after an error, in a transaction too; the exit code is that of the first")
}

// scriptsMax is how many scripts may run within each other.
const scriptsMax = 16

func newSource(c *invocation) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "source FILE",
		Short: "Run the commands of a file",
		Long: `source runs a script, as kvcli < FILE does. In a prompt or another script it takes part in the open
transaction, and one that it leaves open goes on. Its use and exit hold for the file alone.`,
		Args: exactly("FILE"),
	}
	keepGoing := addKeepGoing(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if c.app.scripts == scriptsMax {
			return usage("%d scripts run within each other, which is the limit: does one source itself?", scriptsMax)
		}
		in, closer, err := c.openInput(args[0])
		if err != nil {
			return err
		}
		defer closer()
		defer func(before globals) { c.app.defaults = before }(c.app.defaults)
		c.app.defaults = c.globals
		return c.app.script(cmd.Context(), in, literal.Format([]byte(c.text(args[0]))), *keepGoing)
	}
	return cmd
}

// script runs lines. Their error has been reported when it returns; the exit code is still to be made of it.
func (a *app) script(ctx context.Context, in io.Reader, name string, keepGoing bool) (left error) {
	outer := a.mode
	a.mode, a.scripts = modeScript, a.scripts+1
	s := &shell.Script{
		Name: name, Talk: a.err, KeepGoing: keepGoing,
		Explain: unreported,
		Execute: func(ctx context.Context, words []string) error {
			_, err := a.execute(ctx, words)
			return err
		},
	}
	err := s.Run(ctx, charset.Bytes(in))
	if outer == modeOnce {
		left = a.abandon()
	}
	a.mode, a.scripts = outer, a.scripts-1
	if err != nil {
		return &reportedError{err}
	}
	return left
}

// unreported is the sentence for an error; "" if it has been written already.
func unreported(err error) string {
	if errors.As(err, new(*reportedError)) {
		return ""
	}
	return explain(err)
}

// reportedError is an error whose sentence has been written already.
type reportedError struct{ cause error }

func (e *reportedError) Error() string { return e.cause.Error() }

// Unwrap gives the error that was reported.
func (e *reportedError) Unwrap() error { return e.cause }

func (a *app) prompt(ctx context.Context) error {
	a.mode = modePrompt
	ctx = context.WithoutCancel(ctx)
	_, release := a.interruptible(ctx) // between two commands Ctrl-C does nothing
	defer release()
	signal.Reset(syscall.SIGTERM) // it ends the process, also while a line is typed
	ed, err := a.edit(func(line string, pos int) (string, []string, string) {
		return shell.Complete(line, pos, func(words []string, partial string) []string { return a.candidates(ctx, words, partial) })
	})
	if err != nil {
		return err
	}
	a.line = ed
	defer func() {
		a.line = nil
		if err := ed.Close(); err != nil {
			fmt.Fprintf(a.err, "kvcli: the history could not be kept: %v\n", err)
		}
	}()
	p := &shell.Prompt{
		Terminal: ed, Talk: a.err, Interruptible: a.interruptible, Execute: a.execute,
		Text:    a.promptText,
		Explain: unreported,
	}
	err = p.Run(ctx)
	_ = a.abandon() // it has been reported, and a person has seen it
	return err
}

// promptText is what stands before the cursor: the keyspace and the open transaction, if any.
func (a *app) promptText() string {
	text := "kvd"
	if a.defaults.keyspace != "" {
		text += ":" + a.defaults.keyspace
	}
	if a.session != nil {
		text += a.session.Mark()
	}
	return text + "> "
}

// ask has a person answer a question: with the line editor where there is one.
func (a *app) ask(question string) (string, error) {
	if a.line != nil {
		answer, err := a.line.ReadLine(question)
		if errors.Is(err, shell.ErrInterrupted) {
			return "", kv.Errorf(kv.Canceled, "interrupted")
		}
		return strings.TrimSpace(answer), err
	}
	fmt.Fprint(a.err, question)
	answer, err := bufio.NewReader(a.in).ReadString('\n')
	if answer == "" && err != nil {
		return "", kv.Errorf(kv.Invalid, "there was no answer")
	}
	return strings.TrimSpace(answer), nil
}
