package revision

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// evaluation decides one transaction: on what the engine had, on newer changes that are on their way there, and on what the transaction itself
// has done so far. It has no effect before its end.
type evaluation struct {
	gathered *gather
	next     int      // want of the next comparison or operation
	history  *history // nil: the engine had everything
	readable readable
	leases   *leases // nil: nothing is written, or a response is rebuilt
	scope    *kv.LeaseScope
	revision kv.Revision
	oldest   kv.Revision // the oldest revision that it has read
	changes  []change
	byKey    map[string]int // position in changes, once there are many
	bytes    int            // that the changes have in the log
}

// manyChanges is from when on changes are found by a map.
const manyChanges = 16

// transaction evaluates comparisons on the state before the outermost transaction, and does one branch.
func (e *evaluation) transaction(t *kv.Transaction) (kv.TransactionResult, *kv.Error) {
	c := e.compare(t)
	e.next = 0
	return e.branches(t, c)
}

// choice is which branch a transaction takes, and the same for those within it.
type choice struct {
	succeeded bool
	within    []choice // for each transaction in the branch taken
}

// compare makes all choices, before anything is done.
func (e *evaluation) compare(t *kv.Transaction) choice {
	c := choice{succeeded: true}
	for i := range t.Compares {
		c.succeeded = e.holds(&t.Compares[i]) && c.succeeded
		e.next++
	}
	before, after, branch := 0, wantsOf(t.Else), t.Then
	if !c.succeeded {
		before, after, branch = wantsOf(t.Then), 0, t.Else
	}
	e.next += before
	for i := range branch {
		if w := branch[i].Transaction; w != nil {
			c.within = append(c.within, e.compare(w))
		} else {
			e.next++
		}
	}
	e.next += after
	return c
}

func (e *evaluation) holds(c *kv.Compare) bool {
	rows := e.rows(c.Keys, 0)
	if len(rows) == 0 {
		return c.Target != kv.CompareValue && compares(c, &kv.KeyValue{})
	}
	return !slices.ContainsFunc(rows, func(x kv.KeyValue) bool { return !compares(c, &x) })
}

func compares(c *kv.Compare, x *kv.KeyValue) bool {
	var order int
	switch c.Target {
	case kv.CompareValue:
		order = bytes.Compare(x.Value, c.Value)
	case kv.CompareVersion:
		order = cmp.Compare(x.Version, c.Number)
	case kv.CompareCreateRevision:
		order = cmp.Compare(int64(x.CreateRevision), c.Number)
	case kv.CompareModRevision:
		order = cmp.Compare(int64(x.ModRevision), c.Number)
	case kv.CompareLease:
		order = cmp.Compare(int64(x.Lease), c.Number)
	}
	switch c.Result {
	case kv.CompareGreater:
		return order > 0
	case kv.CompareLess:
		return order < 0
	case kv.CompareNotEqual:
		return order != 0
	}
	return order == 0
}

// branches does what was chosen.
func (e *evaluation) branches(t *kv.Transaction, c choice) (r kv.TransactionResult, err *kv.Error) {
	e.next += len(t.Compares)
	r.Succeeded = c.succeeded
	after, branch := wantsOf(t.Else), t.Then
	if !c.succeeded {
		e.next += wantsOf(t.Then)
		after, branch = 0, t.Else
	}
	if len(branch) > 0 {
		r.Results = make([]kv.Result, len(branch))
	}
	for i := range branch {
		o := &branch[i]
		if o.Transaction != nil {
			within, err := e.branches(o.Transaction, c.within[0])
			if err != nil {
				return r, err
			}
			r.Results[i].Transaction, c.within = &within, c.within[1:]
			continue
		}
		if r.Results[i], err = e.operation(o); err != nil {
			return r, err
		}
		e.next++
	}
	e.next += after
	return r, nil
}

func (e *evaluation) operation(o *kv.Operation) (kv.Result, *kv.Error) {
	switch {
	case o.Range != nil:
		return e.read(o.Range)
	case o.Put != nil:
		return e.put(o.Put)
	case o.Delete != nil:
		return e.delete(o.Delete)
	}
	return kv.Result{}, kv.Errorf(kv.Invalid, "an operation of a transaction without a part")
}

func (e *evaluation) read(q *kv.Range) (kv.Result, *kv.Error) {
	if err := e.readable.check(q.Revision); err != nil {
		return kv.Result{}, err
	}
	if q.Revision != 0 {
		e.oldest = min(e.oldest, q.Revision)
	}
	s := newSelection(q)
	for _, x := range e.rows(q.Keys, q.Revision) {
		s.add(x)
	}
	return s.result(), nil
}

func (e *evaluation) put(q *kv.RevisionPut) (r kv.Result, err *kv.Error) {
	x := kv.KeyValue{Key: q.Key, Value: q.Value, Lease: q.Lease, CreateRevision: e.revision, ModRevision: e.revision, Version: 1}
	before := e.one(q.Key)
	switch denied := e.leases.refusesKey(e.scope, q.Lease, q.Key); {
	case denied != nil:
		return r, denied
	case !q.KeepLease && q.Lease != 0 && e.leases != nil && !e.leases.has(q.Lease):
		return r, noLease(q.Lease)
	case before == nil && (q.KeepValue || q.KeepLease):
		return r, kv.Errorf(kv.NotFound, "the key %q is absent, so it has no value or lease to keep", []byte(q.Key[kv.KeyspacePrefixBytes:]))
	case before != nil:
		x.CreateRevision, x.Version = before.CreateRevision, before.Version+1
	}
	if q.KeepValue {
		x.Value = before.Value
	}
	if q.KeepLease {
		x.Lease = before.Lease
	}
	if q.Previous && before != nil {
		r.Rows = []kv.KeyValue{*before}
	}
	known := before == nil || !e.gathered.lacksValue(e.next, before)
	return r, e.change(change{KeyValue: x, previous: previous{known: known, value: before}})
}

func (e *evaluation) delete(q *kv.RevisionDelete) (r kv.Result, err *kv.Error) {
	values := !e.gathered.wants[e.next].heads
	for _, x := range e.rows(q.Keys, 0) {
		if q.Previous {
			r.Rows = append(r.Rows, x)
		}
		c := change{KeyValue: kv.KeyValue{Key: x.Key, ModRevision: e.revision}, deleted: true}
		c.previous = previous{known: values, value: &x}
		if err := e.change(c); err != nil {
			return r, err
		}
		r.Count++
	}
	return r, nil
}

// change adds a change. A key changes once in a revision.
func (e *evaluation) change(c change) *kv.Error {
	if e.changed(c.Key) != nil {
		return kv.Errorf(kv.Invalid, "the key %q is written twice in one transaction", []byte(c.Key[kv.KeyspacePrefixBytes:]))
	}
	if e.bytes += c.bytesWritten(); e.bytes > entryBytesMax {
		return kv.LimitError("bytes that one transaction writes", entryBytesMax, int64(e.bytes), "write in several transactions")
	}
	e.changes = append(e.changes, c)
	switch {
	case e.byKey != nil:
		e.byKey[string(c.Key)] = len(e.changes) - 1
	case len(e.changes) == manyChanges:
		e.byKey = make(map[string]int, 2*manyChanges)
		for i := range e.changes {
			e.byKey[string(e.changes[i].Key)] = i
		}
	}
	return nil
}

// changed is what the transaction itself has done to a key; nil: nothing.
func (e *evaluation) changed(k kv.Key) *change {
	if e.byKey != nil {
		if i, ok := e.byKey[string(k)]; ok {
			return &e.changes[i]
		}
		return nil
	}
	for i := range e.changes {
		if bytes.Equal(e.changes[i].Key, k) {
			return &e.changes[i]
		}
	}
	return nil
}

// one is what a single key is now; nil: absent.
func (e *evaluation) one(k kv.Key) *kv.KeyValue {
	rows := e.rows(kv.Keys{Key: k}, 0)
	if len(rows) == 0 {
		return nil
	}
	return &rows[0]
}

// rows are the keys that are there for the want at hand, as of a revision, 0: now.
func (e *evaluation) rows(k kv.Keys, at kv.Revision) []kv.KeyValue {
	rows := e.gathered.rows(e.next)
	if len(k.End) != 0 {
		return e.merged(rows, k.Span(), at)
	}
	if at == 0 {
		if c := e.changed(k.Key); c != nil {
			return present(c)
		}
	}
	if e.history != nil {
		if r := e.history.newest(k.Key, at); r != nil {
			return present(&r.change)
		}
	}
	return rows
}

func present(c *change) []kv.KeyValue {
	if c.deleted {
		return nil
	}
	return []kv.KeyValue{c.KeyValue}
}

// merged puts newer changes in the place of what the engine had in a span.
func (e *evaluation) merged(rows []kv.KeyValue, s kv.Span, at kv.Revision) []kv.KeyValue {
	var newer []*change // by key, each key once
	if e.history != nil {
		e.history.in(s, at, func(r *recent) { newer = append(newer, &r.change) })
	}
	if at == 0 {
		for i := range e.changes {
			if c := &e.changes[i]; s.Contains(c.Key) {
				j, found := slices.BinarySearchFunc(newer, c.Key, func(x *change, k kv.Key) int { return bytes.Compare(x.Key, k) })
				if found {
					newer[j] = c
				} else {
					newer = slices.Insert(newer, j, c)
				}
			}
		}
	}
	if len(newer) == 0 {
		return rows
	}
	all := make([]kv.KeyValue, 0, len(rows)+len(newer))
	for _, c := range newer {
		for len(rows) > 0 && bytes.Compare(rows[0].Key, c.Key) < 0 {
			all, rows = append(all, rows[0]), rows[1:]
		}
		if len(rows) > 0 && bytes.Equal(rows[0].Key, c.Key) {
			rows = rows[1:]
		}
		all = append(all, present(c)...)
	}
	return append(all, rows...)
}
