// Package job runs a program so that all of its processes can be ended together, even after the
// caller was killed or stopped.
//
//	caller ◄─ socket ─► guard ─► program ─► children, grandchildren, ...
//
// The guard is a second copy of the caller's binary. It runs in a session of its own, so signals
// from the terminal and signals to the caller's process group do not reach it. It ends the job on
// request, when the socket closes, and before a deadline that the caller must keep extending.
//
// The program stays in the caller's process group. It therefore reads from the terminal and gets
// Ctrl-C and Ctrl-Z like any other part of a shell pipeline.
//
// On Linux the guard adopts orphans, so the job is exactly the guard's descendants. Elsewhere, and
// after the guard itself was killed, orphans are found by a variable in their environment.
//
// Invariants:
//   - If the job is ended, Run returns only when all of its processes are gone.
//   - If the program exits by itself, the processes that it leaves behind keep running.
package job

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// Job describes a program to run, and when to terminate it together with all its descendants.
type Job struct {
	Path           string
	Args           []string // including the name of the program
	Env            []string
	Stdin          io.Reader
	Stdout, Stderr io.Writer

	// KillAfter is the time between SIGTERM and SIGKILL when the job is terminated.
	KillAfter time.Duration
	// End is a channel that the caller closes to terminate the job. It may be nil.
	End <-chan struct{}
	// Signals delivers signals to forward. SIGHUP goes only to the program, which may treat it as a
	// request to reload; other signals go to all of the job's processes. If the program then exits,
	// the remaining processes are terminated.
	Signals <-chan os.Signal
	// OnTerminal is true if the terminal already delivers SIGINT and SIGQUIT to the job, so that
	// they are not forwarded.
	OnTerminal bool
	// Deadline returns the time at which the job gets SIGKILL. It is polled, and may be nil.
	Deadline func() time.Time
	// Notice is how long before the deadline the job gets SIGTERM.
	Notice time.Duration
	// OnStuck is called once if a process survives SIGKILL, for example because it belongs to
	// another user. Run keeps waiting for that process. OnStuck may be nil.
	OnStuck func(pid int)
}

// Result describes how the program exited.
type Result struct {
	Status syscall.WaitStatus
	Ended  bool // the job was terminated because of Job.End or Job.Deadline
}

// ErrGuardLost is returned by Run if the guard process died. Run has then killed the job's
// processes.
var ErrGuardLost = errors.New("the process that guards the job has died, so the job was killed")

// deadlinePoll is the interval between calls of Job.Deadline. It is much shorter than the shortest
// lease, which lasts two seconds.
const deadlinePoll = 50 * time.Millisecond

// Run starts the program and waits until it exits or, if the job is terminated, until all its
// processes have exited. Any error other than ErrGuardLost means that the program was not started.
func (j *Job) Run() (Result, error) {
	c := &caller{Job: j, marker: "KVCLI_JOB_" + rand.Text() + "=1"}
	guard, err := c.startGuard()
	if err != nil {
		return Result{}, fmt.Errorf("cannot start the process that guards the job: %w", err)
	}
	err = c.supervise()
	if errors.Is(err, ErrGuardLost) {
		killMarked(c.marker)
	}
	_ = c.link.Close()
	_ = guard.Wait() // the guard has already reported the outcome over the socket
	return c.result, err
}

// caller is the state of Run in the calling process, which supervises the guard process.
type caller struct {
	*Job
	marker    string // environment entry that identifies the job's processes
	link      *os.File
	deadline  time.Time // the deadline last sent to the guard
	signalled time.Time // when the last signal arrived
	result    Result
}

func (c *caller) startGuard() (*exec.Cmd, error) {
	self, err := executable()
	if err != nil {
		return nil, err
	}
	// The guard inherits its end of the socket pair under the descriptor number that it has in this
	// process. ExtraFiles would replace descriptor 3, which the user may have opened for the
	// program.
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return nil, err
	}
	defer syscall.Close(fds[1])
	c.link = openLink(fds[0])
	c.send(setKillAfter, int64(c.KillAfter))
	c.send(setNotice, int64(c.Notice))
	c.extend()
	c.send(start, 0)
	guard := &exec.Cmd{
		Path: self, Args: append([]string{guardName, fmt.Sprint(fds[1]), c.marker, c.Path}, c.Args...),
		Env: c.Env, Stdin: c.Stdin, Stdout: c.Stdout, Stderr: c.Stderr,
	}
	if err = guard.Start(); err != nil {
		_ = c.link.Close()
	}
	return guard, err
}

func (c *caller) send(k kind, value int64) { send(c.link, k, value) }

// extend sends the job's deadline to the guard if it has changed.
func (c *caller) extend() {
	if c.Deadline == nil {
		return
	}
	if d := c.Deadline(); !d.Equal(c.deadline) {
		c.deadline = d
		c.send(setDeadline, toSystemClock(d))
	}
}

// supervise forwards signals, deadlines and termination requests to the guard process, and handles
// its messages, until the guard closes the socket.
func (c *caller) supervise() error {
	messages, outcome := receive(c.link), ErrGuardLost
	poll := time.NewTicker(deadlinePoll)
	defer poll.Stop()
	for endNow := c.End; ; {
		select {
		case <-poll.C:
			c.extend()
		case s := <-c.Signals:
			c.forward(s.(syscall.Signal))
		case <-endNow:
			endNow = nil
			c.result.Ended = true
			c.send(end, 0)
		case m, open := <-messages:
			switch {
			case !open:
				return outcome
			case m.Kind == done:
				outcome = nil
			case m.Kind == failed:
				outcome = &os.PathError{Op: "fork/exec", Path: c.Path, Err: syscall.Errno(m.Value)}
			default:
				c.handle(m)
			}
		}
	}
}

func (c *caller) handle(m message) {
	switch m.Kind {
	case expired:
		c.result.Ended = true
	case signalled:
		c.forward(syscall.Signal(m.Value))
	case stuck:
		if c.OnStuck != nil {
			c.OnStuck(int(m.Value))
		}
	case exited:
		c.result.Status = syscall.WaitStatus(m.Value)
		if c.interrupted() {
			c.send(end, 0)
		} else {
			c.send(leave, 0)
		}
	}
}

func (c *caller) forward(s syscall.Signal) {
	c.signalled = time.Now()
	if !c.OnTerminal || s != syscall.SIGINT && s != syscall.SIGQUIT {
		c.send(signalled, int64(s))
	}
}

// interrupted reports whether the program's exit is attributed to a signal or to Job.End. It is not
// if the program handled the signal, kept running and succeeded later.
func (c *caller) interrupted() bool {
	select {
	case <-c.Signals:
		return true
	case <-c.End:
		return true
	default:
	}
	const reaction = 3 * time.Second // time for a signal handler to clean up and exit with 0
	return !c.signalled.IsZero() && (c.result.Status.ExitStatus() != 0 || time.Since(c.signalled) < reaction)
}
