package cli

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/kv"
)

// TestPrintedTimeNamesItsVersion passes back the time of a version that is not the first of its
// millisecond.
func TestPrintedTimeNamesItsVersion(t *testing.T) {
	if testing.Short() {
		t.Skip("it starts a node")
	}
	cluster := kvtest.NewServer(t)
	a, db := newRealApp(t, cluster.Target()), cluster.Client()
	a.defaults.timeout = time.Minute
	t.Chdir(t.TempDir())
	var key string
	var at client.Timestamp
	for round := 0; at.Counter() == 0; round++ {
		var group sync.WaitGroup
		var done [16]client.Commit
		for i := range done {
			group.Go(func() { done[i], _ = db.Put(t.Context(), fmt.Appendf(nil, "%d/%d/", round, i), []byte("v")) })
		}
		group.Wait()
		for i, c := range done {
			if c.Timestamp.Counter() > 0 {
				key, at = fmt.Sprintf("%d/%d/", round, i), c.Timestamp
			}
		}
		if round == 1000 {
			t.Fatal("no two commits had the same millisecond")
		}
	}
	_, date, _ := strings.Cut(at.String(), "@")
	a.must(t, "get", key, "--at", date)
	if got := a.must(t, "history", key, "--before", date); got != "" {
		t.Errorf("the history before %s is %s", date, got)
	}
	if got := a.must(t, "undo", key, "--since", date, "--until", date, "--all-changes"); !strings.Contains(got, `"removed":1`) {
		t.Errorf("the undo of %s is %s", date, got)
	}
	a.must(t, "backup", "saved", "--at", fmt.Sprint(uint64(at)))
	a.must(t, "restore", "saved", "--check", "--at", date)
	// Unavailable and Invalid mean that the new cluster had not verified its time yet.
	if _, err := db.Get(t.Context(), []byte(key), client.WithBound(client.AtTime(time.UnixMilli(at.UnixMillis())))); err != nil && kv.KindOf(err) != kv.Unavailable && kv.KindOf(err) != kv.Invalid {
		t.Errorf("AtTime misses the version %v: %v", at, err)
	}
}
