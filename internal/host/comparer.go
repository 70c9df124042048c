package host

import (
	"context"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// compareBytesPerSecond limits the reads of the background comparison. Each GiB of a partition
// then pins its view of the engine for about a minute, and a node covers over a terabyte per day.
const compareBytesPerSecond = 16 << 20

// comparer computes the checksums of the background comparison, one at a time and outside the reader
// pool (rule Y2). It also closes the views of all digest tasks that a shutdown leaves unfinished.
type comparer struct {
	limit *rate.Limiter
	done  func(*node.DigestTask)
	group sync.WaitGroup
	turn  sync.Mutex // held while a task runs

	mu     sync.Mutex
	cancel context.CancelFunc // ends the newest task
	open   map[*node.DigestTask]bool
}

func newComparer(done func(*node.DigestTask)) *comparer {
	return &comparer{
		limit:  newLimiter(compareBytesPerSecond),
		done:   done,
		cancel: func() {},
		open:   map[*node.DigestTask]bool{},
	}
}

// opened records the tasks that completed applies have created.
func (c *comparer) opened(applies []*node.Apply) {
	for _, a := range applies {
		for _, t := range a.Digests() {
			c.mu.Lock()
			c.open[t] = true
			c.mu.Unlock()
		}
	}
}

// start runs a task and cancels the previous one. The core asks a node for one checksum at a time,
// so it no longer waits for an earlier one.
func (c *comparer) start(t *node.DigestTask) {
	ctx, cancel := context.WithCancel(context.Background())
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cancel()
	c.cancel = cancel
	c.group.Go(func() {
		c.turn.Lock()
		defer c.turn.Unlock()
		t.Run(func(bytes int) error { return waitBytes(ctx, c.limit, bytes) })
		c.finished(t)
	})
}

// finished returns a task that has run to its event loop.
func (c *comparer) finished(t *node.DigestTask) {
	c.mu.Lock()
	delete(c.open, t)
	c.mu.Unlock()
	c.done(t)
}

// close must be called after the loops, the readers and the applier have stopped.
func (c *comparer) close() {
	c.cancel()
	c.group.Wait()
	for t := range c.open {
		t.Close()
	}
}

// comparisons reports the results of the background comparison, which only the core's leader has.
func (c collector) comparisons(r *running, out scrape) {
	stats := make(chan *core.ComparisonStats, 1)
	r.loops[0].do(func(n *node.Node, _ kv.Instant) { stats <- n.ComparisonStats() })
	var s *core.ComparisonStats
	select {
	case s = <-stats:
	case <-time.After(askSelfTimeout):
	}
	if s == nil {
		return
	}
	out.gauge("kvd_partitions_unverified",
		"Partitions whose replicas were not found identical within twice --compare-interval. Reported only by the core's leader.", float64(s.Unverified))
	out.gauge("kvd_replica_mismatches",
		"Times that the replicas of a partition were found to differ, in the life of the cluster. Reported only by the core's leader.", float64(s.Mismatches))
	recent := 0.0
	if s.Mismatches > 0 && s.MismatchAge < 24*time.Hour {
		recent = 1
	}
	out.gauge("kvd_replica_mismatch_recent",
		"1 if that happened within the last day, even if the replica has been rebuilt, otherwise 0.", recent)
}
