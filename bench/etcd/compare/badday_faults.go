package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/kvd-db/kvd/internal/child"
)

// slowSyncs simulates a slow disk by having strace delay a server's fsync and fdatasync calls.
type slowSyncs struct {
	delay time.Duration // 0: the disk is healthy
	every int           // each thread has one in this many calls delayed
}

// straceArgs returns the arguments that delay the syncs of p and trace them to a file next to its
// log.
func (s slowSyncs) straceArgs(p *process) []string {
	return []string{
		"-f", "-o", tracePath(p), "-e", "signal=none", "-e", "trace=fsync,fdatasync",
		"-e", fmt.Sprintf("inject=fsync,fdatasync:delay_enter=%d:when=%[2]d+%[2]d", s.delay.Microseconds(), s.every),
	}
}

func tracePath(p *process) string { return strings.TrimSuffix(p.logPath, ".log") + ".syncs" }

// command returns the command that runs the server. Under strace, -D keeps the server a direct
// child of this program, and seccomp-bpf lets its other system calls run at full speed.
func (p *process) command() *exec.Cmd {
	words := append([]string{p.path}, p.args...)
	if p.syncs.delay > 0 {
		words = slices.Concat([]string{"strace", "-D", "-qq", "--seccomp-bpf"}, p.syncs.straceArgs(p), words)
	}
	return commandAt(p.nice, words...)
}

// commandAt returns a command whose nice value exceeds that of this program by nice.
func commandAt(nice int, words ...string) *exec.Cmd {
	if nice > 0 {
		words = append([]string{"nice", "-n", fmt.Sprint(nice)}, words...)
	}
	return exec.Command(words[0], words[1:]...)
}

// verify checks that strace delayed a sync of each victim, because a fault that has no effect would
// pass every check.
func (s slowSyncs) verify(victims []*process) error {
	mark := "(DELAYED)"
	if s.every == 1 {
		mark = "sync(" // a call that hangs has no result yet
	}
	for _, p := range victims {
		trace, err := os.ReadFile(tracePath(p))
		if err != nil {
			return err
		}
		if !bytes.Contains(trace, []byte(mark)) {
			return fmt.Errorf("strace delayed no sync of %s: make the run longer with -seconds", p.name)
		}
	}
	return nil
}

// helpers are child processes that cause a fault until they are stopped. The kernel kills them if
// this program dies.
type helpers []*child.Process

// attach slows the syncs of running servers, all at once. strace cannot install its seccomp filter
// in a running process, so all other system calls also stop briefly.
func (h *helpers) attach(ctx context.Context, victims []*process, s slowSyncs) error {
	first := len(*h)
	logOf := func(p *process) string { return tracePath(p) + ".log" }
	for _, p := range victims {
		cmd := exec.Command("strace", append(s.straceArgs(p), "-p", fmt.Sprint(p.pid()))...)
		cmd.SysProcAttr = attributes(nil)
		tracer, err := child.Start(cmd, child.Options{Log: logOf(p), Serves: func(line string) bool { return strings.Contains(line, " attached") }})
		if err != nil {
			return err
		}
		*h = append(*h, tracer)
	}
	for i, p := range victims {
		if _, err := (*h)[first+i].WaitReady(ctx, startMax); err != nil {
			return fmt.Errorf("strace did not attach to %s (it needs root, or kernel.yama.ptrace_scope=0): %w: %s", p.name, err, lastLine(logOf(p)))
		}
	}
	return nil
}

const loopsPerCPU = 20

// busyLoop exits after two minutes of CPU time, which takes 40 minutes at its share of a CPU.
const busyLoop = "ulimit -t 120; while :; do :; done"

// spin starts the busy loops. Each waits until all exist, since starting a process takes long once
// the CPUs are busy.
func (h *helpers) spin(nice int) error {
	gate, open, err := os.Pipe()
	if err != nil {
		return err
	}
	defer gate.Close()
	defer open.Close()
	for range loopsPerCPU * runtime.NumCPU() {
		cmd := commandAt(nice, "/bin/sh", "-c", "read _; "+busyLoop)
		cmd.Stdin = gate
		loop, err := child.Start(cmd, child.Options{})
		if err != nil {
			return fmt.Errorf("starting a busy loop: %w", err)
		}
		*h = append(*h, loop)
	}
	return nil
}

func (h *helpers) stop() {
	for _, p := range *h {
		_ = p.Signal(syscall.SIGKILL) // signal all first, because a starved process exits slowly
	}
	for _, p := range *h {
		<-p.Ended()
	}
}
