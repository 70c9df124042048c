package api

import (
	"context"
	"slices"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvd-db/kvd/internal/etcd/api/recipespb"
	"github.com/kvd-db/kvd/kv"
)

// queue represents the waiters for a lock or an election, following etcd's recipe. Each waiter has
// a key under a common prefix, attached to its lease. The key with the lowest create revision holds
// the lock, and every other waiter waits until the keys before it are deleted.
type queue struct {
	server *Server
	prefix []byte
}

func (s *Server) queue(name []byte) queue {
	return queue{server: s, prefix: slices.Concat(name, []byte("/"))}
}

// implicitLeaseTTL is the TTL of the lease that is granted for a call that specifies no lease.
const implicitLeaseTTL = time.Minute

// queueEntry is one waiter's key in a queue.
type queueEntry struct {
	key       []byte
	value     []byte
	lease     kv.LeaseID
	revision  kv.Revision // the key's create revision
	ownsLease bool        // the lease was granted for this call, so the server renews it
	answer    *kv.Response
}

// enter adds a key to the queue. If the lease already has a key there, that key keeps its position
// and its value.
func (q queue) enter(ctx context.Context, lease int64, value []byte) (*queueEntry, error) {
	p := &queueEntry{lease: kv.LeaseID(lease), value: value}
	if lease == 0 {
		a, err := q.server.ask(ctx,
			&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Grant: &kv.LeaseGrant{TTL: implicitLeaseTTL}}})
		if err != nil {
			return nil, err
		}
		p.lease = a.Revisioned.Leases[0].ID
		p.ownsLease = true
	}
	p.key = strconv.AppendInt(slices.Clone(q.prefix), int64(p.lease), 16)
	key := kv.Keys{Key: q.server.space.full(p.key)}
	a, err := q.server.ask(ctx, &kv.RevisionedRequest{Transaction: &kv.Transaction{
		Compares: []kv.Compare{{Keys: key, Target: kv.CompareCreateRevision}},
		Then:     []kv.Operation{{Put: &kv.RevisionPut{Key: key.Key, Value: value, Lease: p.lease}}},
		Else:     []kv.Operation{{Range: &kv.Range{Keys: key}}},
	}})
	if err != nil {
		return nil, err
	}
	p.answer = a
	p.revision = a.Revisioned.Revision
	if !a.Revisioned.Succeeded {
		was := &a.Revisioned.Results[0].Rows[0]
		p.revision = was.CreateRevision
		p.value = was.Value
	}
	return p, nil
}

// all returns the key range of the queue.
func (q queue) all() kv.Keys {
	k := q.server.space.full(q.prefix)
	return kv.Keys{Key: k, End: kv.PrefixEnd(k)}
}

// first returns the oldest key in the queue, or nil if the queue is empty.
func (q queue) first(ctx context.Context) (*kv.Response, *kv.KeyValue, error) {
	return q.one(ctx, &kv.Range{Keys: q.all(), Sort: kv.SortCreateRevision, Limit: 1})
}

func (q queue) one(ctx context.Context, r *kv.Range) (*kv.Response, *kv.KeyValue, error) {
	r.Bytes = queuePageBytes
	a, err := q.server.readQueue(ctx, &kv.RevisionedRequest{Range: r})
	if err != nil || len(a.Revisioned.Result.Rows) == 0 {
		return a, nil, err
	}
	return a, &a.Revisioned.Result.Rows[0], nil
}

// await blocks until p is first in the queue. If the wait fails or is canceled, it removes p.
func (q queue) await(ctx context.Context, p *queueEntry) error {
	if p.ownsLease {
		waits, stop := context.WithCancel(ctx)
		defer stop()
		q.server.group.Go(func() { q.server.keep(waits, p.lease) })
	}
	err := q.awaitTurn(ctx, p)
	if err != nil {
		// The key must go even if the call was canceled or its user has lost access. It would
		// otherwise hold the lock for nobody until its lease ends.
		cleanup, release := until(asNode(context.WithoutCancel(ctx)), q.server.leader.lost.signal())
		defer release()
		const timeout = 5 * time.Second
		cleanup, cancel := context.WithTimeout(cleanup, timeout)
		defer cancel()
		_, _ = q.server.leave(cleanup, p.key, p.revision) // on failure, the key expires with its lease
	}
	return err
}

// awaitTurn returns once no older key is left. Each waiter watches only the key just before its
// own, so a release wakes one call. It then looks again, because that key may have belonged to a
// waiter that gave up, while an older one still holds the lock.
func (q queue) awaitTurn(ctx context.Context, p *queueEntry) error {
	for {
		a, before, err := q.one(ctx, &kv.Range{
			Keys:       q.all(),
			Sort:       kv.SortCreateRevision,
			Descending: true,
			Limit:      1,
			CreateMax:  p.revision - 1,
		})
		if err != nil || before == nil {
			return err
		}
		err = q.server.untilDrain(ctx, func(ctx context.Context) error {
			return q.server.awaitEvent(ctx, &watcher{
				keys:   kv.Keys{Key: before.Key},
				next:   a.Revisioned.Revision + 1,
				noPuts: true,
			})
		})
		if err != nil {
			return err
		}
	}
}

// keep renews a lease periodically until ctx is done.
func (s *Server) keep(ctx context.Context, lease kv.LeaseID) {
	every := time.NewTicker(implicitLeaseTTL / 4)
	defer every.Stop()
	for {
		select {
		case <-every.C:
			// A failure is retried at the next tick.
			_, _ = s.ask(ctx, &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Renew: []kv.LeaseID{lease}}})
		case <-ctx.Done():
			return
		}
	}
}

// held reads the key of an entry that has reached the front of the queue. It returns nil if the key
// was deleted in the meantime, for example because its lease expired.
func (q queue) held(ctx context.Context, p *queueEntry) (*kv.Response, *kv.KeyValue, error) {
	a, mine, err := q.one(ctx, &kv.Range{Keys: kv.Keys{Key: q.server.space.full(p.key)}})
	if mine != nil && mine.CreateRevision != p.revision {
		mine = nil
	}
	return a, mine, err
}

// The leader reserves a page of memory for each read in flight. These limits keep Lock and Election
// calls from monopolizing the connection to the leader when thousands of them wake at the same
// time.
const (
	queueReadsMax  = 256
	queuePageBytes = 64 << 10
)

// readQueue sends a read for a queue. If ctx has no deadline, the read waits through an outage as
// long as a write would, so that Lock and Campaign do not fail between their writes.
func (s *Server) readQueue(ctx context.Context, q *kv.RevisionedRequest) (*kv.Response, error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, kv.ReceiptWindow)
		defer cancel()
	}
	select {
	case s.hub.queueReads <- struct{}{}:
		defer func() { <-s.hub.queueReads }()
	case <-ctx.Done(): // the store call below reports the cancellation
	}
	return s.ask(ctx, q)
}

// leave deletes a queue key, provided that it has the given create revision.
func (s *Server) leave(ctx context.Context, key []byte, made kv.Revision) (*kv.Response, error) {
	k := kv.Keys{Key: s.space.full(key)}
	return s.ask(ctx, &kv.RevisionedRequest{Transaction: &kv.Transaction{
		Compares: []kv.Compare{{Keys: k, Target: kv.CompareCreateRevision, Number: int64(made)}},
		Then:     []kv.Operation{{Delete: &kv.RevisionDelete{Keys: k}}},
	}})
}

// recipeHeader returns the response header in the message type of the Lock and Election services.
func (s *Server) recipeHeader(a *kv.Response) *recipespb.Header {
	var h pb.ResponseHeader
	s.fill(&h, a)
	return &recipespb.Header{ClusterId: h.ClusterId, MemberId: h.MemberId, Revision: h.Revision, RaftTerm: h.RaftTerm}
}

// checkEntryKey rejects a queue key that is empty, as the KV service does, or too long.
func checkEntryKey(key []byte) error {
	if len(key) == 0 {
		return rpctypes.ErrGRPCEmptyKey
	}
	return checkKeyLength(len(key))
}

// checkName rejects a lock or election name whose queue keys would be too long.
func checkName(name []byte) error {
	const leaseDigits = 17 // 16 hex digits and a sign
	return checkKeyLength(len(name) + len("/") + leaseDigits)
}
