package child

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"
)

// Options configures Start.
type Options struct {
	// Log is the file to which standard error is appended. If it is empty, the command's Stderr is
	// left unchanged.
	Log string
	// Serves reports whether a log line is the ready line, by which the process announces that it
	// is serving. The default matches the prefix "ready ", which kvd prints.
	Serves func(line string) bool
	// Orphaned is the signal that the process receives if its parent dies first. The default is
	// SIGKILL.
	Orphaned syscall.Signal
}

// Process is a child process that is running or has exited.
type Process struct {
	cmd   *exec.Cmd
	ready chan string   // receives the ready line; closed on exit
	ended chan struct{} // closed once the process has exited and its log is complete
}

// outputDelay is how long to wait for a process's output after it exits. Its own children may still
// hold the pipe open.
const outputDelay = 10 * time.Second

// Start starts a prepared command. The caller must end the process with Kill, with Stop, or with a
// signal followed by Wait.
func Start(cmd *exec.Cmd, o Options) (*Process, error) {
	p := &Process{cmd: cmd, ready: make(chan string, 1), ended: make(chan struct{})}
	if o.Orphaned == 0 {
		o.Orphaned = syscall.SIGKILL
	}
	EndWithParent(cmd, o.Orphaned)
	cmd.WaitDelay = cmp.Or(cmd.WaitDelay, outputDelay)
	var file *os.File // nil without a log; closing a nil file is harmless
	if o.Log != "" {
		var err error
		if file, err = os.OpenFile(o.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600); err != nil {
			return nil, err
		}
		if o.Serves == nil {
			o.Serves = func(line string) bool { return strings.HasPrefix(line, readyPrefix) }
		}
		cmd.Stderr = &logWriter{file: file, serves: o.Serves, ready: p.ready}
	}
	if err := cmd.Start(); err != nil {
		_ = file.Close()
		return nil, err
	}
	go func() {
		defer close(p.ended)
		defer close(p.ready)
		_ = cmd.Wait() // State reports the exit status
		_ = file.Close()
	}()
	return p, nil
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Ended returns a channel that is closed once the process has exited and its log is complete.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// Running reports whether the process has not exited yet.
func (p *Process) Running() bool {
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}

// State returns the exit status of the process, or nil while it is running.
func (p *Process) State() *os.ProcessState {
	if p.Running() {
		return nil
	}
	return p.cmd.ProcessState
}

// ErrEnded is returned by WaitReady if the process exited without becoming ready.
var ErrEnded = errors.New("exited before it was ready")

// WaitReady waits for the ready line in the process's log and returns it. The line is delivered
// only once, so there must be only one caller.
func (p *Process) WaitReady(ctx context.Context, timeout time.Duration) (string, error) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case line, ok := <-p.ready:
		if !ok {
			return "", ErrEnded
		}
		return line, nil
	case <-timer.C:
		return "", fmt.Errorf("was not ready within %s", timeout)
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

// Signal sends a signal to the process. It is not an error if the process has already exited.
func (p *Process) Signal(s syscall.Signal) error {
	if err := p.cmd.Process.Signal(s); !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	return nil
}

// Kill sends SIGKILL, which also ends a suspended process, and waits for the process to exit.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill() // it may have exited already
	<-p.ended
}

// Wait waits up to timeout for the process to exit and returns its exit code, which is -1 if a
// signal ended it.
func (p *Process) Wait(timeout time.Duration) (code int, err error) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-p.ended:
		return p.cmd.ProcessState.ExitCode(), nil
	case <-timer.C:
		return 0, fmt.Errorf("is still running after %s", timeout)
	}
}

// Stop sends SIGTERM to all the processes and kills those that are still running after timeout. It
// ignores nil processes.
func Stop(timeout time.Duration, all ...*Process) {
	for _, p := range all {
		if p != nil {
			_ = p.Signal(syscall.SIGTERM) // on error, the process is killed below
		}
	}
	deadline := time.Now().Add(timeout)
	for _, p := range all {
		if p == nil {
			continue
		}
		if _, err := p.Wait(time.Until(deadline)); err != nil {
			p.Kill()
		}
	}
}
