package revision

import (
	"bytes"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/view"
)

// gather reads ahead from the engine all rows that a transaction may need, for both of its
// branches. It has one lookup per comparison and operation, in request order (see plan), and an
// evaluation consumes the lookups in the same order. Lookups that exceed the gatherBudget are
// skipped, which matters only if the evaluation reaches one of them.
type gather struct {
	lookups   []lookup
	found     [][]kv.KeyValue // the rows of each lookup, in key order
	whole     bool            // also read the values of overwritten keys
	rangeKeys int             // maximum total number of keys read for ranges
	evaluated bool            // Prepare has evaluated the transaction on these rows

	// small has room for a conditional update of one key, which then needs no further allocations.
	small struct {
		lookups [3]lookup
		found   [3][]kv.KeyValue
		row     [1]kv.KeyValue // the row of the first lookup
		result  view.Result
	}
}

// lookup describes the rows that one comparison or operation needs.
type lookup struct {
	kv.Keys
	at      kv.Revision // 0 means the newest revision
	heads   bool        // only the metadata is needed, not the values
	cut     bool        // for a single key, the row was returned without its value
	skipped bool        // the rows were not read, because they exceed the gatherBudget
	same    int         // 1 + the index of an earlier lookup of the same key; 0 if none
}

// newGather plans the lookups of a transaction. If whole is set, the values of overwritten keys are
// read even if the transaction does not need them, so that watchers can receive them.
func newGather(t *kv.Transaction, whole bool, rangeKeys int) *gather {
	g := &gather{whole: whole, rangeKeys: rangeKeys}
	g.init(t)
	return g
}

func (g *gather) init(t *kv.Transaction) {
	g.lookups = g.small.lookups[:0]
	g.plan(t)
}

// plan adds the lookups for the comparisons, the Then branch and the Else branch, in that order.
func (g *gather) plan(t *kv.Transaction) {
	for i := range t.Compares {
		c := &t.Compares[i]
		g.add(lookup{Keys: c.Keys, heads: c.Target != kv.CompareValue})
	}
	for _, branch := range [...][]kv.Operation{t.Then, t.Else} {
		for i := range branch {
			switch o := &branch[i]; {
			case o.Range != nil:
				g.add(lookup{Keys: o.Range.Keys, at: o.Range.Revision, heads: needsNoValues(o.Range)})
			case o.Put != nil:
				g.add(lookup{Keys: kv.Keys{Key: o.Put.Key}, heads: !g.whole && !o.Put.Previous && !o.Put.KeepValue})
			case o.Delete != nil:
				// The old value of a single key is read for watchers. Those of a range are read
				// later, and only if a watcher requests them.
				g.add(lookup{Keys: o.Delete.Keys, heads: !o.Delete.Previous && len(o.Delete.End) != 0})
			case o.Transaction != nil:
				g.plan(o.Transaction)
			}
		}
	}
}

// lengthOf returns the scheduling class of a transaction's engine reads.
func lengthOf(t *kv.Transaction) view.Length { return newGather(t, false, 0).Length() }

// countLookups returns the number of lookups that plan adds for a branch.
func countLookups(branch []kv.Operation) (n int) {
	for i := range branch {
		if t := branch[i].Transaction; t != nil {
			n += len(t.Compares) + countLookups(t.Then) + countLookups(t.Else)
		} else {
			n++
		}
	}
	return n
}

// sameKeyWindow is the number of preceding lookups that are searched for the same key. A
// conditional update names its key two or three times in a row.
const sameKeyWindow = 3

func (g *gather) add(w lookup) {
	if len(w.End) == 0 {
		for i := len(g.lookups) - 1; i >= max(0, len(g.lookups)-sameKeyWindow); i-- {
			if x := &g.lookups[i]; len(x.End) == 0 && x.at == w.at && bytes.Equal(x.Key, w.Key) {
				w.same = i + 1
				if x.same != 0 {
					w.same = x.same
				}
				// The first lookup reads for all of them, so it needs the value if any of them
				// does.
				first := &g.lookups[w.same-1]
				first.heads = first.heads && w.heads
				break
			}
		}
	}
	g.lookups = append(g.lookups, w)
}

// first returns the index of the lookup that holds the rows for lookup i.
func (g *gather) first(i int) int {
	if same := g.lookups[i].same; same != 0 {
		return same - 1
	}
	return i
}

// rows returns the rows that were read for lookup i.
func (g *gather) rows(i int) []kv.KeyValue { return g.found[g.first(i)] }

// lacksValue reports whether x is the row of lookup i and was read without its value.
func (g *gather) lacksValue(i int, x *kv.KeyValue) bool {
	i = g.first(i)
	return g.lookups[i].cut && x == &g.found[i][0]
}

// errNotGathered aborts an evaluation that needs a skipped lookup. It never reaches a client.
var errNotGathered = kv.Errorf(kv.Internal, "a transaction needs rows that were not read; report this as a bug")

func (g *gather) skipped(i int) bool { return g.lookups[g.first(i)].skipped }

// Length returns Long if any lookup is a range, and Short otherwise.
func (g *gather) Length() view.Length {
	for i := range g.lookups {
		if len(g.lookups[i].End) != 0 {
			return view.Long
		}
	}
	return view.Short
}

// Execute reads the rows of all lookups from the engine, and returns g in Result.Found.
func (g *gather) Execute(_ *view.Task, r *mvcc.Reader) *view.Result {
	if err := g.read(r); err != nil {
		return view.Failed(err)
	}
	return g.result()
}

func (g *gather) result() *view.Result {
	g.small.result.Found = g
	return &g.small.result
}

// clearRows makes room for the rows of all lookups.
func (g *gather) clearRows() {
	g.found = append(g.small.found[:0], make([][]kv.KeyValue, len(g.lookups))...)
}

func (g *gather) read(r *mvcc.Reader) error {
	g.clearRows()
	left := gatherBudget{keys: g.rangeKeys, bytes: gatherBytesMax}
	for i := range g.lookups {
		w := &g.lookups[i]
		w.skipped = left.bytes < 0
		if w.skipped || w.same != 0 {
			continue
		}
		if len(w.End) != 0 {
			if err := g.scan(r, i, &left); err != nil {
				return err
			}
			continue
		}
		get := r.Get
		if w.heads {
			get = r.Beginning
		}
		v, ok, err := get(w.Key, readTimestamp(w.at))
		if err == nil && ok {
			err = g.take(i, &v)
		}
		left.bytes -= len(v.Value)
		if err == nil {
			err = r.Keep(gatherBytesMax - left.bytes)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// take stores v as the result of the single-key lookup i.
func (g *gather) take(i int, v *mvcc.Version) error {
	g.lookups[i].cut = v.Cut
	if v.Tombstone {
		return nil
	}
	x, err := decodeKeyValue(g.lookups[i].Key, v.Timestamp, v.Value)
	if v.Cut {
		x.Value = nil
	}
	var room []kv.KeyValue
	if i == 0 {
		room = g.small.row[:0]
	}
	g.found[i] = append(room, x)
	return err
}

// gatherBudget is the number of keys and bytes that a gather may still read.
type gatherBudget struct{ keys, bytes int }

// gatherBytesMax bounds the memory that a transaction holds while it waits in the sequencer's
// queue.
const gatherBytesMax = 16 << 20

func (g *gather) scan(r *mvcc.Reader, i int, left *gatherBudget) error {
	w, before := &g.lookups[i], left.bytes
	args := scanOf(w.Span(), readTimestamp(w.at), w.heads)
	// One more key than the budget allows tells a range that just fits from one that does not.
	args.Keys = max(left.keys, 0) + 1
	err := pages(r, args, func(x kv.KeyValue) error {
		left.keys--
		left.bytes -= len(x.Key) + len(x.Value)
		if left.keys < 0 || left.bytes < 0 {
			return errEnough
		}
		g.found[i] = append(g.found[i], x)
		return r.Keep(gatherBytesMax - left.bytes)
	})
	if err == errEnough { // over budget: skip this lookup, but still count its keys, which bounds later scans
		w.skipped = true
		g.found[i] = nil
		left.bytes = before
		return nil
	}
	return err
}

// pages scans a span page by page, and calls fn for each key in order.
func pages(r *mvcc.Reader, args mvcc.ScanArgs, fn func(kv.KeyValue) error) error {
	for {
		rows, resume, _, err := r.Scan(args)
		if err != nil {
			return err
		}
		for i := range rows {
			x, err := decodeKeyValue(rows[i].Key, rows[i].Version, rows[i].Value)
			if err == nil {
				err = fn(x)
			}
			if err != nil {
				return err
			}
		}
		if resume == nil {
			return nil
		}
		if args.Reverse {
			args.Span.End = resume
		} else {
			args.Span.Start = resume
		}
	}
}

// ExecuteCached reads the rows from the version cache. It returns false if there is a range, too
// many lookups or a cache miss.
func (g *gather) ExecuteCached(_ *view.Task, n mvcc.Newest) (*view.Result, bool) {
	if len(g.lookups) > view.CachedKeysMax || g.Length() != view.Short {
		return nil, false
	}
	g.clearRows()
	for i := range g.lookups {
		w := &g.lookups[i]
		if w.same != 0 {
			continue
		}
		get := n.Get
		if w.heads {
			get = n.Beginning
		}
		v, ok := get(w.Key, readTimestamp(w.at))
		if !ok {
			return nil, false
		}
		if err := g.take(i, &v); err != nil {
			return view.Failed(err), true
		}
	}
	n.CountHits(len(g.lookups))
	return g.result(), true
}
