package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

// process is a program that runs in the background. A nil process counts as exited.
type process struct {
	cmd    *exec.Cmd
	exited chan struct{}
}

// start runs a program, and appends its output to a log file.
func start(log string, argv ...string) (*process, error) {
	f, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	p := &process{cmd: exec.Command(argv[0], argv[1:]...), exited: make(chan struct{})}
	p.cmd.Stdout, p.cmd.Stderr = f, f
	if err := p.cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		defer close(p.exited)
		_ = p.cmd.Wait() // callers read cmd.ProcessState
	}()
	return p, nil
}

func (p *process) running() bool {
	if p == nil {
		return false
	}
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// stop sends a signal to all processes, and then waits until they have exited.
func stop(s syscall.Signal, all ...*process) {
	for _, p := range all {
		if p.running() {
			_ = p.cmd.Process.Signal(s) // fails only if it has just exited
		}
	}
	for _, p := range all {
		if p != nil {
			<-p.exited
		}
	}
}

// output runs a program to its end, and returns its standard output.
func output(ctx context.Context, argv ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s %s: %w\n%s%s", filepath.Base(argv[0]), strings.Join(argv[1:], " "), err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}
