package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/internal/cli/charset"
	"github.com/kvd-db/kvd/internal/cli/interrupt"
	"github.com/kvd-db/kvd/internal/cli/shell"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/kv"
)

// lineCompleter completes the word at pos. It is shell.Complete bound to a source of candidates.
type lineCompleter func(line string, pos int) (head string, list []string, tail string)

// editor is the line editor that the prompt reads from.
type editor interface {
	shell.Terminal
	// Suspend leaves the terminal to a child process until resume is called.
	Suspend() (resume func())
	// EndInput makes the current and all later calls of ReadLine return io.EOF.
	EndInput()
	Close() error
}

func addKeepGoing(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("keep-going", false, "continue a script after an error, even inside a transaction, and exit with the code of the first error")
}

// scriptsMax is the maximum nesting depth of scripts.
const scriptsMax = 16

func newSource(c *invocation) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "source FILE",
		Short: "Run the commands in a file",
		Long: `source runs a script, like kvcli < FILE. When called from a prompt or another script, it joins the open
transaction, and a transaction that it leaves open stays open. The commands use and exit affect only the file.`,
		Args: exactly("FILE"),
	}
	keepGoing := addKeepGoing(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if c.app.scripts == scriptsMax {
			return usage("scripts are nested %d deep, which is the limit: check whether a script sources itself", scriptsMax)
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

// script runs the commands in in, one per line. It prints errors itself, so the caller uses the
// returned error only for the exit code.
func (a *app) script(ctx context.Context, in io.Reader, name string, keepGoing bool) (left error) {
	outer := a.mode
	a.mode = modeScript
	a.scripts = a.scripts + 1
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
	a.mode = outer
	a.scripts = a.scripts - 1
	if err != nil {
		return &reportedError{err}
	}
	return left
}

// unreported returns the message for err, or "" if it was already printed.
func unreported(err error) string {
	if errors.As(err, new(*reportedError)) {
		return ""
	}
	return explain(err)
}

// reportedError wraps an error whose message was already printed.
type reportedError struct{ cause error }

func (e *reportedError) Error() string { return e.cause.Error() }

// Unwrap returns the underlying error.
func (e *reportedError) Unwrap() error { return e.cause }

// promptSignals takes over the signals for a prompt. Ctrl-C ends only a command, and the signals that end
// the session call end. None may kill the process, which would leave the terminal in the editor's mode.
func (a *app) promptSignals(end func()) (release func()) {
	ending := []os.Signal{syscall.SIGTERM, syscall.SIGQUIT}
	if !signal.Ignored(syscall.SIGHUP) {
		ending = append(ending, syscall.SIGHUP)
	}
	absorbed := interrupt.Absorb(append(ending, os.Interrupt, syscall.SIGPIPE)...)
	handled := interrupt.On(end, ending...)
	if a.releaseSignals != nil {
		a.releaseSignals()
	}
	return func() { handled(); absorbed() }
}

func (a *app) prompt(ctx context.Context) error {
	a.mode = modePrompt
	ctx, end := context.WithCancel(ctx)
	defer end()
	defer a.promptSignals(end)()
	defer a.close() // while a signal can still end the wait
	ed, err := a.edit(func(line string, pos int) (string, []string, string) {
		return shell.Complete(line, pos, func(words []string, partial string) []string {
			return a.candidates(context.WithoutCancel(ctx), words, partial) // it has its own short timeout
		})
	})
	if err != nil {
		return err
	}
	a.line = ed
	defer context.AfterFunc(ctx, ed.EndInput)()
	defer interrupt.AtExit(func() { _ = ed.Close() })()
	defer func() {
		a.line = nil
		if err := ed.Close(); err != nil {
			fmt.Fprintf(a.err, "kvcli: could not save the command history: %v\n", err)
		}
	}()
	p := &shell.Prompt{
		Terminal: ed, Talk: a.err, Interruptible: a.interruptible, Execute: a.execute,
		Text:    a.promptText,
		Explain: unreported,
	}
	err = p.Run(ctx)
	_ = a.abandon() // the user has already seen the error
	if ctx.Err() != nil {
		return kv.Errorf(kv.Canceled, "interrupted")
	}
	return err
}

// promptText returns the prompt, which shows the current keyspace and open transaction, if any.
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

// ask prints a question and reads the user's reply, using the line editor if one is open.
func (a *app) ask(ctx context.Context, question string) (string, error) {
	if a.line != nil {
		answer, err := a.line.ReadLine(question)
		if errors.Is(err, shell.ErrInterrupted) {
			return "", kv.Errorf(kv.Canceled, "interrupted")
		}
		return strings.TrimSpace(answer), err
	}
	fmt.Fprint(a.err, question)
	answer, err := bufio.NewReader(interrupt.Reader(ctx, a.in)).ReadString('\n')
	if err != nil && (answer == "" || err != io.EOF) {
		return "", kv.Errorf(kv.Invalid, "no confirmation was entered")
	}
	return strings.TrimSpace(answer), nil
}
