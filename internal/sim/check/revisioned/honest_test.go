package revisioned

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// honest is a correct keyspace. It executes one operation at a time, while the clients' calls
// overlap.
type honest struct {
	rng       *rand.Rand
	m         *model
	h         *History
	now       check.Time
	values    int
	compacted kv.Revision
	leases    map[kv.LeaseID]check.Time // expiry times
	last      kv.LeaseID
}

const leaseTime = 2 * time.Second

// truth generates a valid history of n operations.
func truth(seed uint64, n int) *History {
	s := &honest{rng: rand.New(rand.NewPCG(seed, 1)), m: newModel(), h: &History{Drift: 0.01}, leases: map[kv.LeaseID]check.Time{}}
	for range n {
		s.now += check.Time(time.Duration(1+s.rng.IntN(20)) * time.Millisecond)
		s.expire()
		o := &Op{Client: 1 + s.rng.IntN(5), Asked: s.question()}
		o.Call = s.now - s.rng.Int64N(int64(10*time.Millisecond))
		o.Return = s.now + s.rng.Int64N(int64(10*time.Millisecond))
		o.Answer, o.Refused = s.answer(o.Asked)
		if o.Asked.Transaction != nil && s.rng.IntN(10) == 0 {
			o.Answer, o.Refused, o.Return = nil, 0, check.Never // lose the response
		}
		s.h.Ops = append(s.h.Ops, o)
	}
	s.now += check.Time(time.Second) // a final read observes all keys
	all := &kv.RevisionedRequest{Range: &kv.Range{Keys: everything}}
	o := &Op{Asked: all, Call: s.now, Return: s.now + 1}
	o.Answer, _ = s.answer(all)
	s.h.Ops, s.h.End = append(s.h.Ops, o), s.m.newest
	return s.h
}

func key(i int) kv.Key { return kv.MakeKey(1, []byte{'a' + byte(i)}) }

func (s *honest) some() kv.Key { return key(s.rng.IntN(5)) }

func (s *honest) keys() kv.Keys {
	i := s.rng.IntN(5)
	if s.rng.IntN(2) == 0 {
		return kv.Keys{Key: key(i)}
	}
	return kv.Keys{Key: key(i), End: key(i + 1 + s.rng.IntN(5))}
}

func (s *honest) old() kv.Revision {
	return max(first, s.compacted+kv.Revision(s.rng.IntN(int(s.m.newest-s.compacted)+1)))
}

func (s *honest) question() *kv.RevisionedRequest {
	switch s.rng.IntN(12) {
	case 0, 1:
		return &kv.RevisionedRequest{Range: s.readRange()}
	case 2:
		return &kv.RevisionedRequest{Changes: &kv.Changes{Keys: s.keys(), After: s.old(), Previous: s.rng.IntN(2) == 0}}
	case 3:
		if s.rng.IntN(5) > 0 {
			return &kv.RevisionedRequest{Digest: &kv.RevisionDigest{Revision: s.m.newest}}
		}
		return &kv.RevisionedRequest{Compact: &kv.Compact{Revision: s.old()}}
	case 4, 5:
		return &kv.RevisionedRequest{Lease: s.leaseRequest()}
	}
	return &kv.RevisionedRequest{Transaction: s.transaction(0)}
}

func (s *honest) readRange() *kv.Range {
	q := &kv.Range{Keys: s.keys(), Limit: int64(s.rng.IntN(4)), KeysOnly: s.rng.IntN(4) == 0, CountOnly: s.rng.IntN(6) == 0, Sort: kv.SortTarget(s.rng.IntN(5)), Descending: s.rng.IntN(2) == 0}
	if s.rng.IntN(3) == 0 {
		q.Revision = s.old()
	}
	if s.rng.IntN(4) == 0 {
		q.ModMin, q.CreateMax = s.old(), s.old()
	}
	return q
}

func (s *honest) leaseRequest() *kv.LeaseRequest {
	id := kv.LeaseID(1 + s.rng.IntN(int(s.last)+1))
	switch s.rng.IntN(8) {
	case 0, 1:
		return &kv.LeaseRequest{Grant: &kv.LeaseGrant{TTL: leaseTime}}
	case 2:
		return &kv.LeaseRequest{Revoke: id}
	case 3:
		return &kv.LeaseRequest{List: true}
	case 4:
		return &kv.LeaseRequest{Look: &kv.LeaseLook{ID: id, Keys: true}}
	}
	return &kv.LeaseRequest{Renew: []kv.LeaseID{id}}
}

func (s *honest) transaction(depth int) *kv.Transaction {
	t := &kv.Transaction{}
	for range s.rng.IntN(3) {
		t.Compares = append(t.Compares, kv.Compare{
			Keys: s.keys(), Target: kv.CompareTarget(s.rng.IntN(5)), Result: kv.CompareResult(s.rng.IntN(4)), Number: s.rng.Int64N(int64(s.m.newest) + 2), Value: []byte("v1"),
		})
	}
	t.Then = s.operations(depth)
	t.Else = s.operations(depth)
	return t
}

func (s *honest) operations(depth int) (ops []kv.Operation) {
	s.values++
	put := &kv.RevisionPut{Key: s.some(), Value: fmt.Appendf(nil, "v%d", s.values), Previous: s.rng.IntN(2) == 0, KeepLease: s.rng.IntN(9) == 0}
	if s.rng.IntN(3) == 0 && !put.KeepLease {
		put.Lease = kv.LeaseID(s.rng.IntN(int(s.last) + 1))
	}
	switch s.rng.IntN(6) {
	case 0:
		ops = append(ops, kv.Operation{Delete: &kv.RevisionDelete{Keys: s.keys(), Previous: s.rng.IntN(2) == 0}})
	case 1:
		if depth == 0 {
			ops = append(ops, kv.Operation{Transaction: s.transaction(1)})
		}
	default:
		ops = append(ops, kv.Operation{Put: put})
	}
	return append(ops, kv.Operation{Range: &kv.Range{Keys: s.keys()}})
}

func (s *honest) answer(q *kv.RevisionedRequest) (*kv.RevisedAnswer, kv.Kind) {
	switch a := (&kv.RevisedAnswer{Revision: s.m.newest, Compacted: s.compacted}); {
	case q.Range != nil:
		if q.Range.Revision == 0 {
			a.Result = rangeResult(q.Range, s.m.rows(q.Range.Keys, s.m.newest))
		} else if q.Range.Revision < s.compacted {
			return nil, kv.TooOld
		} else {
			a.Result = rangeResult(q.Range, s.m.rows(q.Range.Keys, q.Range.Revision))
		}
		return a, 0
	case q.Changes != nil:
		if q.Changes.After+1 < s.compacted {
			return nil, kv.TooOld
		}
		a.Changes = s.changes(q.Changes)
		return a, 0
	case q.Compact != nil:
		if q.Compact.Revision <= s.compacted {
			return nil, kv.TooOld
		}
		s.compacted = q.Compact.Revision
		return a, 0
	case q.Digest != nil:
		a.Digest = uint64(s.m.newest) * 7
		return a, 0
	case q.Lease != nil:
		return s.aboutLeases(a, q.Lease)
	}
	return s.done(q.Transaction)
}

func (s *honest) changes(q *kv.Changes) (all []kv.Change) {
	for _, c := range s.h.Log {
		if c.ModRevision > q.After && q.Span().Contains(c.Key) {
			if !q.Previous {
				c.Previous = nil
			}
			all = append(all, c)
		}
	}
	return all
}

func (s *honest) done(t *kv.Transaction) (*kv.RevisedAnswer, kv.Kind) {
	r, d := s.m.do(t, s.m.newest)
	if d.refused != 0 {
		return nil, d.refused
	}
	for _, c := range d.changes {
		if _, lives := s.leases[c.Lease]; c.Lease != 0 && !lives {
			return nil, kv.NoLease
		}
	}
	s.write(d.changes)
	return &kv.RevisedAnswer{Revision: s.m.newest, Succeeded: r.succeeded, Results: r.results()}, 0
}

func (s *honest) write(changes []kv.Change) {
	if len(changes) > 0 {
		s.m.apply(changes)
		s.h.Log = append(s.h.Log, changes...)
	}
}

func (s *honest) aboutLeases(a *kv.RevisedAnswer, q *kv.LeaseRequest) (*kv.RevisedAnswer, kv.Kind) {
	state := func(id kv.LeaseID) {
		x := kv.LeaseState{ID: id}
		if end, lives := s.leases[id]; lives {
			x.TTL, x.Left = leaseTime, time.Duration(end-s.now)
		}
		a.Leases = append(a.Leases, x)
	}
	switch {
	case q.Grant != nil:
		s.last++
		s.leases[s.last] = s.now + check.Time(leaseTime)
		state(s.last)
	case q.Revoke != 0:
		if _, lives := s.leases[q.Revoke]; !lives {
			return nil, kv.NoLease
		}
		s.end(q.Revoke)
		a.Revision = s.m.newest
	case len(q.Renew) > 0:
		for _, id := range q.Renew {
			if _, lives := s.leases[id]; lives {
				s.leases[id] = s.now + check.Time(leaseTime)
			}
			state(id)
		}
	case q.Look != nil:
		state(q.Look.ID)
		for _, k := range s.m.attached(q.Look.ID, s.m.newest) {
			a.Leases[0].Keys = append(a.Leases[0].Keys, kv.Key(k))
		}
	default:
		for id := range s.last {
			if _, lives := s.leases[id+1]; lives {
				state(id + 1)
			}
		}
	}
	return a, 0
}

// end deletes a lease and its keys.
func (s *honest) end(id kv.LeaseID) {
	delete(s.leases, id)
	var changes []kv.Change
	for _, k := range s.m.attached(id, s.m.newest) {
		was, _ := s.m.get(k, s.m.newest)
		changes = append(changes, kv.Change{KeyValue: kv.KeyValue{Key: kv.Key(k), ModRevision: s.m.newest + 1}, Deleted: true, Previous: &was})
	}
	s.write(changes)
}

func (s *honest) expire() {
	for id := range s.last {
		if end, lives := s.leases[id+1]; lives && end <= s.now {
			s.end(id + 1)
		}
	}
}

// results builds the responses to a transaction's operations.
func (r *run) results() []kv.Result {
	all := make([]kv.Result, len(r.steps))
	for i, s := range r.steps {
		switch {
		case s.op.Range != nil:
			all[i] = rangeResult(s.op.Range, s.found)
		case s.inner != nil:
			all[i].Transaction = &kv.TransactionResult{Succeeded: s.inner.succeeded, Results: s.inner.results()}
		case s.op.Delete != nil:
			all[i].Count = int64(len(s.found))
			if s.op.Delete.Previous {
				all[i].Rows = s.found
			}
		case s.op.Put.Previous:
			all[i].Rows = s.found
		}
	}
	return all
}

func rangeResult(q *kv.Range, all []kv.KeyValue) kv.Result {
	r := kv.Result{Count: int64(len(all))}
	if q.CountOnly {
		return r
	}
	r.Rows = filtered(q, all)
	if q.Limit > 0 && int64(len(r.Rows)) > q.Limit {
		r.Rows, r.More = r.Rows[:q.Limit], true
	}
	if q.KeysOnly {
		for i := range r.Rows {
			r.Rows[i].Value = nil
		}
	}
	return r
}
