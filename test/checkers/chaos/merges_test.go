package chaos

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// reshape merges and splits the partitions of the transactional load, whatever faults are in progress.
// The returned function waits for the first merge, and stops.
func reshape(t *testing.T, c *cluster.Cluster) (stop func()) {
	boundaries := [][2]string{{listSpace, "b"}, {bankSpace, "account-08"}, {mirrorSpace, "m"}, {listSpace, "c"}, {bankSpace, "account-04"}}
	ctx, cancel := context.WithCancel(t.Context())
	db := c.Client(t)
	var merges atomic.Int64
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			at := boundaries[i%len(boundaries)]
			admin := db.In(at[0]).Admin()
			call, done := context.WithTimeout(ctx, callTimeout)
			if _, err := admin.Merge(call, []byte(at[1])); err == nil {
				merges.Add(1)
			}
			time.Sleep(500 * time.Millisecond)      // lets the load use the merged partition
			_, _ = admin.Split(call, []byte(at[1])) // the next round tries again
			done()
		}
	})
	return func() {
		c.Eventually(t, "a merge", func() error {
			if merges.Load() == 0 {
				return errors.New("none has succeeded")
			}
			return nil
		})
		cancel()
		running.Wait()
		c.Eventually(t, "the end of the last merge", func() error {
			all, err := db.Admin().Operators(t.Context())
			if slices.ContainsFunc(all, func(o kv.OperatorStatus) bool { return o.Kind == "merge" }) {
				return errors.New("it is in progress")
			}
			return err
		})
		t.Logf("%d merges", merges.Load())
	}
}
