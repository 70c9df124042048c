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

// Options are what Start does beyond starting.
type Options struct {
	// Log is a file to which standard error is appended; "": standard error goes where the command says.
	Log string
	// Serves tells the line of the log by which the process says that it serves; nil: it begins with "ready ", as that of kvd.
	Serves func(line string) bool
	// Orphaned is the signal that the process gets if this one dies before it; 0: SIGKILL.
	Orphaned syscall.Signal
}

// Process is a child process, running or ended.
type Process struct {
	cmd   *exec.Cmd
	ready chan string   // the line by which it says that it serves; closed at its end
	ended chan struct{} // closed when it is gone and its log is complete
}

// outputDelay is how long the output of a process is waited for after its end: its own children may have it open.
const outputDelay = 10 * time.Second

// Start starts a prepared command. Whoever calls it ends the process, by Kill, Stop, or a signal and Wait.
func Start(cmd *exec.Cmd, o Options) (*Process, error) {
	p := &Process{cmd: cmd, ready: make(chan string, 1), ended: make(chan struct{})}
	if o.Orphaned == 0 {
		o.Orphaned = syscall.SIGKILL
	}
	EndWithParent(cmd, o.Orphaned)
	cmd.WaitDelay = cmp.Or(cmd.WaitDelay, outputDelay)
	var file *os.File // nil without a log; closing it then is harmless
	if o.Log != "" {
		var err error
		if file, err = os.OpenFile(o.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o640); err != nil {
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
		_ = cmd.Wait() // State says how it ended
		_ = file.Close()
	}()
	return p, nil
}

// PID is the number of the process.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Ended is closed when the process is gone and its log is complete.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// Running reports whether the process is still there.
func (p *Process) Running() bool {
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}

// State is how the process ended; nil while it runs.
func (p *Process) State() *os.ProcessState {
	if p.Running() {
		return nil
	}
	return p.cmd.ProcessState
}

// ErrEnded is the error of WaitReady for a process that will never be ready.
var ErrEnded = errors.New("ended before it was ready")

// WaitReady waits until the process says in its log that it serves, and returns that line. It has one caller.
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

// Signal sends a signal. That the process is gone is no error.
func (p *Process) Signal(s syscall.Signal) error {
	if err := p.cmd.Process.Signal(s); !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	return nil
}

// Kill ends the process without warning, even a suspended one, and waits until it is gone.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill() // it may be gone
	<-p.ended
}

// Wait waits until the process has ended, and returns its exit code; -1 if a signal ended it.
func (p *Process) Wait(timeout time.Duration) (code int, err error) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-p.ended:
		return p.cmd.ProcessState.ExitCode(), nil
	case <-timer.C:
		return 0, fmt.Errorf("still runs after %s", timeout)
	}
}

// Stop asks all these processes to end, and kills those that still run after patience. A nil one was never started.
func Stop(timeout time.Duration, all ...*Process) {
	for _, p := range all {
		if p != nil {
			_ = p.Signal(syscall.SIGTERM) // one that cannot be asked is killed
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
