package router

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/kvd-db/kvd/internal/transport/identity"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

// Deletion is the result of one transaction that deletes the first keys of a range.
type Deletion struct {
	Keys      int64
	Timestamp kv.Timestamp
	Next      []byte // the first user key that remains, or nil
}

// deletionTryMin is the timeout of the first attempt to delete a batch, after which another node gets its
// turn. It doubles each time that it elapses, so that a slow cluster makes progress too.
const deletionTryMin = 4 * time.Second

// deletionTimeout limits a batch whose context has no deadline. It leaves time for an attempt that is as long
// as a scan and a commit may be together.
const deletionTimeout = 6 * kv.RequestTimeoutDefault

// NodesDeleteBatches reports whether DeleteBatch is available, and keeps the keys off the network.
func (r *Router) NodesDeleteBatches() bool {
	return r.config.Local == nil && r.config.Embedded == nil && r.ClusterVersion() >= kv.VersionSafeDefaults
}

// DeleteBatch has a node delete the first keys from start to end, of which one may be nil. It retries with one
// idempotency key, so a lost response neither loses the count nor lets a late request delete newer keys.
func (r *Router) DeleteBatch(ctx context.Context, ks kv.Keyspace, start, end []byte) (Deletion, *kv.Error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, deletionTimeout)
		defer cancel()
	}
	q := &apipb.DeleteBatchRequest{
		Keyspace: &ks.Name, KeyspaceId: new(uint32(ks.ID)), Start: start, End: end, IdempotencyKey: new(rand.Text()),
	}
	var last *kv.Error
	maybeDone, timeout := false, deletionTryMin
	for failures := 0; ctx.Err() == nil && r.Replaced() == nil; failures++ {
		a, err := r.deleteBatchAt(ctx, r.deleterOf(ks.FullKey(start), failures), q, timeout)
		if err == nil {
			return Deletion{Keys: a.Deleted, Timestamp: kv.Timestamp(a.Timestamp), Next: a.NextStart}, nil
		}
		switch err.Kind {
		case kv.Unavailable:
		case kv.Timeout:
			timeout *= 2
			maybeDone = true
		case kv.Ambiguous, kv.Canceled, kv.Closed:
			maybeDone = true
		case kv.Conflict, kv.Aborted, kv.TooOld: // no request with this key can commit any more
			q.IdempotencyKey = new(rand.Text())
			maybeDone = false
		default:
			// A refusal says nothing about an earlier attempt, unless the keyspace is gone with all its keys.
			if maybeDone && err.Kind != kv.NotFound {
				return Deletion{}, unknownOutcome(ctx, err)
			}
			return Deletion{}, err
		}
		last = err
		if !r.Wait(ctx, max(r.Jitter(failures), err.RetryAfter)) {
			break
		}
	}
	if maybeDone {
		return Deletion{}, unknownOutcome(ctx, last)
	}
	return Deletion{}, r.contextError(ctx, last)
}

// deleterOf returns the address of the node that leads a key, and after failures that of each node in turn.
func (r *Router) deleterOf(key kv.Key, failures int) string {
	if _, leader := r.Lookup(key); failures == 0 && r.address(leader) != "" {
		return r.address(leader)
	}
	all := r.addresses()
	return all[failures%len(all)] // the map that has named the keyspace also lists its nodes
}

// deleteBatchAt makes one attempt. It fails as Unavailable only if the request had no effect.
func (r *Router) deleteBatchAt(
	ctx context.Context, address string, q *apipb.DeleteBatchRequest, timeout time.Duration,
) (*apipb.DeleteBatchResponse, *kv.Error) {
	l, bad := r.link(linkKey{address: address})
	if bad != nil {
		return nil, bad
	}
	l.calls.Add(1)
	defer l.calls.Add(-1)
	connected := l.connect(ctx)
	if !connected {
		return nil, l.whyNotConnected()
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	a, err := apipb.NewRangesClient(l.conn).DeleteBatch(ctx, q)
	e := wire.FromStatus(err)
	if cluster := identity.OfRefusal(e); cluster != 0 { // behind a proxy, it can change while the connection stays open
		if bad := r.pin.verify(address, cluster); bad != nil {
			return nil, bad
		}
	}
	if e != nil && e.Kind == kv.Unavailable && !wire.Answered(err) {
		e.Kind = kv.Ambiguous
	}
	return a, e
}
