package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"hash/fnv"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// model is a revisioned keyspace in memory: all states that there ever were, one for each revision. Leases end when a test says so.
type model struct {
	mu        sync.Mutex
	term      kv.Term
	states    []map[string]kv.KeyValue // by revision; 0 is not used
	log       [][]kv.Change            // by revision
	compacted kv.Revision
	leases    map[kv.LeaseID]time.Duration
	endpoints []kv.Endpoint
	changed   chan struct{} // closed by the next change
	asked     []*kv.RevisionedRequest
	pageRows  int       // rows of a page at most; 0 = any
	refuse    *kv.Error // all questions
	silent    int       // so many renewals get no answer
	forgotten int       // so many questions that wait for changes find them compacted
	late      int       // so many questions to the replica here come too early
	overtake  int       // so many ranges at a revision find that compacted
}

func newModel() *model {
	return &model{
		term: 3, states: []map[string]kv.KeyValue{nil, {}}, log: make([][]kv.Change, 2), leases: map[kv.LeaseID]time.Duration{},
		changed: make(chan struct{}),
	}
}

func (m *model) newest() kv.Revision { return kv.Revision(len(m.states) - 1) }

// trouble refuses all questions from now on; nil: none.
func (m *model) trouble(err *kv.Error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.refuse = err
}

// lag lets the replica here miss its newest revision so many times.
func (m *model) lag(times int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.late = times
}

// Ask implements Store.
func (m *model) Ask(ctx context.Context, q *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
	if c := q.Changes; c != nil && c.Wait > 0 {
		m.await(ctx, c)
	}
	if m.ignores(q) {
		<-ctx.Done()
		return nil, kv.Errorf(kv.Timeout, "no answer before the deadline")
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if q.State == nil { // the leader monitor asks for it at any time
		m.asked = append(m.asked, q)
	}
	if s := q.Scope; s != nil && !s.Shared && slices.ContainsFunc(leasesOf(q), func(l kv.LeaseID) bool { return l != 0 && !s.Owns(l) }) {
		return nil, kv.Errorf(kv.Denied, "the lease belongs to another user")
	}
	if ctx.Err() != nil {
		return nil, kv.Errorf(kv.Canceled, "nobody waits")
	}
	if m.refuse != nil {
		return nil, m.refuse
	}
	a := &kv.RevisedAnswer{Compacted: m.compacted}
	var err *kv.Error
	switch {
	case q.Local && q.Range != nil && m.late > 0:
		m.late--
		err = kv.Errorf(kv.Future, "it is not here yet")
	case q.Range != nil && q.Range.Revision != 0 && m.overtake > 0:
		m.overtake--
		err = kv.Errorf(kv.TooOld, "it is compacted")
	case q.Range != nil:
		a.Result, err = m.read(m.states[m.newest()], q.Range, m.newest())
	case q.Transaction != nil:
		err = m.transact(q.Transaction, a)
	case q.Compact != nil:
		err = m.compact(q.Compact.Revision)
	case q.Changes != nil && q.Changes.Wait > 0 && m.forgotten > 0:
		m.forgotten--
		err = &kv.Error{Kind: kv.TooOld, Oldest: kv.Timestamp(m.compacted)}
	case q.Changes != nil:
		a.Changes, err = m.changes(q.Changes)
	case q.Lease != nil:
		a.Leases, err = m.lease(q.Lease)
	case q.Digest != nil && m.late > 0:
		m.late--
		err = kv.Errorf(kv.Future, "it is not here yet")
	case q.Digest != nil:
		a.Digest, err = m.digest(cmp.Or(q.Digest.Revision, m.newest()))
	case q.State != nil:
		if e := q.State.Announce; e != nil {
			m.endpoints = append(slices.DeleteFunc(m.endpoints, func(o kv.Endpoint) bool { return o.Node == e.Node }), *e)
		}
		a.State = &kv.KeyspaceState{Leader: 1, Index: 100 + kv.LogIndex(m.newest()), Bytes: 2000, Live: 1000, Keys: int64(len(m.states[m.newest()])), Endpoints: m.endpoints}
	}
	if err != nil {
		return nil, err
	}
	a.Revision = m.newest()
	return &kv.Response{Term: m.term, Revisioned: a}, nil
}

// ignores reports whether there is no answer to a question, as if the leader were paused.
func (m *model) ignores(q *kv.RevisionedRequest) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if q.Lease == nil || len(q.Lease.Renew) == 0 || m.silent == 0 {
		return false
	}
	m.silent--
	return true
}

// at is the state as of a revision; 0 = now.
func (m *model) at(now map[string]kv.KeyValue, r, newest kv.Revision) (map[string]kv.KeyValue, *kv.Error) {
	switch {
	case r == 0 || r == newest:
		return now, nil
	case r > newest && r != kv.RevisionBelowAll:
		return nil, kv.Errorf(kv.Future, "revision %d is to come", r)
	case r < m.compacted || r == kv.RevisionBelowAll:
		return nil, kv.Errorf(kv.TooOld, "revision %d is compacted", r)
	}
	return m.states[r], nil
}

func rowsOf(state map[string]kv.KeyValue, k kv.Keys) (rows []kv.KeyValue) {
	for _, x := range state {
		if k.Span().Contains(x.Key) {
			rows = append(rows, x)
		}
	}
	slices.SortFunc(rows, func(a, b kv.KeyValue) int { return bytes.Compare(a.Key, b.Key) })
	return rows
}

func (m *model) read(now map[string]kv.KeyValue, q *kv.Range, newest kv.Revision) (kv.Result, *kv.Error) {
	state, err := m.at(now, q.Revision, newest)
	if err != nil {
		return kv.Result{}, err
	}
	rows := rowsOf(state, q.Keys)
	r := kv.Result{Count: int64(len(rows))}
	if q.CountOnly {
		return r, nil
	}
	within := func(x, from, to kv.Revision) bool { return x >= from && (to == 0 || x <= to) }
	rows = slices.DeleteFunc(rows, func(x kv.KeyValue) bool {
		return !within(x.ModRevision, q.ModMin, q.ModMax) || !within(x.CreateRevision, q.CreateMin, q.CreateMax)
	})
	sortRows(rows, q.Sort, q.Descending)
	if q.Limit > 0 && int64(len(rows)) > q.Limit {
		rows, r.More = rows[:q.Limit], true
	}
	if q.Uncounted && q.Limit > 0 && int64(len(rows)) == q.Limit {
		r.More = true // what follows may have been deleted: nobody has looked
	}
	if n := m.pageRows; n > 0 && len(rows) > n && q.Sort == kv.SortKey {
		r.Resume, r.More = rows[n].Key, false
		if q.Descending {
			r.Resume = rows[n-1].Key
		}
		rows = rows[:n]
	}
	if q.KeysOnly {
		for i := range rows {
			rows[i].Value = nil
		}
	}
	r.Rows = rows
	return r, nil
}

func sortRows(rows []kv.KeyValue, by kv.SortTarget, descending bool) {
	slices.SortStableFunc(rows, func(a, b kv.KeyValue) int {
		c := 0
		switch by {
		case kv.SortVersion:
			c = cmp.Compare(a.Version, b.Version)
		case kv.SortCreateRevision:
			c = cmp.Compare(a.CreateRevision, b.CreateRevision)
		case kv.SortModRevision:
			c = cmp.Compare(a.ModRevision, b.ModRevision)
		case kv.SortValue:
			c = bytes.Compare(a.Value, b.Value)
		default:
			c = bytes.Compare(a.Key, b.Key)
		}
		if descending {
			return -c
		}
		return c
	})
}

// draft is a transaction under way.
type draft struct {
	*model
	before  map[string]kv.KeyValue
	state   map[string]kv.KeyValue
	changes []kv.Change
}

func (m *model) transact(t *kv.Transaction, a *kv.RevisedAnswer) *kv.Error {
	defer func(rows int) { m.pageRows = rows }(m.pageRows)
	m.pageRows = 0 // the ranges of a transaction have no pages
	before := m.states[m.newest()]
	d := &draft{model: m, before: before, state: maps.Clone(before)}
	var err *kv.Error
	if a.Succeeded, a.Results, err = d.run(t); err == nil {
		m.commit(d)
	}
	return err
}

func (m *model) commit(d *draft) {
	if len(d.changes) == 0 {
		return
	}
	m.states, m.log = append(m.states, d.state), append(m.log, d.changes)
	close(m.changed)
	m.changed = make(chan struct{})
}

func (d *draft) run(t *kv.Transaction) (bool, []kv.Result, *kv.Error) {
	succeeded := !slices.ContainsFunc(t.Compares, func(c kv.Compare) bool { return !d.holds(&c) })
	ops := t.Then
	if !succeeded {
		ops = t.Else
	}
	results := make([]kv.Result, len(ops))
	for i, o := range ops {
		var err *kv.Error
		switch r := &results[i]; {
		case o.Range != nil:
			newest := d.newest()
			if len(d.changes) > 0 {
				newest++
			}
			*r, err = d.read(d.state, o.Range, newest)
		case o.Put != nil:
			*r, err = d.put(o.Put)
		case o.Delete != nil:
			*r = d.remove(o.Delete)
		case o.Transaction != nil:
			x := &kv.TransactionResult{}
			x.Succeeded, x.Results, err = d.run(o.Transaction)
			r.Transaction = x
		}
		if err != nil {
			return false, nil, err
		}
	}
	return succeeded, results, nil
}

func (d *draft) holds(c *kv.Compare) bool {
	rows := rowsOf(d.before, c.Keys)
	if len(rows) == 0 {
		if c.Target == kv.CompareValue {
			return false
		}
		rows = []kv.KeyValue{{}}
	}
	return !slices.ContainsFunc(rows, func(x kv.KeyValue) bool {
		order := 0
		switch c.Target {
		case kv.CompareVersion:
			order = cmp.Compare(x.Version, c.Number)
		case kv.CompareCreateRevision:
			order = cmp.Compare(int64(x.CreateRevision), c.Number)
		case kv.CompareModRevision:
			order = cmp.Compare(int64(x.ModRevision), c.Number)
		case kv.CompareLease:
			order = cmp.Compare(int64(x.Lease), c.Number)
		case kv.CompareValue:
			order = bytes.Compare(x.Value, c.Value)
		}
		switch c.Result {
		case kv.CompareEqual:
			return order != 0
		case kv.CompareNotEqual:
			return order == 0
		case kv.CompareGreater:
			return order <= 0
		}
		return order >= 0
	})
}

func (d *draft) change(x kv.KeyValue, deleted bool) {
	x.ModRevision = d.newest() + 1
	c := kv.Change{KeyValue: x, Deleted: deleted}
	if old, ok := d.state[string(x.Key)]; ok {
		c.Previous = &old
	}
	if delete(d.state, string(x.Key)); !deleted {
		d.state[string(x.Key)] = x
	}
	d.changes = append(d.changes, c)
}

func (d *draft) put(p *kv.RevisionPut) (r kv.Result, err *kv.Error) {
	old, found := d.state[string(p.Key)]
	if _, ok := d.leases[p.Lease]; p.Lease != 0 && !ok {
		return r, kv.Errorf(kv.NoLease, "no lease %d", p.Lease)
	}
	if !found && (p.KeepValue || p.KeepLease) {
		return r, kv.Errorf(kv.NotFound, "there is no key %q", p.Key)
	}
	x := kv.KeyValue{Key: p.Key, Value: p.Value, Lease: p.Lease, CreateRevision: d.newest() + 1, Version: old.Version + 1}
	if found {
		x.CreateRevision = old.CreateRevision
		if p.Previous {
			r.Rows = []kv.KeyValue{old}
		}
	}
	if p.KeepValue {
		x.Value = old.Value
	}
	if p.KeepLease {
		x.Lease = old.Lease
	}
	d.change(x, false)
	return r, nil
}

func (d *draft) remove(q *kv.RevisionDelete) kv.Result {
	rows := rowsOf(d.state, q.Keys)
	for _, x := range rows {
		d.change(kv.KeyValue{Key: x.Key}, true)
	}
	r := kv.Result{Count: int64(len(rows))}
	if q.Previous {
		r.Rows = rows
	}
	return r
}

func (m *model) compact(r kv.Revision) *kv.Error {
	if r <= m.compacted {
		return kv.Errorf(kv.TooOld, "revision %d is compacted", r)
	}
	if r > m.newest() {
		return kv.Errorf(kv.Future, "revision %d is to come", r)
	}
	m.compacted = r
	return nil
}

// await waits for a change, or until a question for changes has waited long enough.
func (m *model) await(ctx context.Context, q *kv.Changes) {
	late := time.After(q.Wait)
	for {
		m.mu.Lock()
		found, _ := m.changes(q)
		changed := m.changed
		stop := len(found) > 0 || m.refuse != nil
		m.mu.Unlock()
		if stop {
			return
		}
		select {
		case <-changed:
		case <-late:
			return
		case <-ctx.Done():
			return
		}
	}
}

func (m *model) changes(q *kv.Changes) (out []kv.Change, err *kv.Error) {
	if q.After+1 < m.compacted && q.Wait == 0 {
		return nil, &kv.Error{Kind: kv.TooOld, Oldest: kv.Timestamp(m.compacted)}
	}
	for r := q.After + 1; r <= m.newest(); r++ {
		for _, c := range m.log[r] {
			if !q.Previous || c.Previous != nil && r-1 < m.compacted {
				c.Previous = nil
			}
			if q.Span().Contains(c.Key) {
				out = append(out, c)
			}
		}
	}
	return out, nil
}

func (m *model) lease(q *kv.LeaseRequest) (out []kv.LeaseState, err *kv.Error) {
	state := func(id kv.LeaseID) kv.LeaseState {
		return kv.LeaseState{ID: id, TTL: m.leases[id], Left: m.leases[id] - m.leases[id]/4}
	}
	switch {
	case q.Grant != nil:
		id := q.Grant.ID
		if id == 0 {
			id = kv.LeaseID(1000 + len(m.leases))
		}
		if m.leases[id] != 0 {
			return nil, kv.Errorf(kv.Exists, "there is a lease %d", id)
		}
		m.leases[id] = q.Grant.TTL
		return []kv.LeaseState{state(id)}, nil
	case q.Revoke != 0:
		if m.leases[q.Revoke] == 0 {
			return nil, kv.Errorf(kv.NoLease, "no lease %d", q.Revoke)
		}
		delete(m.leases, q.Revoke)
		d := &draft{model: m, state: maps.Clone(m.states[m.newest()])}
		for _, x := range m.keysOf(q.Revoke) {
			d.change(kv.KeyValue{Key: x}, true)
		}
		m.commit(d)
	case q.Look != nil:
		s := state(q.Look.ID)
		if q.Look.Keys {
			s.Keys = m.keysOf(q.Look.ID)
		}
		return []kv.LeaseState{s}, nil
	case q.List:
		for _, id := range slices.Sorted(maps.Keys(m.leases)) {
			out = append(out, state(id))
		}
	}
	for _, id := range q.Renew {
		out = append(out, kv.LeaseState{ID: id, TTL: m.leases[id], Left: m.leases[id]})
	}
	return out, nil
}

func (m *model) keysOf(id kv.LeaseID) (keys []kv.Key) {
	for _, x := range rowsOf(m.states[m.newest()], kv.Keys{Key: kv.Key{0}, End: kv.Key{0xff}}) {
		if x.Lease == id {
			keys = append(keys, x.Key)
		}
	}
	return keys
}

func (m *model) digest(r kv.Revision) (uint64, *kv.Error) {
	state, err := m.at(m.states[m.newest()], r, m.newest())
	h := fnv.New64a()
	for _, x := range rowsOf(state, kv.Keys{Key: kv.Key{0}, End: kv.Key{0xff}}) {
		_ = binary.Write(h, binary.BigEndian, []int64{int64(len(x.Key)), int64(x.ModRevision)}) // a hash takes all
		h.Write(append(slices.Clone(x.Key), x.Value...))
	}
	return h.Sum64(), err
}

// leasesOf returns the leases that a request uses, whose owner the leader checks against its scope.
func leasesOf(q *kv.RevisionedRequest) (all []kv.LeaseID) {
	if l := q.Lease; l != nil {
		all = append(slices.Clone(l.Renew), l.Revoke)
		if l.Look != nil {
			all = append(all, l.Look.ID)
		}
	}
	if q.Transaction != nil {
		for _, o := range q.Transaction.Then {
			if o.Put != nil {
				all = append(all, o.Put.Lease)
			}
		}
	}
	return all
}
