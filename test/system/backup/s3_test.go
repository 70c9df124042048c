package backup

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/test/harness/cluster"
	"github.com/kvd-db/kvd/test/repo/docs"
)

// TestS3 runs kvcli against SeaweedFS. The subtests share servers, which are slow to start.
func TestS3(t *testing.T) {
	steady := startWeed(t)
	t.Run("Manual", func(t *testing.T) { t.Parallel(); manualRehearsesRecovery(t, steady) })
	t.Run("BadServer", func(t *testing.T) { t.Parallel(); badServerIsSurvived(t, steady) })
	t.Run("Pruning", func(t *testing.T) { t.Parallel(); oldDataIsPruned(t, steady) })
	t.Run("NoCore", func(t *testing.T) { t.Parallel(); revisionsKeepTheirTimeWithoutTheCore(t, steady) })
	killed := startWeed(t)
	t.Run("AnyMoment", func(t *testing.T) { t.Parallel(); anyMomentIsRestored(t, killed) })
}

// manualRehearsesRecovery runs the first commands of docs/operate/backup.md in a shell.
func manualRehearsesRecovery(t *testing.T, w *weed) {
	c, dir := cluster.Start(t, 1), t.TempDir()
	text, err := os.ReadFile("../../../docs/operate/backup.md")
	must(t, err)
	_, script, _ := strings.Cut(string(text), "```sh\n")
	script, _, _ = strings.Cut(script, "```")
	named := docs.Addresses(script)
	script = docs.Moved(script, map[string]string{named[0]: strings.TrimPrefix(w.url, "http://"), named[1]: cluster.FreeAddresses(t, 1)[0]}, dir)
	// The follower is the first job. It must end with code 0.
	script = "set -e; trap 'kill -KILL $(jobs -p) 2>/dev/null || true' EXIT; trap 'exit 1' TERM\n" + script + "kill -TERM %1; wait %1\n"
	ctx, cancel := context.WithTimeout(t.Context(), 3*cluster.Patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-c", script)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	child.EndWithParent(cmd, syscall.SIGTERM)
	cmd.Env = append(cluster.Environment(), "KVD_TARGET="+c.Target(), "PATH="+c.Binaries.Dir+":"+os.Getenv("PATH"))
	var log strings.Builder
	cmd.Dir, cmd.Stderr = dir, &log
	out, err := cmd.Output()
	if lines := strings.Split(strings.TrimSpace(string(out)), "\n"); err != nil || !strings.Contains(lines[len(lines)-1], "hello") {
		t.Fatalf("%v\n%s\n%s", err, out, &log)
	}
}

// oldDataIsPruned runs a follower that keeps two seconds, and then gives it a new chain.
func oldDataIsPruned(t *testing.T, w *weed) {
	c, identity := cluster.Start(t, 1), filepath.Join(t.TempDir(), "key")
	dest := []string{"s3://open/pruned", "--s3-endpoint", w.url}
	follow := append([]string{"backup", "--follow", "--keep", "2s"}, dest...)
	first := start(t, command(t, c, follow...))
	awaitRestorable(t, c)
	eventually(t, "the start of the log is deleted", func() bool {
		return send("HEAD", w.url+"/open/pruned/chain-000001/log/000000000000.seg", "") == http.StatusNotFound
	})
	if code := endWith(first, syscall.SIGTERM); code != 0 {
		t.Errorf("the follower ends with code %d", code)
	}
	second := start(t, command(t, c, append(follow, "--encrypt-to", strings.TrimSpace(c.MustCLI(t, "backup", "keygen", identity)))...))
	c.MustCLI(t, "put", "kept", "1")
	awaitRestorable(t, c)
	eventually(t, "the first chain is deleted", func() bool {
		r := c.CLI(t, append([]string{"backup", "list"}, dest...)...)
		return r.Code == 0 && !strings.Contains(r.Stdout, `"encrypted":false`) && send("HEAD", w.filer+"/buckets/open/pruned/chain-000001", "") == http.StatusNotFound
	})
	second.Kill()
	c.MustCLI(t, append([]string{"restore", "--keyspace", "default", "--as", "copy", "--identity", identity}, dest...)...)
	c.MustCLI(t, "get", "--keyspace", "copy", "kept")
}

// badServer answers the first request for each object or page with a fault, and lists two entries
// a page.
type badServer struct {
	mu     sync.Mutex
	seen   map[string]bool
	turns  map[string]int // by method
	faults map[string]int
	refuse func(*http.Request) bool
}

func (s *badServer) choose(q *http.Request) (fault string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.refuse != nil && s.refuse(q) {
		return "throttle"
	}
	kind, choices := q.Method, []string{"throttle", "cut", "hang", "cut"}
	switch query := q.URL.Query(); {
	case query.Has("list-type"):
		if kind = "LIST"; query.Has("continuation-token") {
			s.faults["page"]++
		}
	case q.Method == "PUT":
		choices = []string{"lose", "conflict", "throttle", "hang"}
	case q.Method != "GET":
		return ""
	}
	if request := q.Method + q.URL.String(); !s.seen[request] {
		fault, s.seen[request] = choices[s.turns[kind]%len(choices)], true
		if s.turns[kind]++; fault == "hang" && s.faults[kind+" hang"] > 0 { // each takes a whole timeout
			fault = "throttle"
		}
		s.faults[kind+" "+fault]++
	}
	return fault
}

func (s *badServer) handle(out http.ResponseWriter, q *http.Request, _ []byte, forward func() *httptest.ResponseRecorder) {
	fail := func(status int, code string) {
		out.WriteHeader(status)
		fmt.Fprintf(out, "<Error><Code>%s</Code></Error>", code)
	}
	fault := s.choose(q)
	if query := q.URL.Query(); query.Has("list-type") {
		query.Set("max-keys", "2")
		q.URL.RawQuery = query.Encode()
	}
	switch fault {
	case "throttle":
		fail(http.StatusServiceUnavailable, "SlowDown")
	case "conflict":
		fail(http.StatusConflict, "ConditionalRequestConflict")
	case "hang":
		<-q.Context().Done()
	case "lose":
		forward()
		panic(http.ErrAbortHandler)
	case "cut":
		a := forward()
		copyResponse(out, a.Header(), a.Code, io.LimitReader(a.Body, int64(a.Body.Len()/2)))
		_ = http.NewResponseController(out).Flush()
		panic(http.ErrAbortHandler)
	default:
		a := forward()
		copyResponse(out, a.Header(), a.Code, a.Body)
	}
}

func badServerIsSurvived(t *testing.T, w *weed) {
	c, identity := cluster.Start(t, 1), filepath.Join(t.TempDir(), "key")
	load(t, c, 4, 2000, 1000)
	key := strings.TrimSpace(c.MustCLI(t, "backup", "keygen", identity))
	s := &badServer{seen: map[string]bool{}, turns: map[string]int{}, faults: map[string]int{}}
	bad := []string{"--s3-endpoint", w.proxy(t, s.handle), "--timeout", "5s"}
	ends := func(code int, says string, args ...string) {
		t.Helper()
		if r := c.CLI(t, args...); r.Code != code || !strings.Contains(r.Stdout+r.Stderr, says) {
			t.Fatalf("%v, want %d and %q", r, code, says)
		}
	}
	// The server keeps refusing one file, so the first run gives up after it has written the others.
	s.refuse = func(q *http.Request) bool {
		return q.Method == "PUT" && strings.HasSuffix(q.URL.Path, "-000003-000000.kvb")
	}
	full := append([]string{"backup", "s3://open/a b/full", "--encrypt-to", key}, bad...)
	ends(1, "is not available", append(full, "--retry-for", "6s")...)
	s.mu.Lock()
	s.refuse = nil
	s.mu.Unlock()
	ends(0, "resuming", full...)
	c.MustCLI(t, "put", "--keyspace", "data", "later", fmt.Sprint(rand.Int()))
	direct := []string{"--s3-endpoint", w.url}
	ends(0, `"keys":1,`, append([]string{"backup", "s3://open/a b/next/", "--since", "s3://open/a b/full", "--encrypt-to", key}, direct...)...)
	restore := []string{"restore", "s3://open/a b/next", "--keyspace", "data", "--as", "copy", "--identity", identity}
	ends(0, `"keys":2001`, append(restore, bad...)...)
	if c.MustCLI(t, "export", "--keyspace", "copy") != c.MustCLI(t, "export", "--keyspace", "data") {
		t.Error("the copy differs")
	}
	s.mu.Lock()
	for _, fault := range []string{"page", "PUT lose", "PUT conflict", "PUT hang", "GET throttle", "GET cut", "GET hang", "LIST throttle", "LIST cut", "LIST hang"} {
		if s.faults[fault] == 0 {
			t.Errorf("the fault %q never happened: %v", fault, s.faults)
		}
	}
	s.mu.Unlock()

	ends(7, "is encrypted", append(restore[:2:2], direct...)...)
	ends(3, "does not exist", append([]string{"backup", "list", "s3://no-such-bucket/x"}, direct...)...)
	if r := cluster.Run(t, []string{"AWS_SECRET_ACCESS_KEY=wrong"}, c.Binaries.KVCLI, "backup", "list", "s3://backups/x", direct[0], direct[1]); r.Code != 7 {
		t.Errorf("with a wrong secret: %v", r)
	}
	send("DELETE", w.url+"/open/a%20b/full/00000002-000001-000000.kvb", "")
	ends(1, "s3://open/a b/full/00000002-000001-000000.kvb is missing", append(restore, direct...)...)
}
