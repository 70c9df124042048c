package transactions

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestLargeTransactions: transactions near the limit commit beside a load of small ones, over one partition and over two. How
// many leaderships change meanwhile is told and not judged: a machine may be too busy for any.
func TestLargeTransactions(t *testing.T) {
	const workers = 16
	c := cluster.New(t, 3)
	c.ClearFlags() // SmallFlags would have each transaction fill the log
	c.Restart(t)
	c.WaitHealthy(t)
	c.MustCLI(t, "keyspace", "create", "pairs", "--split-at", "m")
	c.WaitHealthy(t)
	open := c.Client(t)

	ctx, stop := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	for i := range workers {
		load.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				patient, done := context.WithTimeout(ctx, cluster.Patience)
				_, err := open.Put(patient, fmt.Appendf(nil, "small%d/%d", i, n%1000), []byte("v"))
				done()
				if err != nil && ctx.Err() == nil {
					t.Errorf("a small write beside the large ones: %v", err)
					return
				}
			}
		})
	}
	value := make([]byte, kv.ValueBytesMax)
	random := rand.NewChaCha8([32]byte{1})
	_, _ = random.Read(value) // it never fails
	for _, keys := range []string{"abcdefg", "abcxyz", "abcdefg", "abcxyz"} {
		patient, done := context.WithTimeout(t.Context(), cluster.Patience) // or the client's default holds
		_, err := open.In("pairs").Update(patient, func(_ context.Context, tx *client.Tx) error {
			for _, k := range keys {
				tx.Put([]byte(string(k)), value)
			}
			return nil
		})
		done()
		if err != nil {
			t.Errorf("a transaction over %s: %v", keys, err)
		}
	}
	stop()
	load.Wait()
	for _, n := range c.Nodes {
		for line := range strings.Lines(n.Log()) {
			if strings.Contains(line, "leaderships changed") {
				t.Logf("node %d: %s", n.ID, line)
			}
		}
	}
	c.Check(t)
}
