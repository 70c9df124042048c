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

	"github.com/kvd-db/kvd/internal/child"
)

// start runs a program, and appends its output to a log file.
func start(log string, argv ...string) (*child.Process, error) {
	f, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stdout, cmd.Stderr = f, f
	return child.Start(cmd, child.Options{})
}

// running reports whether p was started and has not exited.
func running(p *child.Process) bool { return p != nil && p.Running() }

// stop sends a signal to all processes, and then waits until they have exited.
func stop(s syscall.Signal, all ...*child.Process) {
	for _, p := range all {
		if running(p) {
			_ = p.Signal(s) // a process may always signal its own child
		}
	}
	for _, p := range all {
		if p != nil {
			<-p.Ended()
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
