package revision

import (
	"time"

	"github.com/kvd-db/kvd/internal/codec"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/view"
)

// FromReplica is like Local, but also accepts the reads that a node needs while the keyspace has no
// leader: read-only transactions, changes, the keyspace state and the list of leases. The response
// reflects the replica's applied state and names no leader. A request for changes never waits.
func FromReplica(q *kv.RevisionedRequest, d *kv.Descriptor) (*view.Task, *kv.Error) {
	switch {
	case q.Transaction != nil && q.Transaction.WriteBytes() == 0: // read-only, since every write has a key
	case q.Changes != nil:
	case q.State != nil && *q.State == kv.StateQuery{Gaps: q.State.Gaps}:
	case q.Lease != nil && q.Lease.List && !q.Writes():
	default:
		return Local(q, d)
	}
	if err := check(q, d.Span); err != nil {
		return nil, err
	}
	return &view.Task{Serve: true, Look: &replicaLook{q: q, keyspace: d.Keyspace}}, nil
}

// replicaLook serves FromReplica at the newest revision of one engine snapshot.
type replicaLook struct {
	q        *kv.RevisionedRequest
	keyspace kv.KeyspaceID
}

// Length returns the scheduling class for the kind of request.
func (x *replicaLook) Length() view.Length {
	switch {
	case x.q.Transaction != nil:
		return lengthOf(x.q.Transaction)
	case x.q.State != nil:
		return view.Short
	}
	return view.Scan
}

// ExecuteCached returns false, because the applied revision must be read from the engine.
func (x *replicaLook) ExecuteCached(*view.Task, mvcc.Newest) (*view.Result, bool) { return nil, false }

// Execute serves the transaction, state query, lease list or request for changes from one engine
// snapshot.
func (x *replicaLook) Execute(t *view.Task, r *mvcc.Reader) *view.Result {
	a := &kv.RevisedAnswer{}
	var err error
	if a.Revision, err = appliedRevision(r, x.keyspace); err != nil {
		return view.Failed(err)
	}
	shown, err := appliedReadable(r, x.keyspace, a.Revision)
	if err != nil {
		return view.Failed(err)
	}
	a.Compacted = shown.oldest
	if x.q.State == nil {
		if err := checkImported(r, x.keyspace); err != nil {
			return view.Failed(err)
		}
	}
	switch q := x.q; {
	case q.Transaction != nil:
		return (&transactionLook{t: q.Transaction, at: a.Revision, readable: shown}).Execute(t, r)
	case q.State != nil:
		return x.state(t, r, a, shown.gaps)
	case q.Lease != nil:
		err = x.rows(r, rowLease, func(id uint64, v *codec.Reader) {
			ttl := time.Duration(v.Uvarint()) * time.Millisecond // only the leader tracks the remaining time
			a.Leases = append(a.Leases, kv.LeaseState{ID: kv.LeaseID(id), TTL: ttl, Left: ttl})
		})
	case q.Changes.After+1 < a.Compacted:
		err = compacted(q.Changes.After+1, a.Compacted)
	case q.Changes.After < a.Revision:
		if err := checkWatchStart(shown.gaps, q.Changes.After); err != nil {
			return view.Failed(err)
		}
		return (&changesLook{q: q.Changes, upTo: a.Revision, compacted: a.Compacted}).Execute(t, r)
	default:
		a.Revision = q.Changes.After
	}
	if err != nil {
		return view.Failed(err)
	}
	return &view.Result{Response: &kv.Response{Term: t.Term, Revisioned: a}}
}

func (x *replicaLook) state(t *view.Task, r *mvcc.Reader, a *kv.RevisedAnswer, gaps kv.RevisionGaps) *view.Result {
	replica, _, err := r.ReplicaState(t.Partition) // if the replica is missing, stateLook.Execute fails below
	if err != nil {
		return view.Failed(err)
	}
	a.State = &kv.KeyspaceState{Index: replica.Applied}
	if x.q.State.Gaps {
		a.State.Gaps = gaps.Between(a.Compacted, a.Revision)
	}
	err = x.rows(r, rowEndpoint, func(node uint64, v *codec.Reader) {
		a.State.Endpoints = append(a.State.Endpoints, kv.Endpoint{Node: kv.NodeID(node), URL: string(v.Rest())})
	})
	if err != nil {
		return view.Failed(err)
	}
	return (&stateLook{answer: a}).Execute(t, r)
}

// rows calls visit for each of the keyspace's rows of one kind, passing the ID from the row's key.
func (x *replicaLook) rows(r *mvcc.Reader, kind byte, visit func(id uint64, value *codec.Reader)) error {
	prefix := rowKey(x.keyspace, kind)
	return r.Rows(kv.Span{Start: prefix, End: kv.PrefixEnd(prefix)}, func(k kv.Key, v []byte) error {
		id, value := codec.NewReader(k[len(prefix):]), codec.NewReader(v)
		visit(id.Uint64(), &value)
		if id.Failed() || value.Failed() {
			return kv.Errorf(kv.Corruption, "row %x of a revisioned keyspace is damaged; replace this replica",
				[]byte(k))
		}
		return nil
	})
}
