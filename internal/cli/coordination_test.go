package cli

import (
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/kvd-db/kvd/client"
)

func TestCoordination(t *testing.T) {
	a := newTestApp("")
	for _, c := range []struct {
		args, want string
		code       int
	}{
		{"lease grant 60s", `{"id":"1","ttl_ms":60000,"left_ms":60000}`, exitOK},
		{"lease grant 60s -o raw", "2\n", exitOK},
		{"lease grant 60", "", exitUsage},
		{"lease revoke 1", `{"id":"1","revoked":true}`, exitOK},
		{"lease revoke 0x1f", `{"id":"1f","revoked":true}`, exitOK},
		{"lease revoke none", "", exitUsage},
		{"lease keepalive 1", "", exitNotFound},
		{"lease list -o csv", "id,ttl_ms,left_ms\n2,60000,60000\n", exitOK},
		{"lease", "", exitUsage},
		{"elect g", "", exitNotFound},
		{"members g -o csv", "", exitOK},
		{"lock", "", exitUsage},
		{"lock n sh", "", exitUsage},
		{"lock n -- no-such-program", "", exitUsage},
		{"lock n -- true", "", exitOK},
		{"lock n -- false", "", exitError},
	} {
		out, talk, code := a.run(strings.Fields(c.args)...)
		if code != c.code || !strings.Contains(out, c.want) {
			t.Errorf("%s: exit code %d, want %d; printed %q, want %q: %s", c.args, code, c.code, out, c.want, talk)
		}
	}
	if _, err := a.fake.Elect(t.Context(), "g", []byte("h:1"), ttlDefault); err != nil {
		t.Fatal(err)
	}
	if got := a.must(t, "elect", "g"); !strings.HasPrefix(got, `{"name":"g","value":"h:1","token":`) {
		t.Errorf("the leader is %s", got)
	}
	if got := a.must(t, "members", "g", "-o", "csv"); !strings.HasPrefix(got, "name,data,epoch\nhost-1,h:1,") {
		t.Errorf("the members are %s", got)
	}
}

// trigger does something once anything is written.
type trigger struct {
	mu   sync.Mutex
	text strings.Builder
	do   func()
}

func (w *trigger) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.do != nil {
		go w.do()
		w.do = nil
	}
	return w.text.Write(b)
}

// TestLockRunsAProgram: it gets the token and signals, its exit code is passed on, and it ends with the lock.
func TestLockRunsAProgram(t *testing.T) {
	const waits = `trap "echo told; exit 9" TERM; echo $KVD_LOCK_TOKEN; while :; do sleep 0.02; done`
	for name, c := range map[string]struct {
		program   string
		meanwhile func(a *testApp)
		code      int
		out       string
	}{
		"by itself":   {"echo $KVD_LOCK_TOKEN; exit 7", func(*testApp) {}, 7, "1\n"},
		"by a signal": {waits, func(*testApp) { _ = syscall.Kill(os.Getpid(), syscall.SIGTERM) }, 9, "1\ntold\n"},
		"killed":      {"kill -KILL $$", func(*testApp) {}, 128 + 9, ""},
		"lock lost":   {waits, func(a *testApp) { _ = a.fake.RevokeLease(t.Context(), client.LeaseID(1)) }, exitNotFound, "1\ntold\n"},
	} {
		t.Run(name, func(t *testing.T) {
			a := newTestApp("")
			out := &trigger{do: func() { c.meanwhile(a) }}
			a.app.out = out
			_, talk, code := a.run("lock", "n", "--", "sh", "-c", c.program)
			if code != c.code || out.text.String() != c.out {
				t.Errorf("exit code %d, want %d; printed %q: %s", code, c.code, out.text.String(), talk)
			}
			if left, _ := a.fake.Leases(t.Context()); len(left) != 0 {
				t.Errorf("the lock is still there: %v", left)
			}
		})
	}
}
