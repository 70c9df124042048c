package daemon

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/internal/host/datadir"
	"github.com/kvd-db/kvd/internal/server"
	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/kv"
)

// asKVD makes the test's own program behave as kvd.
const asKVD = "RUN_TEST_AS_PROGRAM"

func TestMain(m *testing.M) {
	switch os.Getenv(asKVD) {
	case "":
		forgetSettings()
		testenv.RestoreSignals()
		os.Exit(m.Run())
	case "libraries":
		speakAsLibraries()
	default:
		os.Exit(run(arguments(os.Args)))
	}
}

// forgetSettings drops the variables that whoever runs the tests has set for a node of their own, or for other tests.
func forgetSettings() {
	for _, e := range os.Environ() {
		if name, _, _ := strings.Cut(e, "="); testenv.IsSetting(e) {
			_ = os.Unsetenv(name) // it fails only on Windows
		}
	}
}

// kvd prepares a run of the program.
func kvd(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	c := exec.Command(self, args...)
	c.Env = append(os.Environ(), asKVD+"=1")
	return c
}

// outcome runs the program to its end.
func outcome(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	c := kvd(t, args...)
	var out, talk bytes.Buffer
	c.Stdout, c.Stderr = &out, &talk
	_ = c.Run() // the code says it
	return c.ProcessState.ExitCode(), out.String(), talk.String()
}

// daemon is a running kvd start.
type daemon struct {
	*child.Process
	child.Ready
	log string // a file; "": what it says is not kept
}

// smallServer prepares a run of kvd start that takes little space.
func smallServer(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	return kvd(t, append([]string{"start", "--memtable-bytes", "8MiB", "--log-segment-bytes", "4MiB", "--reserve-bytes", "1MiB"}, args...)...)
}

func startServer(t *testing.T, args ...string) *daemon {
	t.Helper()
	return waitReady(t, smallServer(t, args...))
}

// waitReady starts a prepared kvd start and waits until it serves.
func waitReady(t *testing.T, cmd *exec.Cmd) *daemon {
	t.Helper()
	s := startDaemon(t, cmd, filepath.Join(t.TempDir(), "log"))
	line, err := s.WaitReady(t.Context(), time.Minute)
	if err == nil {
		s.Ready, err = child.ParseReady(line)
	}
	if err != nil {
		t.Fatalf("it %v: %s", err, s.said())
	}
	return s
}

// startDaemon starts a prepared kvd start, which the test's end ends.
func startDaemon(t *testing.T, cmd *exec.Cmd, log string) *daemon {
	t.Helper()
	p, err := child.Start(cmd, child.Options{Log: log})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return &daemon{Process: p, log: log}
}

func (s *daemon) said() string {
	b, err := os.ReadFile(s.log)
	if err != nil {
		return err.Error()
	}
	return string(b)
}

// stop asks the server to stop and returns its exit code.
func (s *daemon) stop(t *testing.T) int {
	t.Helper()
	if !s.Running() {
		t.Fatalf("it ended by itself: %s", s.said())
	}
	s.signal(t, syscall.SIGTERM)
	return s.end(t)
}

func (s *daemon) signal(t *testing.T, sig syscall.Signal) {
	t.Helper()
	if err := s.Signal(sig); err != nil {
		t.Fatal(err)
	}
}

// end waits for the end of the server and returns its exit code.
func (s *daemon) end(t *testing.T) int {
	t.Helper()
	code, err := s.Wait(time.Minute)
	if err != nil {
		t.Fatalf("it %v: %s", err, s.said())
	}
	return code
}

func (s *daemon) http(t *testing.T, path string) (int, string) {
	t.Helper()
	r, err := http.Get("http://" + s.Admin + path)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err != nil {
		t.Fatal(err)
	}
	return r.StatusCode, string(body)
}

// until retries a step until it succeeds. Each attempt has a deadline of its own.
func until(t *testing.T, what string, step func(context.Context) error) {
	t.Helper()
	poll.Within(2*time.Minute).NoError(t, what, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		return step(ctx)
	})
}

// awaitServing waits until /readyz succeeds. The ready line can precede the elections of the data
// partitions.
func (s *daemon) awaitServing(t *testing.T) {
	t.Helper()
	until(t, "/readyz", func(context.Context) error {
		if code, body := s.http(t, "/readyz"); code != http.StatusOK {
			return fmt.Errorf("status %d: %s", code, body)
		}
		return nil
	})
}

// topology waits until the cluster's topology satisfies want.
func (s *daemon) topology(t *testing.T, want func(*kv.Topology) bool) {
	t.Helper()
	err := poll.Within(30 * time.Second).Retry(func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		a, err := new(server.AdminDialer).Ask(ctx, s.Address, &kv.AdminRequest{Topology: &kv.TopologyQuery{}})
		if err == nil && !want(a.Topology) {
			return fmt.Errorf("the topology is %+v", a.Topology)
		}
		return err
	})
	if err != nil {
		t.Fatalf("%v\n%s", err, s.said())
	}
}

func TestOneNodeFromStartToStop(t *testing.T) {
	dir := t.TempDir()
	s := startServer(t, "--data", dir, "--listen", "127.0.0.1:0")
	s.topology(t, func(m *kv.Topology) bool { return len(m.Partitions) > 0 && m.Partitions[0].Leader == 1 })
	s.awaitServing(t)
	for path, want := range map[string]string{"/livez": "ok", "/readyz": "ok", "/metrics": "kvd_log_syncs_total", "/debug/pprof/": "goroutine"} {
		if code, body := s.http(t, path); code != http.StatusOK || !strings.Contains(body, want) {
			t.Errorf("%s: %d, %q", path, code, body)
		}
	}
	if code, _, talk := outcome(t, "start", "--data", dir, "--listen", "127.0.0.1:0"); code != exitError || !strings.Contains(talk, "in use by process "+fmt.Sprint(s.PID())) {
		t.Errorf("a second one on the same directory: code %d, %q", code, talk)
	}
	if code, _, talk := outcome(t, "start", "--data", t.TempDir(), "--listen", s.Address); code != exitError || !strings.Contains(talk, "cannot listen on "+s.Address) {
		t.Errorf("a second one on the same address: code %d, %q", code, talk)
	}
	if code := s.stop(t); code != exitOK {
		t.Errorf("stopped with %d: %s", code, s.said())
	}
	again := startServer(t, "--data", dir, "--listen", "127.0.0.1:0")
	if again.Node != s.Node {
		t.Errorf("node %d came back as %d", s.Node, again.Node)
	}
}

func TestDirectoryOfAnotherCluster(t *testing.T) {
	dir := t.TempDir()
	mine := startServer(t, "--data", dir, "--listen", "127.0.0.1:0")
	if code := mine.stop(t); code != exitOK {
		t.Fatal(code)
	}
	other := startServer(t, "--data", t.TempDir(), "--listen", "127.0.0.1:0")
	code, _, talk := outcome(t, "start", "--data", dir, "--listen", "127.0.0.1:0", "--join", other.Address)
	if code != exitDenied || !strings.Contains(talk, dir) || !strings.Contains(talk, "correct --join") {
		t.Errorf("code %d, %q", code, talk)
	}
	if strings.Count(talk, " (decimal ") < 2 {
		t.Errorf("the message lacks the clusters' IDs as kvcli status prints them: %q", talk)
	}
}

func TestNodeJoinsAndMoves(t *testing.T) {
	first := startServer(t, "--data", t.TempDir(), "--listen", "127.0.0.1:0")
	dir := t.TempDir()
	second := startServer(t, "--data", dir, "--listen", "127.0.0.1:0", "--join", first.Address)
	if second.Node == first.Node || second.Node == 0 {
		t.Fatalf("the second node is node %d", second.Node)
	}
	knows := func(address string) func(*kv.Topology) bool {
		return func(m *kv.Topology) bool {
			for _, n := range m.Nodes {
				if n.ID == second.Node && n.Address == address {
					return true
				}
			}
			return false
		}
	}
	first.topology(t, knows(second.Address))
	if code := second.stop(t); code != exitOK {
		t.Errorf("stopped with %d: %s", code, second.said())
	}
	moved := startServer(t, "--data", dir, "--listen", "127.0.0.1:0", "--join", first.Address)
	if moved.Node != second.Node {
		t.Errorf("node %d came back as node %d", second.Node, moved.Node)
	}
	first.topology(t, knows(moved.Address))
}

func TestSecondSignalStopsAtOnce(t *testing.T) {
	s := startServer(t, "--data", filepath.Join(t.TempDir(), "a"), "--listen", "127.0.0.1:0")
	for range 2 {
		s.signal(t, syscall.SIGTERM)
	}
	if code := s.end(t); code != exitInterrupted && code != exitOK { // it may have been quick enough
		t.Errorf("ended with %d: %s", code, s.said())
	}
}

func TestWrongCommandLines(t *testing.T) {
	for says, args := range map[string][]string{
		"unknown flag: --dta":       {"start", "--dta", "x"},
		"no data directory":         {"start"},
		"takes no argument":         {"start", "now"},
		"pass --insecure":           {"start", "--data", t.TempDir(), "--listen", "0.0.0.0:0"},
		"must be table or json":     {"version", "-o", "xml"},
		`unknown command "strat"`:   {"strat"},
		"must be 3 to 9":            {"demo", "--nodes", "2"},
		"no such file or directory": {"config", "check", "--config", "/no/such"},
	} {
		code, stdout, stderr := outcome(t, args...)
		if code != exitUsage || stdout != "" || !strings.Contains(stderr, says) || strings.Count(stderr, "\n") > 3 {
			t.Errorf("kvd %s: code %d, %q %q; want a sentence that says %q", strings.Join(args, " "), code, stdout, stderr, says)
		}
	}
}

func TestVersionAndConfigPrint(t *testing.T) {
	code, stdout, _ := outcome(t, "version", "-o", "json")
	var v versionInfo
	if err := json.Unmarshal([]byte(stdout), &v); code != exitOK || err != nil || v.StorageFormat != datadir.StoreFormat || v.Protocol != kv.VersionNewest || v.Oldest != kv.VersionFloor || v.Go == "" {
		t.Errorf("code %d, %q, %v", code, stdout, err)
	}
	code, stdout, _ = outcome(t, "version")
	if want := fmt.Sprintf("protocols %d to %d\n", kv.VersionFloor, kv.VersionNewest); code != exitOK || !strings.HasSuffix(stdout, want) {
		t.Errorf("code %d, %q; want %q", code, stdout, want)
	}
	code, stdout, _ = outcome(t, "config", "print", "--locality", "zone=a")
	if code != exitOK || !strings.Contains(stdout, "locality") || !strings.Contains(stdout, "zone=a") || !strings.Contains(stdout, "flag") {
		t.Errorf("code %d, %q", code, stdout)
	}
	code, stdout, _ = outcome(t, "config", "check", "--data", "d")
	if code != exitOK || stdout != "ok\n" {
		t.Errorf("code %d, %q", code, stdout)
	}
}

func TestBusiestNode(t *testing.T) {
	rows := []partitionRow{{Leader: 3}, {Leader: 2}, {Leader: 3}, {Leader: 2}, {Leader: 0}, {Leader: 1}}
	if n := busiest(rows); n != 2 {
		t.Errorf("node %d leads most, of several the one with the smallest id", n)
	}
}
