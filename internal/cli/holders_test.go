package cli

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/queues"
	"github.com/kvd-db/kvd/kv"
)

func TestHolders(t *testing.T) {
	a := newAppAlone(t, "")
	if got := a.must(t, "holders"); got != "" {
		t.Errorf("before the first lease: %s", got)
	}
	db, ctx := a.other(t), t.Context()
	lock, err := db.Group("a/b").Lock(ctx, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	// The second waiter is like a client of 0.6.0.
	api := client.Internal.Delegate(db.Admin().Router())
	tried, cancel := context.WithCancel(ctx)
	cancel()
	var waiters []client.LeaseID
	for _, process := range []string{queues.Process{User: "\x1b[2J\nroot", PID: 7}.Encode(), "", `{"host":"last"}`} {
		lease, err := api.NewLease(ctx, time.Hour)
		if err == nil {
			_, err = api.Acquire(ctx, tried, kv.Contender{Group: "a/b", Lease: lease.ID}, process, true)
		}
		if err != nil {
			t.Fatal(err)
		}
		waiters = append(waiters, lease.ID)
	}
	host, _ := os.Hostname()
	rows := strings.Split(a.must(t, "holders", "a/b"), "\n")
	for i, want := range []string{
		fmt.Sprintf(`"host":%q,"pid":%d,"program":"cli.test"},"lease":"%x","token":%d}`, host, os.Getpid(), uint64(lock.Lease().ID()), lock.Token),
		`{"name":"a/b","position":1,"state":"waits","reported":{"user":"\u001b[2J\nroot","host":"","pid":7,`,
		`"position":2,"state":"waits","reported":{"user":"","host":"","pid":null,"program":""}`,
		`"position":3,"state":"waits","reported":{"user":"","host":"last"`,
	} {
		if len(rows) != 5 || !strings.Contains(rows[i], want) {
			t.Fatalf("row %d lacks %s: %q", i, want, rows)
		}
	}
	if got := a.must(t, "holders", "-o", "table"); strings.Count(got, "\n") != 5 || strings.Contains(got, "\x1b") {
		t.Errorf("the table is %q", got)
	}
	if got := a.must(t, "holders", "a"); got != "" {
		t.Errorf("another lock: %s", got)
	}
	a.says(t, "lock a/b --try", exitConflict, fmt.Sprintf("program cli.test, PID %d; kvcli holders lists its 3 waiters", os.Getpid()))

	if err := lock.Unlock(ctx); err != nil {
		t.Fatal(err)
	}
	terminal := &trigger{do: func() {
		for _, id := range waiters {
			_ = db.RevokeLease(ctx, id) // after a failure, the wait times out
		}
	}}
	a.app.err, a.app.errTTY = terminal, true
	a.must(t, "lock", "a/b", "--wait", "1m", "--", "true")
	talk := terminal.text.String()
	if !strings.Contains(talk, `waiting for the lock "a/b"`) || !strings.Contains(talk, `reports user "\x1b[2J\nroot", PID 7`) {
		t.Errorf("a waiter at a terminal is told %q", talk)
	}
}
