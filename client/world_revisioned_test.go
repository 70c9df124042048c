package client_test

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// revisionedPart is the partition of a revisioned keyspace, as far as leases, groups and locks need
// one. The world's mu guards it.
type revisionedPart struct {
	revision  kv.Revision
	compacted kv.Revision
	gaps      kv.RevisionGaps
	rows      map[string]kv.KeyValue
	changes   []kv.Change // all that there ever were
	leases    map[kv.LeaseID]*modelLease
	lastLease kv.LeaseID
	renewals  [][]kv.LeaseID // what each request renewed
	changed   chan struct{}  // closed by the next change
}

type modelLease struct {
	ttl   time.Duration
	until time.Time
	end   *time.Timer
}

func newRevisionedPart() *revisionedPart {
	return &revisionedPart{revision: 1, rows: map[string]kv.KeyValue{}, leases: map[kv.LeaseID]*modelLease{}, changed: make(chan struct{})}
}

// waits answers Changes when there are any, or their time is up.
func (n *node) waits(s *kv.Submission, p *revisionedPart) {
	q := s.Request.Revisioned.Changes
	late := time.NewTimer(q.Wait)
	defer late.Stop()
	for waiting := true; ; {
		n.w.mu.Lock()
		a, err := p.since(q)
		changed := p.changed
		n.w.mu.Unlock()
		if err != nil || len(a.Changes) > 0 || !waiting {
			s.Caller.Answer(&kv.Response{Revisioned: a}, err)
			return
		}
		select {
		case <-changed:
		case <-late.C:
			waiting = false
		case <-n.thaw: // the test is over
			return
		}
	}
}

func (p *revisionedPart) since(q *kv.Changes) (*kv.RevisedAnswer, *kv.Error) {
	if q.After < p.compacted {
		return nil, kv.Errorf(kv.TooOld, "compacted")
	}
	a := &kv.RevisedAnswer{Revision: p.revision}
	for _, c := range p.changes {
		if c.ModRevision > q.After && q.Span().Contains(c.Key) {
			a.Changes = append(a.Changes, c)
		}
	}
	return a, nil
}

func (p *revisionedPart) answer(w *world, q *kv.RevisionedRequest) (*kv.RevisedAnswer, *kv.Error) {
	a := &kv.RevisedAnswer{Revision: p.revision}
	switch {
	case q.Range != nil:
		a.Result = p.find(q.Range)
	case q.Transaction != nil:
		return p.transaction(q.Transaction)
	case q.Lease != nil:
		return a, p.lease(w, q.Lease, a)
	case q.Compact != nil:
		p.compacted = q.Compact.Revision
	case q.State != nil:
		a.Compacted, a.State = p.compacted, &kv.KeyspaceState{Gaps: p.gaps}
	}
	return a, nil
}

func (p *revisionedPart) find(q *kv.Range) (r kv.Result) {
	for _, k := range slices.Sorted(maps.Keys(p.rows)) {
		if row := p.rows[k]; q.Span().Contains(row.Key) && (q.CreateMax == 0 || row.CreateRevision <= q.CreateMax) {
			r.Rows = append(r.Rows, row)
		}
	}
	if q.Sort == kv.SortCreateRevision {
		slices.SortFunc(r.Rows, func(a, b kv.KeyValue) int { return cmp.Compare(a.CreateRevision, b.CreateRevision) })
	}
	if q.Descending {
		slices.Reverse(r.Rows)
	}
	if q.Limit > 0 && len(r.Rows) > int(q.Limit) {
		r.Rows = r.Rows[:q.Limit]
	}
	return r
}

// transaction knows only whether a revision of the first key in a range equals a number.
func (p *revisionedPart) transaction(q *kv.Transaction) (*kv.RevisedAnswer, *kv.Error) {
	a := &kv.RevisedAnswer{Succeeded: true}
	for _, c := range q.Compares {
		var row kv.KeyValue
		if rows := p.find(&kv.Range{Keys: c.Keys}).Rows; len(rows) > 0 {
			row = rows[0]
		}
		if c.Target == kv.CompareModRevision {
			row.CreateRevision = row.ModRevision
		}
		a.Succeeded = a.Succeeded && row.CreateRevision == kv.Revision(c.Number)
	}
	operations := q.Else
	if a.Succeeded {
		operations = q.Then
	}
	before := len(p.changes)
	for _, o := range operations {
		r := kv.Result{}
		switch {
		case o.Range != nil:
			r = p.find(o.Range)
		case o.Delete != nil:
			r.Count = p.remove(func(row kv.KeyValue) bool { return o.Delete.Span().Contains(row.Key) })
		case o.Put.Lease != 0 && p.leases[o.Put.Lease] == nil:
			return nil, kv.Errorf(kv.NoLease, "lease %d", o.Put.Lease)
		default:
			row := kv.KeyValue{Key: bytes.Clone(o.Put.Key), Value: bytes.Clone(o.Put.Value), Lease: o.Put.Lease, ModRevision: p.revision + 1}
			row.CreateRevision = cmp.Or(p.rows[string(row.Key)].CreateRevision, row.ModRevision)
			p.rows[string(row.Key)] = row
			p.changes = append(p.changes, kv.Change{KeyValue: row})
		}
		a.Results = append(a.Results, r)
	}
	p.commit(before)
	a.Revision = p.revision
	return a, nil
}

// remove deletes rows, and returns how many.
func (p *revisionedPart) remove(gone func(kv.KeyValue) bool) (n int64) {
	for k, row := range p.rows {
		if gone(row) {
			delete(p.rows, k)
			p.changes = append(p.changes, kv.Change{KeyValue: kv.KeyValue{Key: row.Key, ModRevision: p.revision + 1}, Deleted: true})
			n++
		}
	}
	return n
}

// commit gives a revision to the changes since there were so many.
func (p *revisionedPart) commit(before int) {
	if len(p.changes) > before {
		p.revision++
		close(p.changed)
		p.changed = make(chan struct{})
	}
}

func (p *revisionedPart) revoke(id kv.LeaseID) {
	p.leases[id].end.Stop()
	delete(p.leases, id)
	before := len(p.changes)
	p.remove(func(row kv.KeyValue) bool { return row.Lease == id })
	p.commit(before)
}

func (p *revisionedPart) lease(w *world, q *kv.LeaseRequest, a *kv.RevisedAnswer) *kv.Error {
	say := func(id kv.LeaseID) {
		s := kv.LeaseState{ID: id}
		if l := p.leases[id]; l != nil {
			s.TTL, s.Left = l.ttl, time.Until(l.until)
		}
		a.Leases = append(a.Leases, s)
	}
	switch {
	case q.Grant != nil:
		p.lastLease++
		id, l := p.lastLease, &modelLease{ttl: q.Grant.TTL, until: time.Now().Add(q.Grant.TTL)}
		l.end = time.AfterFunc(l.ttl, func() {
			w.do(func() {
				if p.leases[id] == l && !time.Now().Before(l.until) {
					p.revoke(id)
				}
			})
		})
		p.leases[id] = l
		say(id)
	case q.Revoke != 0:
		if p.leases[q.Revoke] == nil {
			return kv.Errorf(kv.NoLease, "lease %d", q.Revoke)
		}
		p.revoke(q.Revoke)
	case q.List:
		for _, id := range slices.Sorted(maps.Keys(p.leases)) {
			say(id)
		}
	default:
		p.renewals = append(p.renewals, slices.Clone(q.Renew))
		for _, id := range q.Renew {
			if l := p.leases[id]; l != nil {
				l.until = time.Now().Add(l.ttl)
				l.end.Reset(l.ttl)
			}
			say(id)
		}
	}
	return nil
}
