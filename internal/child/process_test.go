package child

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"
)

const timeout = time.Minute

// asParent makes the test's own program start a child and wait to be killed.
const asParent = "RUN_TEST_AS_PARENT"

func TestMain(m *testing.M) {
	if os.Getenv(asParent) == "" {
		os.Exit(m.Run())
	}
	cmd := exec.Command("/bin/sh", "-c", "echo started; exec sleep 600")
	cmd.Stdout = os.Stdout
	if _, err := Start(cmd, Options{}); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	time.Sleep(timeout)
}

// start runs a script whose standard error is a log. The test's end ends it.
func start(t *testing.T, script string, o Options) (p *Process, log func() string) {
	t.Helper()
	if o.Log == "" {
		o.Log = filepath.Join(t.TempDir(), "log")
	}
	p, err := Start(exec.Command("/bin/sh", "-c", script), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return p, func() string {
		b, err := os.ReadFile(o.Log)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
}

func waitReady(t *testing.T, p *Process, want string) {
	t.Helper()
	if line, err := p.WaitReady(t.Context(), timeout); err != nil || line != want {
		t.Fatalf("ready with %q, %v; want %q", line, err, want)
	}
}

// TestLife: a process says that it serves, is told something, and ends with a code; a second run goes on in its log.
func TestLife(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	for run := range 2 {
		p, log := start(t, "trap 'echo bye >&2; exit 7' USR1; echo not ready >&2; printf 'ready ' >&2; echo to serve >&2; while :; do sleep 0.01; done", Options{Log: path})
		waitReady(t, p, "ready to serve")
		if !p.Running() || p.State() != nil {
			t.Errorf("it does not run: %v", p.State())
		}
		if err := p.Signal(syscall.SIGUSR1); err != nil {
			t.Error(err)
		}
		if code, err := p.Wait(timeout); code != 7 || err != nil || p.Running() || p.State().ExitCode() != 7 {
			t.Errorf("ended with %d, %v, %v", code, err, p.State())
		}
		if err := p.Signal(syscall.SIGUSR1); err != nil {
			t.Errorf("a signal to a process that is gone: %v", err)
		}
		if want := strings.Repeat("not ready\nready to serve\nbye\n", run+1); log() != want {
			t.Errorf("the log is %q, want %q", log(), want)
		}
	}
}

func TestServesByWordsOfItsOwn(t *testing.T) {
	p, _ := start(t, "echo ready or not >&2; echo 'LOG: open now' >&2; exec sleep 600", Options{
		Serves: func(line string) bool { return strings.HasSuffix(line, "open now") },
	})
	waitReady(t, p, "LOG: open now")
}

func TestNeverReady(t *testing.T) {
	p, log := start(t, "echo the port is taken >&2; exit 3", Options{})
	if _, err := p.WaitReady(t.Context(), timeout); !errors.Is(err, ErrEnded) || log() != "the port is taken\n" {
		t.Errorf("%v, and the log is %q", err, log())
	}
	p, _ = start(t, "exec sleep 600", Options{})
	if _, err := p.WaitReady(t.Context(), time.Millisecond); err == nil || !strings.Contains(err.Error(), "not ready within 1ms") {
		t.Errorf("a process that says nothing: %v", err)
	}
	if _, err := p.Wait(time.Millisecond); err == nil {
		t.Error("a process that runs has ended")
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := p.WaitReady(ctx, timeout); !errors.Is(err, context.Canceled) {
		t.Errorf("nobody waits any more: %v", err)
	}
}

func TestNotStarted(t *testing.T) {
	if _, err := Start(exec.Command("/does/not/exist"), Options{Log: filepath.Join(t.TempDir(), "log")}); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a program that is not there: %v", err)
	}
	if _, err := Start(exec.Command("/bin/sh"), Options{Log: t.TempDir()}); !errors.Is(err, syscall.EISDIR) {
		t.Errorf("a log that is a directory: %v", err)
	}
}

// TestStop: those that end when they are asked to do so in order, the others are killed, all of them.
func TestStop(t *testing.T) {
	obeys, _ := start(t, "trap 'exit 0' TERM; echo ready >&2; while :; do sleep 0.01; done", Options{Serves: isReady})
	deaf1, _ := start(t, "trap '' TERM; echo ready >&2; while :; do sleep 0.01; done", Options{Serves: isReady})
	deaf2, _ := start(t, "trap '' TERM; echo ready >&2; while :; do sleep 0.01; done", Options{Serves: isReady})
	for _, p := range []*Process{obeys, deaf1, deaf2} {
		waitReady(t, p, "ready")
	}
	Stop(timeout, nil, obeys)
	Stop(10*time.Millisecond, deaf1, deaf2, obeys)
	for p, code := range map[*Process]int{obeys: 0, deaf1: -1, deaf2: -1} {
		if p.Running() || p.State().ExitCode() != code {
			t.Errorf("%v, want exit code %d", p.State(), code)
		}
	}
}

func isReady(line string) bool { return line == "ready" }

// TestParentDies: a child does not outlive the process that started it, whatever becomes of that.
func TestParentDies(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux can tie a process to the life of another")
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	out, write, err := os.Pipe() // its other end is open for as long as one of both lives
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	cmd := exec.Command(self)
	cmd.Env, cmd.Stdout = append(os.Environ(), asParent+"=1"), write
	parent, err := Start(cmd, Options{})
	_ = write.Close()
	if err != nil {
		t.Fatal(err)
	}
	defer parent.Kill()
	const started = "started\n"
	b := make([]byte, len(started))
	if _, err := io.ReadFull(out, b); err != nil || string(b) != started {
		t.Fatalf("%q, %v", b, err)
	}
	parent.Kill()
	if err := out.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		t.Fatal(err)
	}
	if rest, err := io.ReadAll(out); err != nil {
		t.Errorf("the child still runs: %q, %v", rest, err)
	}
}

func TestFreeAddresses(t *testing.T) {
	all, err := FreeAddresses(20)
	if err != nil || len(all) != 20 {
		t.Fatalf("%q, %v", all, err)
	}
	seen := map[string]bool{}
	for _, a := range all {
		if seen[a] {
			t.Errorf("%s twice", a)
		}
		seen[a] = true
	}
	if _, err := freeAddresses(2, portFirst, portFirst+1); err == nil {
		t.Error("there are more free ports than ports")
	}
	port := int(netip.MustParseAddrPort(all[0]).Port())
	if again, err := freeAddresses(1, port, port+1); err == nil {
		t.Errorf("%s was handed out twice", again)
	}
}

func TestReadyLine(t *testing.T) {
	const line = "ready listen=127.0.0.1:1 admin=127.0.0.1:2 node=3" // scripts read it
	want := Ready{Address: "127.0.0.1:1", Admin: "127.0.0.1:2", Node: 3}
	if r, err := ParseReady(line); err != nil || r != want || r.String() != line {
		t.Errorf("%+v, %v, %q", r, err, r)
	}
	if _, err := ParseReady("ready or not"); err == nil || !strings.Contains(err.Error(), `"ready or not"`) {
		t.Errorf("%v; want an error that shows the line", err)
	}
}
