package host

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// reclaimEvery is the interval between attempts to reclaim space. It is also how long garbage
// collection in a span must have been idle before the span is compacted.
const reclaimEvery = 5 * time.Second

// reclaimSpace returns the space of garbage-collected data to the filesystem, until ctx is done.
func (h *Host) reclaimSpace(ctx context.Context, r *running) {
	for sleep(ctx, reclaimEvery) {
		// The applier already reports an unhealthy engine.
		if err := r.engine.Reclaim(ctx); err != nil && ctx.Err() == nil && r.engine.Health() == nil {
			h.retryLog.Warn("failed to reclaim the space of deleted data", "error", err)
		}
	}
}

// Defragment garbage-collects this node's replica of a revisioned keyspace, compacts its files, and
// returns when both are done.
func (h *Host) Defragment(ctx context.Context, k kv.Keyspace, p kv.PartitionID) *kv.Error {
	r := h.running.Load()
	if r == nil {
		return h.notRunning()
	}
	const pollEvery = 100 * time.Millisecond
	var c node.Collection
	for !askLoop(ctx, r, p, func(n *node.Node) bool { return n.CollectNow(p, &c) }) {
		if !sleep(ctx, pollEvery) || r.engine.Health() != nil {
			return kv.Errorf(kv.Timeout,
				"old versions were not collected in time; run the defragmentation again with a longer timeout")
		}
	}
	return kv.AsError(r.engine.Defragment(ctx, k.Span()))
}

// ReplicaBytes estimates the size of this node's replica of a partition. stored counts the keys and
// values of all versions. onDisk is their size in the engine's files, including deleted versions
// whose space has not been reclaimed. ok is false if the node has no such running replica.
func (h *Host) ReplicaBytes(ctx context.Context, p kv.PartitionID) (stored, onDisk int64, ok bool) {
	r := h.running.Load()
	if r == nil {
		return 0, 0, false
	}
	ctx, cancel := context.WithTimeout(ctx, sizeTimeout)
	defer cancel()
	type size struct {
		span   kv.Span
		stored int64
	}
	s := askLoop(ctx, r, p, func(n *node.Node) *size {
		if span, stored, ok := n.StoredBytes(p); ok {
			return &size{span, stored}
		}
		return nil
	})
	if s == nil {
		return 0, 0, false
	}
	return s.stored, r.fileBytes(ctx, s.span), true
}

// askLoop runs ask on the loop that owns a partition and returns its result. It returns the zero
// value if ctx is done or the node stops first.
func askLoop[T any](ctx context.Context, r *running, p kv.PartitionID, ask func(*node.Node) T) (result T) {
	found := make(chan T, 1)
	r.loops.of(p).do(func(n *node.Node, _ kv.Instant) { found <- ask(n) })
	select {
	case result = <-found:
	case <-r.ended:
	case <-ctx.Done():
	}
	return result
}

// sizeTimeout keeps a status request from waiting for a stalled disk.
const sizeTimeout = 250 * time.Millisecond

// fileBytes returns the size of a span in the engine's files, or 0 if ctx is done first. At most
// one goroutine waits for the engine; it exits when the engine responds or closes.
func (r *running) fileBytes(ctx context.Context, s kv.Span) int64 {
	select {
	case r.sizing <- struct{}{}:
	case <-ctx.Done():
		return 0
	}
	found := make(chan int64, 1)
	go func() {
		found <- r.engine.FileBytes(s)
		<-r.sizing
	}()
	select {
	case n := <-found:
		return n
	case <-ctx.Done():
		return 0
	}
}
