package slowio

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestMergeWithAllDisksSlow checks that a requested merge succeeds under transactions on both halves,
// although the drain and the flush each take longer than their limits in a calm cluster.
func TestMergeWithAllDisksSlow(t *testing.T) {
	cluster.NeedStrace(t)
	t.Parallel()
	c := cluster.Start(t, 3)
	c.MustCLI(t, "split", "m")
	c.WaitHealthy(t)
	db := c.Client(t)
	for _, n := range c.Nodes {
		n.DelaySyncs(t, 600*time.Millisecond)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*cluster.Patience)
	defer cancel()
	running, stop := context.WithCancel(ctx)
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stop()
	commits := 0
	writer.Go(func() {
		for ; running.Err() == nil; commits++ {
			if _, err := db.Update(ctx, func(_ context.Context, tx *client.Tx) error {
				tx.Put(fmt.Append(nil, "a", commits), nil)
				tx.Put(fmt.Append(nil, "z", commits), nil)
				return nil
			}); err != nil {
				t.Errorf("a transaction failed: %v", err)
				return
			}
		}
	})
	c.Eventually(t, "status names all disks", func() error {
		s, err := c.Status(t)
		if said := strings.Join(s.Unhealthy, "; "); err == nil && strings.Count(said, "is slow or stalled") != len(c.Nodes) {
			err = errors.New("status says: " + said)
		}
		return err
	})
	c.Eventually(t, "the merge", func() error {
		_, err := db.Admin().Merge(ctx, []byte("m"))
		if err != nil {
			t.Log(err)
		}
		return err
	})
	stop()
	writer.Wait()
	if n, err := db.Count(ctx, client.All()); err != nil || n != int64(2*commits) {
		t.Errorf("%d keys after %d commits: %v", n, commits, err)
	}
}
