package main

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/load/machine"
)

// script returns a process that runs a shell script in place of a server.
func script(t *testing.T, text string) *process {
	t.Helper()
	return &process{name: t.Name(), path: "/bin/sh", args: []string{"-c", text}, logPath: filepath.Join(t.TempDir(), "log")}
}

func startCluster(t *testing.T, text string) *cluster {
	t.Helper()
	c := &cluster{side: "test", processes: []*process{script(t, text)}}
	lines, err := c.start(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if len(lines) != 1 || lines[0] != "ready to serve" {
		t.Fatalf("the ready lines are %q", lines)
	}
	return c
}

// stateOf returns the state letter of a process from /proc, or "" if the process does not exist.
func stateOf(pid int) string {
	p, _ := machine.ReadProcess(pid)
	return p.State
}

// A cluster can be suspended and resumed, and stop terminates it even while it is suspended.
func TestSuspendAndStop(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the test reads /proc")
	}
	c := startCluster(t, "echo starting >&2; echo ready to serve >&2; while :; do sleep 0.01; done")
	pid := c.pids()[0]
	await := func(want func(string) bool) {
		t.Helper()
		for deadline := time.Now().Add(10 * time.Second); !want(stateOf(pid)); time.Sleep(time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("the process is in state %q", stateOf(pid))
			}
		}
	}
	c.suspend()
	await(func(s string) bool { return s == "T" })
	c.resume()
	await(func(s string) bool { return s != "T" })
	c.suspend()
	await(func(s string) bool { return s == "T" })
	if err := c.checkAlive(); err != nil {
		t.Error(err)
	}
	c.stop()
	if state := c.processes[0].child.State(); state == nil || state.Sys().(syscall.WaitStatus).Signal() != syscall.SIGTERM {
		t.Errorf("the process ended with %v, want SIGTERM, which requires that stop resumes it", state)
	}
	if stateOf(pid) != "" {
		t.Errorf("the process is still there, in state %q", stateOf(pid))
	}
	if err := c.checkAlive(); err == nil || !strings.Contains(err.Error(), "ready to serve") {
		t.Errorf("%v; want that it has exited, with the last line of its log", err)
	}
}

// A process is suspended and resumed together with its children, and may have a custom ready line.
func TestFamily(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the test reads /proc")
	}
	p := script(t, "setsid sleep 60 & echo ready or not >&2; echo 'LOG: it serves now' >&2; wait")
	p.family, p.serves = true, func(line string) bool { return strings.Contains(line, "it serves") }
	c := &cluster{side: "test", processes: []*process{p}}
	lines, err := c.start(t.Context())
	if err != nil || lines[0] != "LOG: it serves now" {
		t.Fatalf("%q, %v", lines, err)
	}
	children := machine.ChildrenOf(p.pid())
	if len(children) != 1 {
		t.Fatalf("its children are %v", children)
	}
	await := func(want bool) {
		t.Helper()
		for _, pid := range []int{p.pid(), children[0]} {
			for deadline := time.Now().Add(10 * time.Second); (stateOf(pid) == "T") != want; time.Sleep(time.Millisecond) {
				if time.Now().After(deadline) {
					t.Fatalf("process %d is in state %q", pid, stateOf(pid))
				}
			}
		}
	}
	c.suspend()
	await(true)
	c.resume()
	await(false)
	_ = syscall.Kill(children[0], syscall.SIGKILL) // the child holds the log pipe open
	c.stop()
}

func TestKill(t *testing.T) {
	c := startCluster(t, "trap '' TERM; echo ready to serve >&2; while :; do sleep 0.01; done")
	p := c.processes[0]
	p.child.Kill()
	if p.child.Running() {
		t.Error("killed, and still alive")
	}
	// A restarted process appends to the same log.
	if err := p.start(); err != nil {
		t.Fatal(err)
	}
	if _, err := p.waitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	p.child.Kill()
	if b, _ := os.ReadFile(p.logPath); strings.Count(string(b), "ready") != 2 {
		t.Errorf("the log is %q", b)
	}
}

func TestStartFails(t *testing.T) {
	c := &cluster{side: "test", processes: []*process{script(t, "echo the port is taken >&2; exit 3")}}
	if _, err := c.start(t.Context()); err == nil || !strings.Contains(err.Error(), "the port is taken") {
		t.Errorf("%v; want the process' last words", err)
	}
	c.stop() // the process has already exited
	c = &cluster{side: "test", processes: []*process{script(t, "exec sleep 60"), {name: "none", path: "/does/not/exist", logPath: filepath.Join(t.TempDir(), "log")}}}
	if _, err := c.start(t.Context()); err == nil {
		t.Error("a binary that is not there was started")
	}
	c.stop() // one process is running, and the other never started
	c = &cluster{side: "test", processes: []*process{script(t, "exec sleep 60")}}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := c.start(ctx); err == nil {
		t.Error("started although the run is over")
	}
	c.stop()
}
