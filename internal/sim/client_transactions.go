package sim

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// attemptsMax limits the attempts of a transaction that keeps conflicting.
const attemptsMax = 6

// plan describes a transaction. It reads keys and then spans at one timestamp, and calls decide to
// choose the writes.
type plan struct {
	keys   []kv.Key
	spans  []kv.Span
	at     kv.Timestamp // timestamp of a historical read; 0 reads the current state
	decide func(a *attempt)
	told   []check.Seen

	work      ns   // least time between the reads and the commit
	attempts  int  // 0 means attemptsMax
	forUpdate bool // every attempt claims the keys before it reads them
}

// attempt holds the reads and writes of one attempt of a transaction.
type attempt struct {
	number int // starts at 1
	reads  *check.Op
	start  kv.Timestamp // the read timestamp
	spans  []check.Scanned
	marks  []check.Seen // the reads to validate; nil means all
	writes []kv.Write   // empty for a read-only transaction
	micros []check.Micro
	// pending is set if the reads have returned pending versions, and are not confirmed (rule F18).
	pending routing.Leadership
	commit  *check.Op // nil if the attempt was read-only or failed earlier
}

// seen returns the attempt's read of a key.
func (a *attempt) seen(k kv.Key) check.Seen {
	i := slices.IndexFunc(a.reads.Reads, func(r check.Seen) bool { return r.Key == string(k) })
	return a.reads.Reads[i]
}

func (a *attempt) put(k kv.Key, value []byte) {
	a.writes = append(a.writes, kv.Write{Kind: kv.WritePut, Key: k, Value: value})
}

// transact runs a transaction. After a conflict, it retries with a new ID, the same age and fresh
// reads (rules A7, I5). It passes the last attempt to then.
func (c *client) transact(p plan, then func(*attempt)) { c.try(p, change{age: c.age()}, 1, then) }

// age returns the age of a transaction that starts now. It is a timestamp, because leaders compare it
// with the arrival of writes that have no age (rule F7).
func (c *client) age() (a kv.Age) {
	id := c.s.NewID()
	binary.BigEndian.PutUint64(a[:], uint64(cmp.Or(c.s.Observed(), kv.MakeTimestamp(epochMillis+c.w.now/ms, 0))))
	copy(a[8:], id[:])
	return a
}

// try runs attempt n. lost is the commit of the previous attempt; for the first, it has only the age.
func (c *client) try(p plan, lost change, n int, then func(*attempt)) {
	w := c.w
	a := &attempt{number: n, reads: &check.Op{}}
	call := w.now
	c.readAndDecide(p, a, lost, func(ok bool) {
		if !ok {
			then(a)
			return
		}
		if len(a.writes) == 0 {
			w.listed(c, call, a, check.Done)
			then(a)
			return
		}
		t := w.listed(c, call, a, check.Unknown)
		x := change{
			writes: a.writes, reads: a.reads.Reads, spans: a.spans,
			start: a.start, age: lost.age, told: p.told, follows: a.pending,
		}
		if a.marks != nil {
			x.reads = a.marks
		}
		w.after(p.work+w.upTo(w.cfg.Load.Think/4+1), func() {
			c.commit(x, func(o *check.Op) {
				a.commit = o
				t.Result = o.Result
				if t.Result != check.Unknown {
					t.Return = w.now
				}
				if o.Result != check.Refused || n == cmp.Or(p.attempts, attemptsMax) || w.phase.stopped {
					then(a)
					return
				}
				w.hist.counts["transaction again"]++
				w.after(ns(c.s.Jitter(max(n-2, 0))), func() { c.try(p, x, n+1, then) })
			})
		})
	})
}

// listed records an attempt for check.Lists, if it has accessed any lists.
func (w *World) listed(c *client, call ns, a *attempt, r check.Result) *check.Transaction {
	t := &check.Transaction{Result: r, Call: call, Return: check.Never, Micros: a.micros}
	if r == check.Done {
		t.Return = w.now
	}
	if len(a.micros) > 0 {
		t.Name = fmt.Sprintf("T%d/%d", len(w.hist.lists)+1, c.id)
		w.hist.lists = append(w.hist.lists, t)
	}
	return t
}

// snapshot performs the reads of a plan. It also claims the keys, unless claim is zero.
func (c *client) snapshot(p plan, a *attempt, claim kv.Age, then func(ok bool)) {
	if len(p.keys)+len(p.spans) == 0 {
		then(true)
		return
	}
	first := readOpts{at: p.at, past: p.at != 0, told: p.told, claim: claim}
	if len(p.keys) == 0 {
		c.scan(p.spans[0], first, func(o *check.Op) {
			if o.Result != check.Done {
				then(false)
				return
			}
			a.start = o.Timestamp
			a.spans = append(a.spans, o.Scanned...)
			c.scanAll(p.spans[1:], o.Timestamp, a, then)
		})
		return
	}
	first.node = c.somewhere()
	c.readAll(p.keys, first, func(o *check.Op) {
		a.reads = o
		a.start = o.Timestamp
		if o.Result != check.Done {
			then(false)
			return
		}
		if len(p.spans) == 0 || !o.Newest {
			c.scanAll(p.spans, o.Timestamp, a, then)
			return
		}
		c.unchanged(p.keys, o.Timestamp, o.Latest, func(at kv.Timestamp, err *kv.Error) {
			if err != nil {
				then(false)
				return
			}
			a.start = at
			c.scanAll(p.spans, at, a, then)
		})
	})
}

// scanAll scans spans at a timestamp that has already been allocated.
func (c *client) scanAll(spans []kv.Span, at kv.Timestamp, a *attempt, then func(ok bool)) {
	if len(spans) == 0 {
		then(true)
		return
	}
	c.scan(spans[0], readOpts{at: at, past: true}, func(o *check.Op) {
		if o.Result != check.Done {
			then(false)
			return
		}
		a.spans = append(a.spans, o.Scanned...)
		c.scanAll(spans[1:], at, a, then)
	})
}

// readAll reads a consistent snapshot of keys in any partitions. Without a given timestamp, it
// usually reads the newest versions. Otherwise it reads the partitions sequentially, and the first
// leader allocates the timestamp if necessary.
func (c *client) readAll(keys []kv.Key, o readOpts, then func(*check.Op)) {
	op := c.w.begin(c, check.Read)
	op.Past = o.past
	op.Told = o.told
	groups, ok := c.byPartition(keys)
	if ok {
		if c.drawsNothing(o) {
			c.readNewest(op, keys, o, then)
			return
		}
		c.readGroups(op, groups, o, then)
		return
	}
	c.refresh("", 0, func(*kv.Error) {
		groups, ok = c.byPartition(keys)
		if !ok {
			c.w.end(op, false, kv.Errorf(kv.Unavailable, "the map has no partition for key %q", keys[0]))
			then(op)
			return
		}
		c.readGroups(op, groups, o, then)
	})
}

// byPartition groups keys by partition. It returns false if the map does not cover all of them.
func (c *client) byPartition(keys []kv.Key) (groups [][]kv.Key, ok bool) {
	at := map[kv.PartitionID]int{}
	for _, k := range keys {
		p, ok := c.s.Map.Find(k, false)
		if !ok {
			return nil, false
		}
		i, ok := at[p.Descriptor.Partition]
		if !ok {
			i = len(groups)
			at[p.Descriptor.Partition] = i
			groups = append(groups, nil)
		}
		groups[i] = append(groups[i], k)
	}
	return groups, true
}

func (c *client) readGroups(op *check.Op, groups [][]kv.Key, o readOpts, then func(*check.Op)) {
	if len(groups) == 0 {
		c.w.end(op, true, nil)
		then(op)
		return
	}
	keys := groups[0]
	req := kv.Request{Read: &kv.Read{Keys: keys, Timestamp: o.at, Stamped: o.at == 0, Stale: o.stale, Claim: o.claim}}
	c.do(routing.Op{Key: keys[0], Request: req}, &clientCall{node: o.node, done: func(r *kv.Response, err *kv.Error) {
		if err != nil {
			c.w.end(op, false, err)
			then(op)
			return
		}
		c.w.followed(o, r)
		if o.at == 0 {
			o.at = r.Timestamp
		}
		op.Timestamp = o.at
		op.Reads = append(op.Reads, seen(keys, r)...)
		c.readGroups(op, groups[1:], o.next(c, o.at), then)
	}}, c.timeout(o.timeout))
}

// anchorShare is the fraction of transactions that pick a random write as their anchor. The client
// is free to choose the anchor (rule H1).
const anchorShare = 0.3

// anchored sometimes moves a random write to the front, which makes it the anchor.
func (w *World) anchored(writes []kv.Write) []kv.Write {
	if len(writes) < 2 || !w.chance(anchorShare) {
		return writes
	}
	all := slices.Clone(writes) // the workload may still use the original
	i := w.rng.IntN(len(all))
	all[0], all[i] = all[i], all[0]
	return all
}

// parted builds a commit for the partition of the first write. Reads and writes in other partitions
// go into its parts. It reorders x.writes to match the commit, because sums are returned in that
// order.
func (c *client) parted(x *change) *kv.Commit {
	q := &kv.Commit{Start: x.start, Age: x.age}
	anchor, known := c.s.Map.Find(x.writes[0].Key, false)
	part := func(k kv.Key) *kv.Part {
		p, ok := c.s.Map.Find(k, false)
		if !known || !ok || p == anchor || c.w.splits() {
			// In these cases the session divides the commit itself, at every attempt.
			return nil
		}
		id := p.Descriptor.Partition
		i, there := slices.BinarySearchFunc(q.Parts, id, func(p kv.Part, id kv.PartitionID) int {
			return cmp.Compare(p.Partition, id)
		})
		if !there {
			q.Parts = slices.Insert(q.Parts, i, kv.Part{Partition: id, Generation: p.Descriptor.Generation})
		}
		return &q.Parts[i]
	}
	for _, wr := range x.writes {
		if p := part(wr.Key); p != nil {
			p.Writes = append(p.Writes, wr)
		} else {
			q.Writes = append(q.Writes, wr)
		}
	}
	for _, r := range x.reads {
		m := kv.ReadMark{Key: kv.Key(r.Key)}
		if x.checks {
			m.Expect = checkOf(r)
		}
		if p := part(m.Key); p != nil {
			p.Reads = append(p.Reads, m)
		} else {
			q.Reads = append(q.Reads, m)
		}
	}
	for _, s := range x.spans {
		if p := part(s.Span.Start); p != nil {
			p.Spans = append(p.Spans, s.Span)
		} else {
			q.Spans = append(q.Spans, s.Span)
		}
	}
	x.writes = slices.Clone(q.Writes)
	for _, p := range q.Parts {
		x.writes = append(x.writes, p.Writes...)
	}
	return q
}
