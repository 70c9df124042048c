package daemon

import (
	"bytes"
	"encoding/json"
	"log"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc/grpclog"

	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/internal/logging"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// deafEars are standard errors that take nothing, or soon will not.
var deafEars = map[string]func(t *testing.T) *os.File{
	"the reader is gone": func(t *testing.T) *os.File {
		r, w := pipe(t)
		_ = r.Close()
		return w
	},
	"the reader does not read": func(t *testing.T) *os.File {
		_, w := pipe(t)
		if err := w.SetWriteDeadline(time.Now().Add(100 * time.Millisecond)); err != nil {
			t.Fatal(err)
		}
		for err := error(nil); err == nil; { // until the pipe is full
			_, err = w.Write(make([]byte, 4096))
		}
		return w
	},
	"the disk of the log is full": func(t *testing.T) *os.File {
		f, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
		if err != nil {
			t.Skipf("no file that is always full: %v", err)
		}
		return f
	},
}

func pipe(t *testing.T) (r, w *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Close() }) // it may be closed
	return r, w
}

// TestNobodyTakesTheLog: a node whose log nobody takes starts, answers and stops in order.
func TestNobodyTakesTheLog(t *testing.T) {
	for name, ears := range deafEars {
		t.Run(name, func(t *testing.T) {
			free, err := child.FreeAddresses(1)
			if err != nil {
				t.Fatal(err)
			}
			stderr := ears(t)
			defer stderr.Close()
			cmd := smallServer(t, "--data", t.TempDir(), "--listen", free[0], "--log-level", "trace")
			cmd.Stderr = stderr
			s := startDaemon(t, cmd, "")
			s.Address = free[0]
			s.topology(t, func(m *kv.Topology) bool { return len(m.Partitions) > 0 && m.Partitions[0].Leader == 1 })
			if code := s.stop(t); code != exitOK && code != exitInterrupted { // it may not have called itself ready
				t.Errorf("ended with %v", s.State())
			}
		})
	}
}

// TestClosedTerminal: the end of its terminal, told more than once, has a node stop in order.
func TestClosedTerminal(t *testing.T) {
	s := startServer(t, "--data", t.TempDir(), "--listen", "127.0.0.1:0")
	for range 3 {
		s.signal(t, syscall.SIGHUP)
	}
	if code := s.end(t); code != exitOK {
		t.Errorf("ended with %v: %s", s.State(), s.said())
	}
}

// TestNohup: a node that was started to outlive its terminal does so.
func TestNohup(t *testing.T) {
	sh, err := exec.LookPath("sh")
	if err != nil {
		t.Fatal(err)
	}
	c := smallServer(t, "--data", t.TempDir(), "--listen", "127.0.0.1:0")
	// The test binary cannot stand in for kvd here, because package cluster handles ignored signals.
	c.Args = append([]string{sh, "-c", `trap "" HUP; exec "$0" "$@"`, cluster.Build(t).KVD}, c.Args[1:]...)
	c.Path = sh
	s := waitReady(t, c)
	s.awaitServing(t)
	s.signal(t, syscall.SIGHUP)
	time.Sleep(200 * time.Millisecond) // a request could otherwise overtake the signal's handler
	if code, body := s.http(t, "/readyz"); code != http.StatusOK {
		t.Errorf("after the end of the terminal: %d, %q", code, body)
	}
	if code := s.stop(t); code != exitOK {
		t.Errorf("ended with %v: %s", s.State(), s.said())
	}
}

// checkJSON wants a log of JSON lines, but for the one that says that the node is ready, and with these words.
func checkJSON(t *testing.T, said string, words ...string) {
	t.Helper()
	for line := range strings.Lines(said) {
		if !json.Valid([]byte(line)) && !strings.HasPrefix(line, "ready ") {
			t.Errorf("%q is no JSON", line)
		}
	}
	for _, w := range words {
		if !strings.Contains(said, w) {
			t.Errorf("the log does not say %q:\n%s", w, said)
		}
	}
}

// TestJSONLog: whoever wants JSON gets nothing else, whatever happens.
func TestJSONLog(t *testing.T) {
	dir := t.TempDir()
	s := startServer(t, "--data", dir, "--listen", "127.0.0.1:0", "--log-format", "json", "--log-level", "trace")
	s.topology(t, func(m *kv.Topology) bool { return len(m.Nodes) == 1 })
	for says, args := range map[string][]string{
		"in use by process":    {"--data", dir, "--listen", "127.0.0.1:0", "--log-format", "json"},
		"unknown flag: --dta":  {"--dta", "x", "--log-format=json"},
		"takes no argument":    {"now", "--log-format", "json"},
		"like 4GB or 64MiB":    {"--data", dir, "--cache-bytes", "big", "--log-format", "json"},
		"no setting KVD_LISTN": {"--data", dir},
	} {
		c := kvd(t, append([]string{"start"}, args...)...)
		if strings.Contains(says, "KVD_") {
			c.Env = append(c.Env, "KVD_LISTN=x", "KVD_LOG_FORMAT=json")
		}
		var talk bytes.Buffer
		c.Stderr = &talk
		if err := c.Run(); err == nil {
			t.Errorf("kvd start %q did not refuse", args)
		}
		checkJSON(t, talk.String(), says, `"@level":"error"`)
	}
	if code := s.stop(t); code != exitOK {
		t.Errorf("stopped with %d", code)
	}
	checkJSON(t, s.said(), `"@module":"kvd.grpc"`)
}

// speakAsLibraries is a program in which only libraries say something.
func speakAsLibraries() {
	out := newLogWriter(os.Stderr, "json")
	logging.Adopt(newLogger(&config{logFormat: "json", logLevel: "info"}, out), out.close)
	log.Print("by log")
	slog.Error("by slog")
	grpclog.Error("by gRPC")
	out.close()
}

func TestLibrariesSpeakToTheLog(t *testing.T) {
	c := kvd(t)
	c.Env = append(c.Env, asKVD+"=libraries")
	said, err := c.CombinedOutput()
	if err != nil {
		t.Error(err)
	}
	checkJSON(t, string(said), `"@message":"by log"`, `"@message":"by slog"`, `"@message":"by gRPC"`)
}
