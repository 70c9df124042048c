package queue_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/client/tuple"
	"github.com/kvd-db/kvd/examples/queue"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

func TestQueueInItsOwnKeyspace(t *testing.T) {
	c, ctx := kvtest.NewServer(t).Client(), t.Context()
	q := queue.Queue{Client: c.In("jobs"), Keys: tuple.Sub("mails")}
	created := c.Admin().CreateKeyspace(ctx, "jobs", client.ByRange())
	_, pushed := c.Update(ctx, func(_ context.Context, tx *client.Tx) error { q.Push(tx, nil); return nil })
	item, taken := q.Take(ctx, time.Hour)
	_, finished := c.Update(ctx, func(ctx context.Context, tx *client.Tx) error { return q.Finish(ctx, tx, item) })
	if err := errors.Join(created, pushed, taken, finished); err != nil {
		t.Fatal(err)
	}
}

// drain pushes items into a new queue, and has consumers process them. work returns false to
// abandon an item. drain returns the items per second, and checks that each was finished once.
func drain(tb testing.TB, c *client.Client, items, consumers int, timeout time.Duration, work func() bool) float64 {
	ctx, cancel := context.WithTimeout(tb.Context(), 2*time.Minute)
	defer cancel()
	run := tuple.Sub(time.Now().UnixNano())
	q, results := queue.Queue{Client: c, Keys: run.Sub("queue")}, run.Sub("results")
	_, err := c.Update(ctx, func(_ context.Context, tx *client.Tx) error {
		for i := range items {
			q.Push(tx, fmt.Append(nil, i))
		}
		return nil
	})
	if err != nil {
		tb.Fatal(err)
	}
	var finished atomic.Int64
	consume := func() error {
		item, err := q.Take(ctx, timeout)
		if err != nil || !work() {
			return err
		}
		_, err = c.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
			tx.Add(results.Pack(tuple.Tuple{item.Value}), 1)
			tx.OnCommit(func(client.Commit) { finished.Add(1) })
			return q.Finish(ctx, tx, item)
		})
		return err
	}
	var running sync.WaitGroup
	begun := time.Now()
	for range consumers {
		running.Go(func() {
			for finished.Load() < int64(items) {
				if err := consume(); errors.Is(err, queue.ErrEmpty) {
					time.Sleep(5 * time.Millisecond)
				} else if err != nil && !errors.Is(err, queue.ErrLost) {
					tb.Error(err)
					return
				}
			}
		})
	}
	running.Wait()
	rate, once := float64(items)/time.Since(begun).Seconds(), 0
	for p, err := range c.Scan(ctx, run.Range()) {
		if err != nil || string(p.Value) != "1" {
			tb.Fatalf("%q is %q: %v", p.Key, p.Value, err)
		}
		once++
	}
	if left, err := c.Count(ctx, q.Keys.Range()); once != items || left != 0 || err != nil {
		tb.Fatalf("%d of %d items were finished once, and %d are left: %v", once, items, left, err)
	}
	return rate
}

// TestEachItemOnce has consumers die, consumers exceed the timeout, and a node fail.
func TestEachItemOnce(t *testing.T) {
	nodes := kvtest.NewCluster(t, 3)
	c := nodes.Client()
	nodes.MoveLeader("default", []byte("k"), 0)
	var n atomic.Int64
	drain(t, c, 150, 8, time.Second, func() bool {
		switch n.Add(1) {
		case 10, 20, 30:
			return false
		case 15, 25:
			time.Sleep(2 * time.Second)
		case 75:
			nodes.Kill(0)
		}
		return true
	})
}

// BenchmarkQueue compares the rate of 16 consumers with that of one, on three kvd processes and
// with 20 ms of work for each item.
func BenchmarkQueue(b *testing.B) {
	c := cluster.Start(b, 3).Client(b)
	work := func() bool { time.Sleep(20 * time.Millisecond); return true }
	for b.Loop() {
		one, many := drain(b, c, 100, 1, time.Minute, work), drain(b, c, 3200, 16, time.Minute, work)
		b.Logf("1 consumer: %.1f items/s; 16 consumers: %.1f items/s; ratio %.1f", one, many, many/one)
		b.ReportMetric(many/one, "ratio")
	}
}
