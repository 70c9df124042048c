package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/interrupt"
	"github.com/kvd-db/kvd/internal/cli/job"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/kv"
)

// tokenVariable is the environment variable that passes the fencing token to a program run under a
// lock.
const tokenVariable = "KVD_LOCK_TOKEN"

// killAfterDefault is the default delay between SIGTERM and SIGKILL when terminating a job.
const killAfterDefault = 3 * time.Second

const lockLong = `lock waits for the lock NAME, runs CMD, and releases the lock. It forwards signals to CMD and exits with
CMD's exit code. Without CMD, it holds the lock until it is interrupted. kvcli holders lists the
user, host and process of the holder and of each waiter.

The job consists of CMD and all processes that CMD starts. If a signal terminates CMD, or kvcli is killed,
the whole job is terminated before the lock is released: first with SIGTERM, then with SIGKILL after
--kill-after. If CMD exits on its own, any processes that it leaves behind keep running.

If the lock cannot be renewed, because the cluster is unreachable or kvcli is suspended, the job receives
SIGTERM after three quarters of --ttl and SIGKILL before the lock can expire. The exit code is then 3.

A revoked lock or a frozen machine can still cause two jobs to overlap. To protect data from a former lock
holder, check the fencing token, which increases with each holder. CMD receives it in ` + tokenVariable + `.`

func newLock(c *invocation) *cobra.Command {
	var ttl, wait, killAfter time.Duration
	var try bool
	cmd := &cobra.Command{
		Use:   "lock NAME [-- CMD ARGS...]",
		Short: "Run a program while holding a lock",
		Long:  lockLong,
		Args: func(cmd *cobra.Command, args []string) error {
			if n := cmd.ArgsLenAtDash(); len(args) == 1 && n != 1 || n == 1 && len(args) > 1 {
				return nil
			}
			return usage("expected a lock NAME, optionally followed by -- and the program to run")
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if killAfter < 0 {
				return usage("--kill-after %v: must be 0 or more", killAfter)
			}
			if try && wait != 0 {
				return usage("--try and --wait are mutually exclusive")
			}
			args = c.texts(args)
			waitLimit := func(ctx context.Context) (context.Context, context.CancelFunc) {
				if wait == 0 {
					return context.WithCancel(ctx)
				}
				return context.WithTimeoutCause(ctx, wait,
					kv.Errorf(kv.Timeout, "the lock %q did not become free within %v: kvcli holders shows its holder",
						args[0], wait))
			}
			take := func(ctx context.Context, db *client.Client) (held, error) {
				if !try {
					c.announceWait(ctx, db, args[0])
				}
				return acquireLock(ctx, db, args[0], ttl, try)
			}
			if try {
				waitLimit = c.within
			}
			what := "the lock " + args[0]
			if len(args) == 1 && cmd.ArgsLenAtDash() == 0 && !strings.HasPrefix(args[0], "-") {
				return usage("no NAME precedes --: write lock NAME -- %s", args[0])
			}
			if len(args) == 1 {
				return c.hold(cmd.Context(), what, waitLimit, take, func(h held) output.Record {
					return output.Record{{Name: "name", Value: args[0]}, {Name: "token", Value: h.Token}}
				})
			}
			program, err := exec.LookPath(args[1])
			if err != nil {
				return usage("%v", err)
			}
			h, err := c.take(cmd.Context(), waitLimit, take)
			if err != nil {
				return err
			}
			j := c.newJob(program, args[1:], fmt.Sprintf("%s=%d", tokenVariable, h.Token))
			j.KillAfter = killAfter
			return c.runHeld(cmd.Context(), j, what, h)
		},
	}
	cmd.Flags().DurationVar(&ttl, "ttl", ttlDefault, ttlUsage)
	cmd.Flags().DurationVar(&wait, "wait", 0, "maximum time to wait for the lock; 0 waits forever")
	cmd.Flags().BoolVar(&try, "try", false, "do not wait; exit code 4 if the lock is held")
	cmd.Flags().DurationVar(&killAfter, "kill-after", killAfterDefault, "delay between SIGTERM and SIGKILL when terminating the job; shortened if the lock would expire first")
	return cmd
}

// programError reports that a child program failed. The program is assumed to have printed its own
// error.
type programError struct {
	name string
	code int
}

func (e *programError) Error() string {
	return fmt.Sprintf("%s exited with code %d", e.name, e.code)
}

// newJob returns a job that inherits kvcli's streams and environment, plus one more variable.
func (c *invocation) newJob(path string, args []string, variable string) *job.Job {
	return &job.Job{
		Path: path, Args: args, Env: append(os.Environ(), variable), KillAfter: killAfterDefault,
		Stdin: c.app.in, Stdout: c.app.out, Stderr: c.app.err, OnTerminal: c.app.inTTY,
		OnStuck: func(pid int) {
			fmt.Fprintf(c.app.err, "process %d of the job cannot be killed: waiting until it exits\n", pid)
		},
	}
}

// runJob runs a job, to which the prompt leaves the terminal meanwhile.
func (a *app) runJob(j *job.Job) (job.Result, error) {
	if a.line != nil {
		defer a.line.Suspend()()
	}
	return j.Run()
}

// runHeld runs a job while a lock is held, and then releases the lock. The job's guard process
// enforces the deadline, so the job ends before the lock can pass to another holder even if kvcli
// is suspended.
func (c *invocation) runHeld(ctx context.Context, j *job.Job, what string, h held) error {
	defer interrupt.Finishing()() // the job decides what a signal means
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	j.Signals = signals
	j.End = h.Lost
	if h.Deadline != nil {
		// Reserve a twentieth of the TTL for SIGKILL to take effect, and up to a fifth for the job
		// to clean up.
		j.Deadline = func() time.Time { return h.Deadline().Add(-h.TTL / 20) }
		j.Notice = min(j.KillAfter, h.TTL/5)
	}
	var r job.Result
	err := ctx.Err()
	if err == nil {
		r, err = c.app.runJob(j)
	}
	signal.Stop(signals)
	switch {
	case r.Ended:
		// Release the lock, but give up when it expires, because the cluster may be unreachable.
		if h.Deadline != nil {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx),
				min(time.Until(h.Deadline()), c.globals.timeout))
			defer cancel()
			// The job is terminated before the lease ends, so the lease has no cause to report yet.
			if err := h.Release(ctx); kv.KindOf(err) == kv.Denied {
				h.Refusal = func() error { return errors.New(kv.AsError(err).Message) }
			}
		}
		return lostError(what, h)
	case err == nil:
		err = programExitError(j.Args[0], r.Status)
	case errors.As(err, new(*os.PathError)):
		err = usage("%v", err)
	}
	released := c.releaseHeld(ctx, what, h)
	if err != nil && released != nil { // the exit code stays that of the program
		warnf(c, "%s", explain(released))
	}
	return cmp.Or(err, released)
}

// programExitError converts a program's wait status into an error with the same exit code, or nil
// for success. As in shells, death by a signal becomes 128 plus the signal number.
func programExitError(name string, status syscall.WaitStatus) error {
	code := status.ExitStatus()
	if status.Signaled() {
		code = 128 + int(status.Signal())
	}
	if code == 0 {
		return nil
	}
	return &reportedError{&programError{name: name, code: code}}
}
