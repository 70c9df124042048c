package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/cmd/kvcli/output"
	"github.com/kvd-db/kvd/cmd/kvcli/store"
	"github.com/kvd-db/kvd/kv"
)

// tokenVariable is where a program that runs under a lock finds its fencing token.
const tokenVariable = "KVD_LOCK_TOKEN"

// killAfter is how long a program may go on that was told to end, since the lock was lost.
const killAfter = 3 * time.Second

func newLock(c *invocation) *cobra.Command {
	var ttl, wait time.Duration
	cmd := &cobra.Command{
		Use:   "lock NAME [-- CMD ARGS...]",
		Short: "Run a program while this process has a lock",
		Long: `lock waits for the lock NAME, runs CMD, and gives the lock back. Signals are passed on to CMD, and
the exit code is that of CMD. Without CMD the lock is held until the command is interrupted.

If the cluster cannot be reached for --ttl, the lock is lost: CMD gets SIGTERM, and is killed three
seconds later. Somebody else may have the lock by then. What must not be overwritten by a late writer
is guarded by a fencing token, which grows with each owner: CMD finds it in ` + tokenVariable + `.`,
		Args: func(cmd *cobra.Command, args []string) error {
			if n := cmd.ArgsLenAtDash(); len(args) == 1 || n == 1 && len(args) > 1 {
				return nil
			}
			return usage("it takes a NAME, then -- and the program to run")
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			args = c.texts(args)
			patience := func(ctx context.Context) (context.Context, context.CancelFunc) {
				if wait == 0 {
					return context.WithCancel(ctx)
				}
				return context.WithTimeoutCause(ctx, wait, kv.Errorf(kv.Timeout, "the lock %q was not free for %v", args[0], wait))
			}
			take := func(ctx context.Context, s store.Store) (store.Held, error) { return s.Lock(ctx, args[0], ttl) }
			what := "the lock " + args[0]
			if len(args) == 1 {
				return c.hold(cmd.Context(), what, patience, take, func(h store.Held) output.Record {
					return output.Record{{Name: "name", Value: args[0]}, {Name: "token", Value: h.Token}}
				})
			}
			program, err := exec.LookPath(args[1])
			if err != nil {
				return usage("%v", err)
			}
			h, err := c.take(cmd.Context(), patience, take)
			if err != nil {
				return err
			}
			p := exec.Command(program, args[2:]...)
			p.Args[0] = args[1]
			p.Env = append(os.Environ(), fmt.Sprintf("%s=%d", tokenVariable, h.Token))
			failed := c.runHeld(cmd.Context(), p, what, h)
			if err := c.letGo(cmd.Context(), h); err != nil && failed == nil {
				return err
			}
			return failed
		},
	}
	cmd.Flags().DurationVar(&ttl, "ttl", ttlDefault, ttlUsage)
	cmd.Flags().DurationVar(&wait, "wait", 0, "how long the lock is waited for; 0 is for ever")
	return cmd
}

// programError is a program that has failed. It has said why itself.
type programError struct {
	name string
	code int
}

func (e *programError) Error() string {
	return fmt.Sprintf("%s ended with exit code %d", e.name, e.code)
}

// runHeld runs a program to its end, or until something that it needs is lost.
func (c *invocation) runHeld(ctx context.Context, p *exec.Cmd, what string, h store.Held) error {
	p.Stdin, p.Stdout, p.Stderr = c.app.in, c.app.out, c.app.err
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	defer signal.Stop(signals)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err := p.Start(); err != nil {
		return usage("%v", err)
	}
	ended := make(chan error, 1)
	go func() { ended <- p.Wait() }()
	lost := h.Lost
	var kill <-chan time.Time
	for {
		select {
		case err := <-ended:
			if lost == nil {
				return lostError(what)
			}
			return programEnd(p.Args[0], err)
		case s := <-signals:
			if c.app.inTTY && (s == os.Interrupt || s == syscall.SIGQUIT) {
				continue // the terminal sends it to both
			}
			_ = p.Process.Signal(s) // it may have ended
		case <-lost:
			lost = nil
			kill = time.After(killAfter)
			_ = p.Process.Signal(syscall.SIGTERM)
		case <-kill:
			_ = p.Process.Kill()
		}
	}
}

// programEnd is the end of a program as an error of this one: its exit code, or 128 and the signal that has ended it, as shells have it.
func programEnd(name string, err error) error {
	var exit *exec.ExitError
	if err == nil || !errors.As(err, &exit) {
		return err
	}
	code := exit.ExitCode()
	if w, ok := exit.Sys().(syscall.WaitStatus); ok && w.Signaled() {
		code = 128 + int(w.Signal())
	}
	return &reportedError{&programError{name: name, code: code}}
}
