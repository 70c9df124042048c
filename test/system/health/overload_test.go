package health

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestOverload has far more clients run expensive transactions than a node can take. The node has room for few
// requests, because on a busy machine the client would otherwise run out of CPU time first. The test is not
// parallel, because it takes all CPUs.
func TestOverload(t *testing.T) {
	c := cluster.Start(t, 1, "--requests-max", "256")
	db, other := c.Client(t).In("busy"), c.Client(t)
	check(t, db.Admin().CreateKeyspace(t.Context(), "busy", client.ByHash(64)))
	lease, err := db.GrantLease(t.Context(), 10*time.Second)
	check(t, err)

	var next atomic.Int64
	var committed, refused sync.Map
	ctx, stop := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	transact := func() {
		for ctx.Err() == nil {
			attempt, cancel := context.WithTimeout(ctx, 3*time.Second)
			key := fmt.Sprint(next.Add(1), "/")
			_, err := db.Update(attempt, func(_ context.Context, tx *client.Tx) error {
				tx.DeletePrefix([]byte(key))
				tx.Put([]byte(key), nil)
				return nil
			})
			if err == nil {
				committed.Store(key, true)
			} else if kv.AsError(err).Overloaded() && errors.Is(err, client.ErrUnavailable) {
				refused.Store(key, true)
				<-attempt.Done()
			}
			cancel()
		}
	}
	// How many clients overload the node depends on the machine, so their number grows until they do.
	growing, stopGrowing := context.WithCancel(ctx)
	defer stopGrowing()
	load.Go(func() {
		for growing.Err() == nil {
			for range 100 {
				load.Go(transact)
			}
			select {
			case <-growing.Done():
			case <-time.After(4 * time.Second):
			}
		}
	})
	awaitProblem(t, c, kv.ProblemOverload, "it refuses requests")
	stopGrowing()
	if hasPromtool(t) {
		fires(t, c, "KvdOverloaded")
	}
	committed.Clear()
	c.Eventually(t, "a transaction commits during the overload", func() error {
		for range committed.Range {
			return nil
		}
		return errors.New("none has committed")
	})
	_, err = other.Put(t.Context(), []byte("k"), nil)
	check(t, err)
	check(t, lease.Context().Err())

	stop()
	load.Wait()
	awaitHealthy(t, c)
	for _, line := range []string{"the node is overloaded", "the node is no longer overloaded"} {
		if !strings.Contains(c.Nodes[0].Log(), line) {
			t.Errorf("the log lacks %q", line)
		}
	}
	for row, err := range db.Scan(t.Context(), client.All()) {
		check(t, err)
		if _, ok := refused.Load(string(row.Key)); ok {
			t.Errorf("the refused write of %s was applied", row.Key)
		}
	}
}
