package etcdapi

import (
	"context"
	"slices"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvd-db/kvd/etcdapi/recipespb"
	"github.com/kvd-db/kvd/kv"
)

// queue is who wants one lock, or one office: etcd's recipe. Each has a key below a name, which goes with their lease. Whose key was made
// first has it, and the others wait for those before them.
type queue struct {
	server *Server
	prefix []byte
}

func (s *Server) queue(name []byte) queue {
	return queue{server: s, prefix: slices.Concat(name, []byte("/"))}
}

// leaseOfCalls is how long the lease lasts that a call gets which names none.
const implicitLeaseTTL = time.Minute

// place is one place in a queue.
type queueEntry struct {
	key       []byte
	value     []byte
	lease     kv.LeaseID
	revision  kv.Revision // at which it was made
	ownsLease bool        // the lease was made for this call: nobody else renews it
	answer    *kv.Response
}

// enter takes a place. Whoever has one under the same lease keeps it, with its value.
func (q queue) enter(ctx context.Context, lease int64, value []byte) (*queueEntry, error) {
	p := &queueEntry{lease: kv.LeaseID(lease), value: value}
	if lease == 0 {
		a, err := q.server.ask(ctx, &kv.Revised{Lease: &kv.LeaseRequest{Grant: &kv.LeaseGrant{TTL: implicitLeaseTTL}}})
		if err != nil {
			return nil, err
		}
		p.lease, p.ownsLease = a.Revised.Leases[0].ID, true
	}
	p.key = strconv.AppendInt(slices.Clone(q.prefix), int64(p.lease), 16)
	key := kv.Keys{Key: q.server.space.full(p.key)}
	a, err := q.server.ask(ctx, &kv.Revised{Transaction: &kv.Transaction{
		Compares: []kv.Compare{{Keys: key, Target: kv.CompareCreateRevision}},
		Then:     []kv.Operation{{Put: &kv.RevisionPut{Key: key.Key, Value: value, Lease: p.lease}}},
		Else:     []kv.Operation{{Range: &kv.Range{Keys: key}}},
	}})
	if err != nil {
		return nil, err
	}
	p.answer, p.revision = a, a.Revised.Revision
	if !a.Revised.Succeeded {
		was := &a.Revised.Results[0].Rows[0]
		p.revision, p.value = was.CreateRevision, was.Value
	}
	return p, nil
}

// all are the keys of the queue.
func (q queue) all() kv.Keys {
	k := q.server.space.full(q.prefix)
	return kv.Keys{Key: k, End: kv.PrefixEnd(k)}
}

// first is who has come first, and is still there; nil: nobody is.
func (q queue) first(ctx context.Context) (*kv.Response, *kv.KeyValue, error) {
	return q.one(ctx, &kv.Range{Keys: q.all(), Sort: kv.SortCreateRevision, Limit: 1})
}

func (q queue) one(ctx context.Context, r *kv.Range) (*kv.Response, *kv.KeyValue, error) {
	r.Bytes = queuePageBytes
	a, err := q.server.readQueue(ctx, &kv.Revised{Range: r})
	if err != nil || len(a.Revised.Result.Rows) == 0 {
		return a, nil, err
	}
	return a, &a.Revised.Result.Rows[0], nil
}

// await waits until nobody is before a place. If the caller gives up, it is given up as well.
func (q queue) await(ctx context.Context, p *queueEntry) error {
	if p.ownsLease {
		waits, stop := context.WithCancel(ctx)
		defer stop()
		q.server.group.Go(func() { q.server.keep(waits, p.lease) })
	}
	err := q.awaitTurn(ctx, p)
	if err != nil {
		cleanup, release := until(asNode(context.WithoutCancel(ctx)), q.server.leader.lost.signal())
		defer release()
		const timeout = 5 * time.Second
		cleanup, cancel := context.WithTimeout(cleanup, timeout)
		defer cancel()
		_, _ = q.server.leave(cleanup, p.key, p.revision) // else it goes with its lease
	}
	return err
}

func (q queue) awaitTurn(ctx context.Context, p *queueEntry) error {
	for {
		a, before, err := q.one(ctx, &kv.Range{Keys: q.all(), Sort: kv.SortCreateRevision, Descending: true, Limit: 1, CreateMax: p.revision - 1})
		if err != nil || before == nil {
			return err
		}
		err = q.server.untilDrain(ctx, func(ctx context.Context) error {
			return q.server.awaitEvent(ctx, &watcher{keys: kv.Keys{Key: before.Key}, next: a.Revised.Revision + 1, noPuts: true})
		})
		if err != nil {
			return err
		}
	}
}

// keep renews a lease until ctx ends.
func (s *Server) keep(ctx context.Context, lease kv.LeaseID) {
	every := time.NewTicker(implicitLeaseTTL / 4)
	defer every.Stop()
	for {
		select {
		case <-every.C:
			_, _ = s.ask(ctx, &kv.Revised{Lease: &kv.LeaseRequest{Renew: []kv.LeaseID{lease}}}) // the next one may do
		case <-ctx.Done():
			return
		}
	}
}

// held reads a place whose turn it is; nil: it has gone with its lease meanwhile.
func (q queue) held(ctx context.Context, p *queueEntry) (*kv.Response, *kv.KeyValue, error) {
	a, mine, err := q.one(ctx, &kv.Range{Keys: kv.Keys{Key: q.server.space.full(p.key)}})
	if mine != nil && mine.CreateRevision != p.revision {
		mine = nil
	}
	return a, mine, err
}

// A leader reserves a page for each read in flight. These bound the part of the link to it that
// calls of Lock and Election take when thousands of them wake at once.
const (
	queueReadsMax  = 256
	queuePageBytes = 64 << 10
)

// askForQueue sends a read. Without a deadline it outlasts an outage for as long as a write does,
// so that Lock and Campaign do not fail between their writes.
func (s *Server) readQueue(ctx context.Context, q *kv.Revised) (*kv.Response, error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, kv.ReceiptWindow)
		defer cancel()
	}
	select {
	case s.hub.queueReads <- struct{}{}:
		defer func() { <-s.hub.queueReads }()
	case <-ctx.Done(): // the store reports that
	}
	return s.ask(ctx, q)
}

// leave gives a place up that was made at a revision.
func (s *Server) leave(ctx context.Context, key []byte, made kv.Revision) (*kv.Response, error) {
	k := kv.Keys{Key: s.space.full(key)}
	return s.ask(ctx, &kv.Revised{Transaction: &kv.Transaction{
		Compares: []kv.Compare{{Keys: k, Target: kv.CompareCreateRevision, Number: int64(made)}},
		Then:     []kv.Operation{{Delete: &kv.RevisionDelete{Keys: k}}},
	}})
}

// recipeHeader is the header of an answer, in the messages of Lock and Election.
func (s *Server) recipeHeader(a *kv.Response) *recipespb.Header {
	var h pb.ResponseHeader
	s.fill(&h, a)
	return &recipespb.Header{ClusterId: h.ClusterId, MemberId: h.MemberId, Revision: h.Revision, RaftTerm: h.RaftTerm}
}

// checkPlace refuses a place's key that is empty, as KV does, or too long.
func checkEntryKey(key []byte) error {
	if len(key) == 0 {
		return rpctypes.ErrGRPCEmptyKey
	}
	return checkKeyLength(len(key))
}

// checkName refuses a name whose places would have keys that are too long.
func checkName(name []byte) error {
	const leaseDigits = 17 // with a sign
	return checkKeyLength(len(name) + len("/") + leaseDigits)
}
