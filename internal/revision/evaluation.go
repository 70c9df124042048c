package revision

import (
	"bytes"
	"cmp"
	"iter"

	"github.com/google/btree"

	"github.com/kvd-db/kvd/kv"
)

// evaluation computes the result and the changes of one transaction. On the event loop it uses the
// rows that were read ahead (gather), overlaid with the newer changes in the history. Off the event
// loop it reads the engine directly. In both modes it observes the transaction's own earlier
// operations, and it does not modify the leader's state.
type evaluation struct {
	direct   *direct // set if the evaluation reads the engine, nil if it uses gathered
	gathered *gather
	next     int      // index of the lookup for the next comparison or operation
	history  *history // nil if the evaluation reads the engine directly
	readable readable
	leases   *leases // nil if the evaluation reads the engine directly
	scope    *kv.LeaseScope
	revision kv.Revision
	oldest   kv.Revision // the oldest revision read so far
	changes  []change
	results  []kv.Result    // spare capacity for the results of the outermost transaction
	byKey    map[string]int // index into changes by key; nil below manyChanges
	bytes    int            // size of the changes in the log
	returned int            // size of the rows in the response, in bytes
	// sorted orders changes[:indexed] by key. Only operations on ranges create and extend it.
	sorted  *btree.BTreeG[*change]
	indexed int
	merges  int // number of those changes that ranges have visited
}

// manyChanges is the number of changes at which byKey replaces a linear search.
const manyChanges = 16

// transaction evaluates all comparisons against the state before the outermost transaction, and
// then executes the selected branches.
//
// Both passes walk the lookups in the order of gather.plan, which covers both branches. They
// therefore advance e.next past the comparisons and branches that they do not evaluate.
func (e *evaluation) transaction(t *kv.Transaction) (kv.TransactionResult, *kv.Error) {
	c, err := e.compare(t)
	if err == nil && e.direct != nil {
		err = e.tallyRanges(t, c)
	}
	if err != nil {
		return kv.TransactionResult{}, kv.AsError(err)
	}
	e.next = 0
	r, err := e.branches(t, c)
	return r, kv.AsError(err)
}

// choice records which branch a transaction and each of its nested transactions take.
type choice struct {
	succeeded bool
	within    []choice // one per nested transaction in the selected branch
}

// compare selects the branches of t and of its nested transactions, before any operation runs.
func (e *evaluation) compare(t *kv.Transaction) (c choice, err error) {
	c.succeeded = true
	for i := range t.Compares {
		if c.succeeded {
			if c.succeeded, err = e.holds(&t.Compares[i]); err != nil {
				return c, err
			}
		}
		e.next++
	}
	before, after, branch := 0, countLookups(t.Else), t.Then
	if !c.succeeded {
		before = countLookups(t.Then)
		after = 0
		branch = t.Else
	}
	e.next += before
	for i := range branch {
		if w := branch[i].Transaction; w != nil {
			within, err := e.compare(w)
			if err != nil {
				return c, err
			}
			c.within = append(c.within, within)
		} else {
			e.next++
		}
	}
	e.next += after
	return c, nil
}

func (e *evaluation) holds(c *kv.Compare) (bool, error) {
	// As in etcd, a missing key has version, revisions and lease 0, but fails every comparison of
	// its value. A comparison on a range must hold for all its keys.
	holds := c.Target != kv.CompareValue && compares(c, &kv.KeyValue{}) // the result if no key matches
	err := e.each(c.Keys, 0, c.Target != kv.CompareValue, func(x kv.KeyValue) error {
		holds = compares(c, &x)
		if !holds {
			return errEnough
		}
		return nil
	})
	if err == errEnough {
		err = nil
	}
	return holds, err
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

// branches executes the operations of the selected branches.
func (e *evaluation) branches(t *kv.Transaction, c choice) (r kv.TransactionResult, err error) {
	e.next += len(t.Compares)
	r.Succeeded = c.succeeded
	after, branch := countLookups(t.Else), t.Then
	if !c.succeeded {
		e.next += countLookups(t.Then)
		after, branch = 0, t.Else
	}
	if len(branch) > 0 {
		r.Results = append(e.results, make([]kv.Result, len(branch))...)
		e.results = nil
	}
	for i := range branch {
		o := &branch[i]
		if o.Transaction != nil {
			within, err := e.branches(o.Transaction, c.within[0])
			if err != nil {
				return r, err
			}
			r.Results[i].Transaction = &within
			c.within = c.within[1:]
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

func (e *evaluation) operation(o *kv.Operation) (kv.Result, error) {
	switch {
	case o.Range != nil:
		return e.read(o.Range)
	case o.Put != nil:
		return e.put(o.Put)
	case o.Delete != nil:
		return e.delete(o.Delete)
	}
	return kv.Result{}, kv.Errorf(kv.Invalid,
		"a transaction operation is empty; set a range, put, delete or nested transaction")
}

func (e *evaluation) read(q *kv.Range) (kv.Result, error) {
	if err := e.readable.check(q.Revision); err != nil {
		return kv.Result{}, err
	}
	if q.Revision != 0 {
		e.oldest = min(e.oldest, q.Revision)
	}
	if e.direct != nil && counted(q) {
		return e.readCounted(q)
	}
	s := newSelection(q)
	err := e.each(q.Keys, q.Revision, needsNoValues(q), func(x kv.KeyValue) error {
		s.add(x)
		return checkResponse(e.direct.engine(), e.returned+s.bytes)
	})
	r := s.result()
	e.returned += s.bytes
	return r, err
}

// keep adds a row to the response.
func (e *evaluation) keep(r *kv.Result, x kv.KeyValue) error {
	r.Rows = append(r.Rows, x)
	e.returned += rowBytes(&x)
	return checkResponse(e.direct.engine(), e.returned)
}

// validatePut checks that the put's lease exists and may be used for its key.
func (s *leases) validatePut(scope *kv.LeaseScope, q *kv.RevisionPut) *kv.Error {
	err := s.validateAttach(scope, q.Lease, q.Key)
	if err == nil && !q.KeepLease && q.Lease != 0 && !s.has(q.Lease) {
		return noLease(q.Lease)
	}
	return err
}

func (e *evaluation) put(q *kv.RevisionPut) (r kv.Result, err error) {
	if e.direct == nil {
		if err := e.leases.validatePut(e.scope, q); err != nil {
			return r, err
		}
	} else if out := e.direct.out; out != nil && q.Lease != 0 {
		out.leased = append(out.leased, q)
	}
	before, err := e.one(q.Key)
	x := kv.KeyValue{
		Key:            q.Key,
		Value:          q.Value,
		Lease:          q.Lease,
		CreateRevision: e.revision,
		ModRevision:    e.revision,
		Version:        1,
	}
	switch {
	case err != nil:
		return r, err
	case before == nil && (q.KeepValue || q.KeepLease):
		return r, kv.Errorf(kv.NotFound, "key %q does not exist, so the put cannot keep its value or lease",
			[]byte(q.Key[kv.KeyspacePrefixBytes:]))
	case before == nil:
		err = e.checkErased(q.Key)
	default:
		x.CreateRevision = before.CreateRevision
		x.Version = before.Version + 1
	}
	if q.KeepValue {
		x.Value = before.Value
	}
	if q.KeepLease {
		x.Lease = before.Lease
	}
	if q.Previous && before != nil {
		err = e.keep(&r, *before)
	}
	if err != nil {
		return r, err
	}
	// A row that was read without its value cannot serve as the previous value for watchers. The
	// feed then reads that from the engine (rule R18).
	known := before == nil || e.direct != nil || !e.gathered.lacksValue(e.next, before)
	return r, e.change(change{KeyValue: x, previous: previous{known: known, value: before}})
}

func (e *evaluation) delete(q *kv.RevisionDelete) (r kv.Result, err error) {
	values := e.direct == nil && !e.gathered.lookups[e.next].heads
	erases := e.direct != nil && len(q.End) != 0
	remove := func(x kv.KeyValue) error {
		r.Count++
		if q.Previous {
			if err := e.keep(&r, x); err != nil {
				return err
			}
		}
		c := change{KeyValue: kv.KeyValue{Key: x.Key, ModRevision: e.revision}, deleted: true}
		c.previous = previous{known: values, value: &x}
		if erases {
			return e.write(&c)
		}
		return e.change(c)
	}
	// The keys alone suffice if the response needs no previous values, no deleted key can have a
	// lease row to remove, and the transaction has no change of its own to merge into the range.
	if erases && !q.Previous && e.direct.unleased(q.Span()) && len(e.newer(q.Span(), 0)) == 0 {
		err = e.direct.eachKey(q.Span(), remove)
	} else {
		err = e.each(q.Keys, 0, !q.Previous, remove)
	}
	if erases {
		e.erase(q.Span(), r.Count)
	}
	return r, err
}

// write counts a change against the size limit of the log entry. It rejects a second change to the
// same key, because a key can change only once per revision.
func (e *evaluation) write(c *change) error {
	switch {
	case e.changed(c.Key) != nil:
		return writtenTwice(c.Key)
	case e.direct == nil:
		e.bytes += c.bytesWritten()
	case e.direct.out != nil:
		e.bytes = e.direct.out.add(c)
	}
	if e.direct != nil {
		e.direct.tallies[0].add(c.Key, c.growth())
	}
	if e.bytes > entryBytesMax {
		return kv.LimitError("bytes written by one transaction", entryBytesMax, int64(e.bytes),
			"split the writes or deletions into several transactions")
	}
	// The log entry counts double against the memory budget, because it is copied twice as often as
	// a response.
	return e.direct.engine().Keep(e.returned + 2*e.bytes)
}

// growth returns by how much a change alters the number of keys. A put creates a key exactly if its
// version is 1.
func (c *change) growth() int64 {
	switch {
	case c.deleted:
		return -1
	case c.Version == 1:
		return 1
	}
	return 0
}

func writtenTwice(k kv.Key) *kv.Error {
	return kv.Errorf(kv.Invalid, "key %q is written twice in one transaction", []byte(k[kv.KeyspacePrefixBytes:]))
}

// change checks and counts a change with write, and makes it visible to the transaction's later
// operations.
func (e *evaluation) change(c change) error {
	if err := e.write(&c); err != nil {
		return err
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

// changed returns the transaction's own change to a key, or nil if there is none.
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

// one returns the current state of a single key, or nil if it is absent.
func (e *evaluation) one(k kv.Key) (*kv.KeyValue, error) {
	if e.direct != nil {
		return e.oneDirect(k, 0)
	}
	if e.gathered.skipped(e.next) {
		return nil, errNotGathered
	}
	if rows := e.rows(kv.Keys{Key: k}, 0); len(rows) > 0 {
		return &rows[0], nil
	}
	return nil, nil
}

// each calls fn, in key order, for the keys of the current comparison or operation as of a
// revision. Revision 0 means the current state. If heads is set, only metadata is needed and the
// values may be truncated.
func (e *evaluation) each(k kv.Keys, at kv.Revision, heads bool, fn func(kv.KeyValue) error) error {
	switch {
	case e.direct != nil:
		return e.eachDirect(k, at, heads, fn)
	// The transaction's own changes cost the event loop as much as the rows that were read ahead.
	case e.gathered.skipped(e.next), e.merges > e.gathered.rangeKeys:
		return errNotGathered
	}
	return visit(e.rows(k, at), fn)
}

func visit(rows []kv.KeyValue, fn func(kv.KeyValue) error) error {
	for _, x := range rows {
		if err := fn(x); err != nil {
			return err
		}
	}
	return nil
}

// rows returns the rows of the current lookup as of a revision, with newer changes overlaid.
// Revision 0 means the current state.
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
	if r := e.history.newest(k.Key, at); r != nil {
		return present(r.change)
	}
	return rows
}

func present(c *change) []kv.KeyValue {
	if c.deleted {
		return nil
	}
	return []kv.KeyValue{c.KeyValue}
}

// newer returns the changes in a span that the engine may not contain yet. The result is sorted by
// key, and has only the newest change of each key.
func (e *evaluation) newer(s kv.Span, at kv.Revision) (newer []*change) {
	if e.history != nil {
		e.history.in(s, at, func(r *recent) { newer = append(newer, r.change) })
	}
	if at != 0 {
		return newer
	}
	var all []*change
	for c := range e.own(s, false) {
		e.merges++
		for ; len(newer) > 0 && bytes.Compare(newer[0].Key, c.Key) <= 0; newer = newer[1:] {
			if !bytes.Equal(newer[0].Key, c.Key) {
				all = append(all, newer[0])
			}
		}
		all = append(all, c)
	}
	return append(all, newer...)
}

// own iterates over the transaction's changes in a bounded span, by key. It omits the deletions that an
// erased range has covered since.
func (e *evaluation) own(s kv.Span, descending bool) iter.Seq[*change] {
	return func(yield func(*change) bool) {
		if len(e.changes) == 0 {
			return
		}
		if e.sorted == nil {
			e.sorted = btree.NewG(16, func(a, b *change) bool { return bytes.Compare(a.Key, b.Key) < 0 })
		}
		// A change is not modified during the evaluation, so a pointer stays valid if e.changes moves.
		for ; e.indexed < len(e.changes); e.indexed++ {
			e.sorted.ReplaceOrInsert(&e.changes[e.indexed])
		}
		from, to := &change{KeyValue: kv.KeyValue{Key: s.Start}}, &change{KeyValue: kv.KeyValue{Key: s.End}}
		if !descending {
			e.sorted.AscendRange(from, to, yield)
			return
		}
		e.sorted.DescendLessOrEqual(to, func(c *change) bool {
			return bytes.Equal(c.Key, s.End) || s.Contains(c.Key) && yield(c)
		})
	}
}

// merged overlays the newer changes in a span on the rows read from the engine.
func (e *evaluation) merged(rows []kv.KeyValue, s kv.Span, at kv.Revision) []kv.KeyValue {
	newer := e.newer(s, at)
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
