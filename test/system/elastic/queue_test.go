package elastic

import (
	"context"
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// BenchmarkQueue passes a queue through 200 partitions on five nodes, and reports how many are left once
// it is idle. Only the partition size and the idle period are scaled down.
func BenchmarkQueue(b *testing.B) {
	const passes, idle = 200, 30 * time.Second
	c := cluster.Start(b, 5, "--partition-size", "64KiB", "--merge-after", idle.String())
	c.WaitHealthy(b)
	db, ctx := c.Client(b), b.Context()
	starts, peak := map[string]bool{}, 0
	var all []kv.PartitionInfo
	look := func() {
		time.Sleep(time.Second)
		c.Eventually(b, "the partitions", func() (err error) {
			all, err = db.Admin().Partitions(ctx)
			return err
		})
		for _, p := range all {
			starts[string(p.Descriptor.Span.Start)] = true
		}
		peak = max(peak, len(all))
	}
	const batch, backlog = 16, 40 // items per transaction, and batches that wait for the consumer
	value := make([]byte, 8<<10)
	update := func(n int, write func(*client.Tx, []byte)) {
		if _, err := db.Update(ctx, func(_ context.Context, tx *client.Tx) error {
			for i := range batch {
				write(tx, fmt.Appendf(nil, "job/%08d", n*batch+i))
			}
			return nil
		}); err != nil {
			b.Fatal(err)
		}
	}
	remove := func(tx *client.Tx, key []byte) { tx.Delete(key) }
	head, tail := 0, 0
	for ; len(starts) < passes; look() {
		rand.Read(value)
		update(tail, func(tx *client.Tx, key []byte) { tx.Put(key, value) })
		if tail++; tail > 5*passes {
			b.Fatalf("the queue has reached only %d partitions", len(starts))
		} else if tail-head > backlog {
			update(head, remove)
			head++
		}
	}
	for ; head < tail; head++ {
		update(head, remove)
	}
	emptied, changed := time.Now(), time.Now()
	for len(all) > 1 && time.Since(changed) < 4*idle {
		before := len(all)
		if look(); len(all) != before {
			changed = time.Now()
		}
	}
	b.ReportMetric(float64(len(starts)), "passed")
	b.ReportMetric(float64(peak), "peak")
	b.ReportMetric(float64(len(all)), "left")
	b.ReportMetric(changed.Sub(emptied).Seconds(), "s-to-settle")
	if len(all) > 5 {
		b.Errorf("%d partitions are left:\n%s", len(all), c.MustCLI(b, "partitions"))
	}
	c.WaitHealthy(b)
	c.Check(b)
}
