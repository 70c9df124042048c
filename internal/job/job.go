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

// Job is a program and the conditions under which it is ended.
type Job struct {
	Path           string
	Args           []string // including the name of the program
	Env            []string
	Stdin          io.Reader
	Stdout, Stderr io.Writer

	// KillAfter is the time from SIGTERM to SIGKILL when the job is ended.
	KillAfter time.Duration
	// End ends the job when it is closed. It may be nil.
	End <-chan struct{}
	// Signals are passed on: SIGHUP to the program, which may take it as a request to reload, and
	// others to all processes. If the program then exits, the rest of the job is ended.
	Signals <-chan os.Signal
	// OnTerminal says that the job gets SIGINT and SIGQUIT from its terminal already.
	OnTerminal bool
	// Deadline returns the time at which the job gets SIGKILL. It is polled, and may be nil.
	Deadline func() time.Time
	// Notice is how long before the deadline the job gets SIGTERM.
	Notice time.Duration
	// OnStuck is called once if a process survives SIGKILL, for example that of another user. Run
	// keeps waiting for it. It may be nil.
	OnStuck func(pid int)
}

// Result says how the program ended.
type Result struct {
	Status syscall.WaitStatus
	Ended  bool // because of End or Deadline
}

// ErrGuardLost is returned if the guard died. The job has then been killed.
var ErrGuardLost = errors.New("the process that guards the job has died, so the job was killed")

// deadlinePoll is small against the shortest lease, which lasts two seconds.
const deadlinePoll = 50 * time.Millisecond

// Run runs the job. Any error other than ErrGuardLost means that the program was not started.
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
	_ = guard.Wait() // its messages have said everything
	return c.result, err
}

// caller is the state of Run.
type caller struct {
	*Job
	marker    string // the entry in the environment of the job's processes
	link      *os.File
	deadline  time.Time // the last one that the guard was told
	signalled time.Time // when the last signal arrived
	result    Result
}

func (c *caller) startGuard() (*exec.Cmd, error) {
	self, err := executable()
	if err != nil {
		return nil, err
	}
	// The guard inherits its end under a number that is free here. ExtraFiles would replace
	// descriptor 3, which the user may have opened for the program.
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

// extend tells the guard the deadline if it has changed.
func (c *caller) extend() {
	if c.Deadline == nil {
		return
	}
	if d := c.Deadline(); !d.Equal(c.deadline) {
		c.deadline = d
		c.send(setDeadline, toSystemClock(d))
	}
}

// supervise returns when the guard has closed the link.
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
			endNow, c.result.Ended = nil, true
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

// interrupted reports whether a signal made the program exit. A program that handled the signal,
// went on working and succeeded later has exited by itself.
func (c *caller) interrupted() bool {
	select {
	case <-c.Signals:
		return true
	case <-c.End:
		return true
	default:
	}
	const reaction = 3 * time.Second // enough for a handler that cleans up and exits with 0
	return !c.signalled.IsZero() && (c.result.Status.ExitStatus() != 0 || time.Since(c.signalled) < reaction)
}
