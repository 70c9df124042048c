package sim

import (
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/internal/sim/check/revisioned"
	"github.com/kvd-db/kvd/kv"
)

// space returns the revisioned keyspace that the client uses.
func (c *client) space() *revisionedSpace {
	x := c.w.spaces.revisioned[c.id%len(c.w.spaces.revisioned)]
	if x.unborn {
		return c.w.spaces.revisioned[0]
	}
	return x
}

// name returns the ith key of the small set that all workloads share.
func (x *revisionedSpace) name(i int) kv.Key { return x.FullKey([]byte(fmt.Sprintf("k%03d", i))) }

// someKeys picks a key or a range of keys.
func (c *client) someKeys(x *revisionedSpace) kv.Keys {
	i := c.someKey()
	switch c.w.rng.IntN(6) {
	case 0:
		return x.all()
	case 1, 2:
		return kv.Keys{Key: x.name(i), End: x.name(i + 1 + c.someKey())}
	}
	return kv.Keys{Key: x.name(i)}
}

// someRevision picks a revision that no client has asked to compact.
func (c *client) someRevision(x *revisionedSpace) kv.Revision {
	oldest := max(x.compacted, 1)
	if x.heard <= oldest {
		return oldest
	}
	return oldest + kv.Revision(c.w.rng.Uint64N(uint64(x.heard-oldest)+1))
}

func one(op kv.Operation) []kv.Operation { return []kv.Operation{op} }

// objects accesses keys as Kubernetes does: it reads a key, and then writes it on condition that it
// has not changed.
func objects(c *client, then func()) {
	w, x := c.w, c.space()
	k := x.name(c.someKey())
	read := kv.Operation{Range: &kv.Range{Keys: kv.Keys{Key: k}}}
	next := func(*revisioned.Op) { then() }
	c.revise(x, &kv.RevisionedRequest{Range: read.Range}, asking{node: c.somewhere()}, func(o *revisioned.Op) {
		if o.Answer == nil {
			then()
			return
		}
		unchanged := kv.Compare{Keys: kv.Keys{Key: k}, Target: kv.CompareModRevision}
		if rows := o.Answer.Result.Rows; len(rows) > 0 {
			unchanged.Number = int64(rows[0].ModRevision)
		}
		write := kv.Operation{Put: &kv.RevisionPut{Key: k, Value: w.value()}}
		if unchanged.Number != 0 && w.rng.IntN(4) == 0 {
			write = kv.Operation{Delete: &kv.RevisionDelete{Keys: kv.Keys{Key: k}, Previous: w.rng.IntN(2) == 0}}
		}
		t := &kv.Transaction{Compares: []kv.Compare{unchanged}, Then: one(write), Else: one(read)}
		w.after(w.upTo(2*ms),
			func() { c.revise(x, &kv.RevisionedRequest{Transaction: t}, asking{node: c.somewhere()}, next) })
	})
}

// revise runs a random transaction, which may use every feature of a revisioned keyspace.
func revise(c *client, then func()) {
	x := c.space()
	m := &maker{c: c, x: x, old: c.someRevision(x), free: c.w.rng.Perm(c.w.cfg.Load.Keys)}
	c.revise(x, &kv.RevisionedRequest{Transaction: m.transaction(0)}, asking{node: c.somewhere()},
		func(*revisioned.Op) { then() })
}

// maker generates a random transaction.
type maker struct {
	c    *client
	x    *revisionedSpace
	old  kv.Revision // the revision of all its historical reads
	free []int       // keys not written yet; each may be written only once
}

func (m *maker) transaction(depth int) *kv.Transaction {
	t := &kv.Transaction{}
	for range m.c.w.rng.IntN(3) {
		t.Compares = append(t.Compares, m.compare())
	}
	t.Then = m.operations(depth)
	t.Else = m.operations(depth)
	return t
}

func (m *maker) compare() kv.Compare {
	rng := m.c.w.rng
	x := kv.Compare{
		Keys: m.c.someKeys(m.x), Target: kv.CompareTarget(rng.IntN(5)), Result: kv.CompareResult(rng.IntN(4)),
	}
	switch x.Target {
	case kv.CompareVersion:
		x.Number = rng.Int64N(4)
	case kv.CompareValue:
		x.Value = []byte("v5")
	case kv.CompareLease:
		x.Number = int64(m.x.someLease(m.c))
	case kv.CompareCreateRevision, kv.CompareModRevision:
		x.Number = int64(m.old)
		if rng.IntN(2) == 0 {
			x.Number = 0
		}
	}
	return x
}

func (m *maker) operations(depth int) (ops []kv.Operation) {
	rng := m.c.w.rng
	for range 1 + rng.IntN(3) {
		switch rng.IntN(8) {
		case 0, 1:
			r := &kv.Range{Keys: m.c.someKeys(m.x)}
			if rng.IntN(3) == 0 {
				r.Revision = m.old
			}
			ops = append(ops, kv.Operation{Range: r})
		case 2:
			if depth < 2 {
				ops = append(ops, kv.Operation{Transaction: m.transaction(depth + 1)})
			}
		case 3:
			if len(m.free) > 0 {
				ops = append(ops, kv.Operation{Delete: &kv.RevisionDelete{Keys: m.take(), Previous: rng.IntN(2) == 0}})
			}
		default:
			if len(m.free) > 0 {
				k := m.take().Key
				ops = append(ops, kv.Operation{Put: m.put(k)})
				if rng.IntN(60) == 0 { // a duplicate put, which must be rejected
					ops = append(ops, kv.Operation{Put: m.put(k)})
				}
			}
		}
	}
	return ops
}

// take reserves a key that the transaction has not written yet, and sometimes also the next key.
func (m *maker) take() kv.Keys {
	i := m.free[0]
	m.free = m.free[1:]
	k := kv.Keys{Key: m.x.name(i)}
	if j := slices.Index(m.free, i+1); j >= 0 && m.c.w.rng.IntN(2) == 0 {
		m.free = slices.Delete(m.free, j, j+1)
		k.End = m.x.name(i + 2)
	}
	return k
}

func (m *maker) put(k kv.Key) *kv.RevisionPut {
	rng := m.c.w.rng
	p := &kv.RevisionPut{Key: k, Value: m.c.w.value(), Previous: rng.IntN(2) == 0}
	switch rng.IntN(12) {
	case 0:
		p.KeepLease = true
	case 1:
		p.KeepValue = true
		p.Value = nil
	case 2, 3, 4:
		p.Lease = m.x.someLease(m.c)
	}
	return p
}

// lookups sends range requests with random options, including local and historical reads. It also
// queries digests and the keyspace's state.
func lookups(c *client, then func()) {
	w, x := c.w, c.space()
	next := func(*revisioned.Op) { then() }
	k := asking{node: c.somewhere()}
	q := &kv.RevisionedRequest{Local: w.rng.IntN(3) == 0}
	if q.Local {
		k.node = c.anyNode()
	}
	switch w.rng.IntN(12) {
	case 0:
		q.Digest = &kv.RevisionDigest{Revision: x.heard, Stable: x.heard%2 == 0}
		c.revise(x, q, k, next)
		return
	case 1:
		c.revise(x, &kv.RevisionedRequest{State: &kv.StateQuery{}}, k, next)
		return
	}
	r := &kv.Range{
		Keys: c.someKeys(x), KeysOnly: w.rng.IntN(5) == 0,
		CountOnly: w.rng.IntN(8) == 0, Uncounted: w.rng.IntN(4) == 0,
	}
	if w.rng.IntN(2) == 0 {
		r.Limit = 1 + w.rng.Int64N(3)
	}
	if w.rng.IntN(3) == 0 {
		r.Revision = c.someRevision(x)
	}
	switch w.rng.IntN(4) {
	case 0:
		r.Sort = kv.SortTarget(w.rng.IntN(5))
		r.Descending = w.rng.IntN(2) == 0
	case 1:
		r.Bytes = 1 + w.rng.IntN(100)
	case 2:
		r.ModMin = c.someRevision(x)
		r.ModMax = c.someRevision(x)
		r.CreateMax = c.someRevision(x)
	}
	q.Range = r
	c.pages(x, q, k, then)
}

// pages reads a range to its end, all pages at the revision of the first one.
func (c *client) pages(x *revisionedSpace, q *kv.RevisionedRequest, k asking, then func()) {
	c.revise(x, q, k, func(o *revisioned.Op) {
		if o.Answer == nil || o.Answer.Result.Resume == nil {
			then()
			return
		}
		r := *q.Range
		if r.Revision == 0 {
			r.Revision = o.Answer.Revision
		}
		r.Key = o.Answer.Result.Resume
		if len(r.End) == 0 {
			r.End = q.Range.Key.Next()
		}
		c.pages(x, &kv.RevisionedRequest{Range: &r, Local: q.Local}, asking{node: k.node}, then)
	})
}

// compact compacts the keyspace, often exactly at a deletion. A watcher that starts at that
// revision must still see the deletion.
func compact(c *client, then func()) {
	w, x := c.w, c.space()
	w.after(w.upTo(3*s), func() {
		r := max(1, x.compacted+kv.Revision(w.rng.Uint64N(uint64(x.hist.End-min(x.compacted, x.hist.End))+1)))
		for i := len(x.hist.Log) - 1; i >= 0 && w.rng.IntN(6) > 0; i-- {
			if x.hist.Log[i].Deleted {
				r = x.hist.Log[i].ModRevision
				break
			}
		}
		x.compacted = max(x.compacted, r)
		c.revise(x, &kv.RevisionedRequest{Compact: &kv.Compact{Revision: r}}, asking{}, func(*revisioned.Op) { then() })
	})
}
