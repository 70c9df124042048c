package cli

import (
	"context"
	"os"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
)

func TestCoordination(t *testing.T) {
	a := newAppAlone(t, "")
	revoked := strings.TrimSpace(a.must(t, "lease", "grant", "60s", "-o", "raw"))
	kept := strings.TrimSpace(a.must(t, "lease", "grant", "60s", "-o", "raw"))
	for _, c := range []struct {
		args, want string
		code       int
	}{
		{"lease grant 60s", `","ttl_ms":60000,"left_ms":60000}`, exitOK},
		{"lease grant 60", "", exitUsage},
		{"lease revoke " + revoked, `{"id":"` + revoked + `","revoked":true}`, exitOK},
		{"lease revoke 0x1f", `{"id":"1f","revoked":true}`, exitOK},
		{"lease revoke none", "", exitUsage},
		{"lease keepalive " + revoked, "", exitNotFound},
		{"lease list -o csv", "id,ttl_ms,left_ms\n", exitOK},
		{"lease list -o csv", "\n" + kept + ",60000,", exitOK},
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
	if _, err := elect(t.Context(), a.other(t), "g", []byte("h:1"), ttlDefault); err != nil {
		t.Fatal(err)
	}
	if got := a.must(t, "elect", "g"); !strings.HasPrefix(got, `{"name":"g","value":"h:1","token":`) {
		t.Errorf("the leader is %s", got)
	}
	if got := a.must(t, "members", "g", "-o", "csv"); !regexp.MustCompile(`^name,data,epoch\n.+,h:1,\d+\n$`).MatchString(got) {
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
	revokeAll := func(db *client.Client) {
		all, _ := db.Leases(t.Context()) // after a failure, the program does not end
		for _, l := range all {
			_ = db.RevokeLease(t.Context(), l.ID)
		}
	}
	for name, c := range map[string]struct {
		program   string
		meanwhile func(*client.Client)
		code      int
		out       string
	}{
		"by itself":   {"echo $KVD_LOCK_TOKEN; exit 7", func(*client.Client) {}, 7, "TOKEN\n"},
		"by a signal": {waits, func(*client.Client) { _ = syscall.Kill(os.Getpid(), syscall.SIGTERM) }, 9, "TOKEN\ntold\n"},
		"killed":      {"kill -KILL $$", func(*client.Client) {}, 128 + 9, ""},
		"lock lost":   {waits, revokeAll, exitNotFound, "TOKEN\ntold\n"},
	} {
		t.Run(name, func(t *testing.T) {
			a := newAppAlone(t, "")
			db := a.other(t)
			out := &trigger{do: func() { c.meanwhile(db) }}
			a.app.out = out
			_, talk, code := a.run("lock", "n", "--", "sh", "-c", c.program)
			if code != c.code || regexp.MustCompile(`^[1-9]\d*`).ReplaceAllString(out.text.String(), "TOKEN") != c.out {
				t.Errorf("exit code %d, want %d; printed %q: %s", code, c.code, out.text.String(), talk)
			}
			if left, err := db.Leases(t.Context()); err != nil || len(left) != 0 {
				t.Errorf("the lock is still there: %v", left)
			}
		})
	}
}

// Two containers may have the same host name and process ID. The second candidate must still wait.
func TestElectReplacesNobody(t *testing.T) {
	a := newAppAlone(t, "")
	if _, err := elect(t.Context(), a.other(t), "g", nil, time.Minute); err != nil {
		t.Fatal(err)
	}
	second := a.other(t)
	soon, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if _, err := elect(soon, second, "g", nil, time.Minute); err == nil {
		t.Error("two processes lead one group")
	}
}
