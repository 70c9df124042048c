package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

var update = flag.Bool("update", false, "write the golden files anew")

// testApp is an app whose streams are buffers, and whose target is a node in the test's process.
type testApp struct {
	*app
	node     *testNode // nil until it is needed
	keyspace string
	out, err bytes.Buffer
	connects int
}

// newAppAlone returns an app with a node of its own, for a test that uses more than one keyspace.
func newAppAlone(t *testing.T, stdin string) *testApp {
	a := newTestApp(stdin)
	a.node = startNode(t)
	a.keyspace = "default"
	return a
}

// newTestApp returns an app with an empty keyspace of the shared node, which is created when it connects.
func newTestApp(stdin string) *testApp {
	t := new(testApp)
	t.app = &app{
		streams:     streams{in: strings.NewReader(stdin), out: &t.out, err: &t.err},
		defaults:    globals{target: "test:1", timeout: time.Minute},
		usualTarget: "test:1",
		lookupEnv:   func(string) (string, bool) { return "", false },
		adminOf:     adminOf,
		connect: func(ctx context.Context, target string, o connectOptions) (*client.Client, error) {
			t.connects++
			if target != "test:1" {
				return nil, kv.Errorf(kv.Unavailable, "no node at %s", target)
			}
			return t.open(ctx, o)
		},
		interruptible: func(ctx context.Context) (context.Context, context.CancelFunc) { return context.WithCancel(ctx) },
	}
	return t
}

// run runs one command and returns what it printed and its exit code.
func (t *testApp) run(args ...string) (out, talk string, code int) {
	t.out.Reset()
	t.err.Reset()
	t.app.mode = modeOnce
	code = t.app.report(context.Background(), args)
	return t.out.String(), t.err.String(), code
}

// must runs a command that has to succeed.
func (ta *testApp) must(t *testing.T, args ...string) string {
	t.Helper()
	out, talk, code := ta.run(args...)
	if code != 0 {
		t.Fatalf("kvcli %q: exit code %d: %s", args, code, talk)
	}
	return out
}

func TestExitCodes(t *testing.T) {
	for kind := kv.Kind(1); kind <= kv.KindMax; kind++ {
		if _, ok := exitCodes[kind]; !ok {
			t.Errorf("kind %s has no exit code", kind)
		}
	}
	for _, c := range []struct {
		err  error
		code int
		text string
	}{
		{kv.Errorf(kv.Unavailable, "no leader"), 5, "kvcli status"},
		{errLost, 6, "kvcli outcome t-01"},
		{kv.Errorf(kv.Denied, "no"), 7, "no"},
		{kv.Errorf(kv.Timeout, "late"), 124, "--timeout"},
		{kv.Errorf(kv.Corruption, "bad sum"), 1, "kvcli check"},
		{kv.Errorf(kv.Conflict, "overtaken"), 4, "try again"},
		{errors.New("something else"), 1, "something else"},
	} {
		a := newTestApp("")
		a.failWith(c.err)
		_, talk, code := a.run("put", "k", "v")
		if code != c.code || !strings.Contains(talk, c.text) || strings.Count(talk, "\n") != 1 {
			t.Errorf("%v: exit code %d, %q; want %d and one sentence with %q", c.err, code, talk, c.code, c.text)
		}
	}
	for _, args := range [][]string{{"bogus"}, {"get"}, {"put", "a", "b", "c"}, {"get", "--bogus", "k"}, {"get", "k", "-o", "xml"}, {"keyspace"}, {"get", "k", "--timeout", "0s"}, {"bench", "bogus"}, {"version", "x"}, {"-o", "xml"}, {"--bogus"}} {
		if _, talk, code := newTestApp("").run(args...); code != exitUsage || talk == "" || strings.Contains(talk, "kvcli: kvcli: ") {
			t.Errorf("%q: exit code %d, %q; want 2 and a sentence", args, code, talk)
		}
	}
	a := newTestApp("")
	a.defaults.target = ""
	if _, talk, code := a.run("get", "k"); code != exitUsage || !strings.Contains(talk, "KVD_TARGET") {
		t.Errorf("no target: %d, %s", code, talk)
	}
	if _, _, code := a.run("get", "k", "--target", "elsewhere:1"); code != exitUnavailable {
		t.Errorf("nobody there: exit code %d, want 5", code)
	}
}

func TestTimeoutAndInterrupt(t *testing.T) {
	a := newTestApp("")
	a.must(t, "put", "k", "v")
	ended := make(chan struct{})
	defer close(ended)
	a.intercept(t, func(s *kv.Submission) bool {
		go func() {
			<-ended
			refuse(s, kv.Error{Kind: kv.Canceled})
		}()
		return true
	})
	if _, talk, code := a.run("get", "k", "--timeout", "10ms"); code != exitTimeout {
		t.Errorf("a slow cluster: exit code %d, want 124: %s", code, talk)
	}
	if _, talk, code := a.run("scan", "--timeout", "10ms"); code != exitTimeout {
		t.Errorf("a slow scan: exit code %d, want 124: %s", code, talk)
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	a.err.Reset()
	if code := a.report(ctx, []string{"get", "k"}); code != exitInterrupted {
		t.Errorf("an interrupt: exit code %d, want 130: %s", code, &a.err)
	}
}

// TestInterruptedScriptKeepsItsExitCode: errors before Ctrl-C do not hide it, but an unknown outcome stays one.
func TestInterruptedScriptKeepsItsExitCode(t *testing.T) {
	for first, want := range map[string]int{
		"put first v": exitInterrupted, "get none": exitInterrupted, "put lost v --timeout 300ms": exitAmbiguous,
	} {
		a := newTestApp("count\n" + first + "\nget second\nput never v\n")
		ctx, interrupt := context.WithCancel(t.Context())
		a.intercept(t, func(s *kv.Submission) bool {
			if r := s.Request.Read; r != nil && len(r.Keys) > 0 && bytes.HasSuffix(r.Keys[0], []byte("second")) {
				interrupt()
				return refuse(s, kv.Error{Kind: kv.Canceled})
			}
			if q := s.Request.Commit; q != nil && bytes.HasSuffix(q.Writes[0].Key, []byte("never")) {
				t.Error("a line after the interrupt ran")
			}
			return want == exitAmbiguous && loseCommit(s, false)
		})
		if code := a.report(ctx, []string{"--keep-going"}); code != want {
			t.Errorf("after %s: exit code %d, want %d: %s", first, code, want, &a.err)
		}
		interrupt()
	}
}

func TestVersion(t *testing.T) {
	var v map[string]any
	if err := json.Unmarshal([]byte(newTestApp("").must(t, "version", "-o", "json")), &v); err != nil || v["go"] == "" {
		t.Errorf("version: %v, %v", v, err)
	}
}

// Golden scripts: testdata/NAME.kv is fed to kvcli, NAME.golden is what comes out.
