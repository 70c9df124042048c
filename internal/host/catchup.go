package host

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// CollectFrom collects the garbage of a started host from a key on, for a limited time. It returns the
// key at which to continue, or nil at the end of the store. The loops' own passes start again in every
// run, so they never end in a program whose runs are all short.
func (h *Host) CollectFrom(ctx context.Context, from kv.Key, within time.Duration) (next kv.Key, _ error) {
	r := h.running.Load()
	replicas, err := r.engine.Replicas()
	if err != nil {
		return from, err
	}
	replicas = slices.DeleteFunc(replicas, func(s mvcc.ReplicaState) bool {
		return s.Descriptor.Span.Clamp(kv.Span{Start: from}).IsEmpty()
	})
	slices.SortFunc(replicas, func(a, b mvcc.ReplicaState) int {
		return bytes.Compare(a.Descriptor.Span.Start, b.Descriptor.Span.Start)
	})
	r.raiseThresholds(ctx, slices.Clone(replicas))
	end, deleted := time.Now().Add(within), 0
	for ; len(replicas) > 0 && next == nil; replicas = replicas[1:] {
		d := &replicas[0].Descriptor
		next = d.Span.Clamp(kv.Span{Start: from}).Start
		for next != nil && time.Now().Before(end) && ctx.Err() == nil {
			// The step confines itself to the replica's span and threshold.
			res, err := r.engine.CollectGarbage(mvcc.GCArgs{
				Partition: d.Partition,
				Span:      kv.Span{Start: next},
				Threshold: mvcc.MaxTimestamp,
			})
			if err != nil {
				return from, err
			}
			next, deleted = res.Resume, deleted+res.Versions
		}
	}
	if deleted > 0 { // the program may exit without closing the node
		err = r.engine.Flush()
	}
	return next, err
}

// raiseTimeout limits the wait for a GC threshold, which an unresolved transaction may hold back.
const raiseTimeout = time.Second

// raiseThresholds brings the GC thresholds of replicas up to their retention.
func (r *running) raiseThresholds(ctx context.Context, replicas []mvcc.ReplicaState) {
	ctx, cancel := context.WithTimeout(ctx, raiseTimeout)
	defer cancel()
	for len(replicas) > 0 {
		if !sleep(ctx, 2*time.Millisecond) {
			return
		}
		replicas = slices.DeleteFunc(replicas, func(s mvcc.ReplicaState) bool {
			p := s.Descriptor.Partition
			return askLoop(ctx, r, p, func(n *node.Node) bool { return n.RaiseThreshold(p) })
		})
	}
}
