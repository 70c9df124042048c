package sim

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"

	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// workload runs one operation of a client, and calls then when the operation has finished.
type workload func(c *client, then func())

// Load describes the clients and their workloads.
type Load struct {
	Clients     int
	Mix         []Share
	Think       ns  // mean pause between a client's operations
	Keys        int // keys of each kind per partition
	CopyTimeout ns  // longest timeout for one attempt of a request
	TimeoutMin  ns  // shortest timeout for a whole operation
	TimeoutMax  ns
	Anywhere    float64 // fraction of operations that try a random node first
	ValueBytes  int     // values are padded to a random size up to this
	Cross       float64 // fraction of transactions that span partitions
	Claims      bool    // every attempt of a transaction claims its keys

	copyTimeoutMin ns // if set, the shortest timeout for one attempt
}

// Share is a workload with its weight.
type Share struct {
	Name   string
	Weight int
}

var workloads = map[string]workload{
	"register": register,
	"reader":   hotReader,
	"writer":   hotWriter,
	"counter":  counter,
	"txn":      transaction,
	"bank":     bank,
	"scan":     scan,
	"set":      set,
	"outcome":  outcomeAsker,
	"sideband": sideband,
	"hash":     hashRegister,
	"late":     late,
	"old":      old,
	"ahead":    ahead,
	"stale":    stale,
	"follow":   follow,
	"rescan":   staleScan,
	"hold":     hold,

	"churn":          churn,
	"listings":       listings,
	"compact-newest": compactNewest,

	"append":    appendLists,
	"transfer":  transfers,
	"skew":      skew,
	"predicate": predicate,
	"fork":      fork,
	"cycle":     cycle,
	"handover":  handover,
	"twins":     twins,
	"rival":     rival,
	"oneway":    oneway,

	"stock":     addToStocks,
	"restock":   restock,
	"stocktake": stocktake,
	"hot":       addToHotKeys,
	"wide":      overwriteHotKeys,
	"claimer":   claimHotKeys,
	"tied":      commitTied,
	"insert":    insertBesideHotKeys,
	"slow-scan": slowScan(slowWork),
	"long-scan": slowScan(longWork),

	"burst":     burst,
	"bystander": bystander,
	"locker":    locker,

	"guard":   guard,
	"publish": publish,
	"tail":    followLog,
	"summary": summarizeLog,

	"consult": consult,
	"derive":  derive,

	"objects": objects,
	"revise":  revise,
	"lookups": lookups,
	"watch":   watch,
	"feed":    feed,
	"lessee":  lessee,
	"revoker": revoker,
	"compact": compact,

	"expiring":   expiring,
	"lingering":  lingering,
	"timed":      timed,
	"indexed":    indexed,
	"overdue":    overdue,
	"converting": converting,
}

// bankTotal is the sum of a bank's accounts, and bankOpening is the initial balance of each.
const bankTotal, bankOpening = 1000, 100

// key returns the full key of a kind and number in a partition of the range keyspace.
func (w *World) key(partition int, kind string, n int) kv.Key {
	return w.spaces.ranges.FullKey([]byte(fmt.Sprintf("p%d/%s%03d", partition, kind, n)))
}

// span returns the span of all keys of a kind in a partition.
func (w *World) span(partition int, kind string) kv.Span {
	start := w.spaces.ranges.FullKey([]byte(fmt.Sprintf("p%d/%s", partition, kind)))
	return kv.Span{Start: start, End: kv.PrefixEnd(start)}
}

func (c *client) somePartition() int { return c.w.rng.IntN(c.w.cfg.Partitions) }
func (c *client) someKey() int       { return c.w.rng.IntN(c.w.cfg.Load.Keys) }
func (c *client) somewhere() kv.NodeID {
	if c.w.chance(c.w.cfg.Load.Anywhere) {
		return kv.NodeID(c.w.rng.IntN(len(c.w.machines)) + 1)
	}
	return 0
}

// value returns a unique value, so that a read identifies the write that it saw.
func (w *World) value() []byte {
	w.hist.values++
	v := strconv.AppendUint([]byte("v"), w.hist.values, 10)
	if n := w.cfg.Load.ValueBytes; n > len(v) {
		v = append(append(v, ' '), bytes.Repeat([]byte{'.'}, w.rng.IntN(n-len(v)+1))...)
	}
	return v
}

// register runs gets, puts, deletes and compare-and-swaps on single keys.
func register(c *client, then func()) {
	w := c.w
	k := w.key(c.somePartition(), "reg", c.someKey())
	next := func(*check.Op) { then() }
	switch w.rng.IntN(10) {
	case 0, 1, 2, 3:
		c.read([]kv.Key{k}, readOpts{node: c.somewhere()}, next)
	case 4, 5, 6:
		c.commit(change{writes: []kv.Write{{Kind: kv.WritePut, Key: k, Value: w.value()}}, node: c.somewhere()}, next)
	case 7:
		c.commit(change{writes: []kv.Write{{Kind: kv.WriteDelete, Key: k}}}, next)
	default:
		c.read([]kv.Key{k}, readOpts{}, func(o *check.Op) {
			if o.Result != check.Done {
				then()
				return
			}
			c.commit(change{
				writes: []kv.Write{{Kind: kv.WritePut, Key: k, Value: w.value(), Expect: expectation(c, o.Reads[0])}},
			}, next)
		})
	}
}

// expectation returns a condition that a key is unchanged since the read s, by version, value or
// absence.
func expectation(c *client, s check.Seen) kv.Expect {
	switch {
	case !s.Found:
		return kv.Expect{Kind: kv.ExpectAbsent}
	case c.w.rng.IntN(2) == 0:
		return kv.Expect{Kind: kv.ExpectVersion, Version: s.Version}
	}
	return kv.Expect{Kind: kv.ExpectValue, Value: []byte(s.Value)}
}

// hashRegister gets and puts single keys in the hash keyspace.
func hashRegister(c *client, then func()) {
	w := c.w
	k := w.spaces.hash.FullKey([]byte(fmt.Sprintf("h%03d", c.someKey())))
	if w.rng.IntN(2) == 0 {
		c.read([]kv.Key{k}, readOpts{node: c.somewhere()}, func(*check.Op) { then() })
		return
	}
	c.commit(change{writes: []kv.Write{{Kind: kv.WritePut, Key: k, Value: w.value()}}}, func(*check.Op) { then() })
}

// hotReader reads a hot key at a random node with a long timeout, so that any node that believes it
// has a lease responds. Reading only at the current leader would never expose a stale leader.
func hotReader(c *client, then func()) {
	k := c.w.key(c.somePartition(), "hot", c.someKey())
	c.ask(kv.NodeID(c.w.rng.IntN(len(c.w.machines))+1), k, 4*s, func(*check.Op) { then() })
}

// hotWriter puts a hot key with a short timeout. Otherwise all writers would wait at an isolated
// leader, and its successor would write nothing that a stale read could miss.
func hotWriter(c *client, then func()) {
	w := c.w
	if w.now < w.traps.hold {
		c.w.after(5*ms, then)
		return
	}
	k := w.key(c.somePartition(), "hot", c.someKey())
	to := kv.NodeID(w.rng.IntN(len(w.machines)) + 1)
	if w.now < w.traps.avoidUntil && to == w.traps.avoid {
		to = to%kv.NodeID(len(w.machines)) + 1
	}
	c.commit(change{
		writes: []kv.Write{{Kind: kv.WritePut, Key: k, Value: w.value()}}, node: to,
		timeout: 150 * ms, once: 140 * ms, forget: true,
	}, func(*check.Op) { then() })
}

// counter adds to counters and reads them.
func counter(c *client, then func()) {
	w := c.w
	k := w.key(c.somePartition(), "sum", c.someKey())
	if w.rng.IntN(3) == 0 {
		c.read([]kv.Key{k}, readOpts{}, func(*check.Op) { then() })
		return
	}
	c.commit(change{writes: []kv.Write{{Kind: kv.WriteAdd, Key: k, Delta: 1 + w.rng.Int64N(3)}}, node: c.somewhere()},
		func(*check.Op) { then() })
}

// transaction reads several keys of a partition at one timestamp, and writes some of them if none
// has changed.
func transaction(c *client, then func()) {
	w := c.w
	p := c.somePartition()
	var keys []kv.Key
	for range 2 + w.rng.IntN(3) {
		k := w.key(p, "txn", c.someKey())
		if !slices.ContainsFunc(keys, func(o kv.Key) bool { return string(o) == string(k) }) {
			keys = append(keys, k)
		}
	}
	if w.rng.IntN(4) == 0 { // a blind write
		c.commit(change{writes: w.puts(keys)}, func(*check.Op) { then() })
		return
	}
	if len(keys) == 1 {
		keys = append(keys, w.key(p, "txm", c.someKey()))
	}
	c.readAll(keys, readOpts{node: c.somewhere()}, func(o *check.Op) {
		if o.Result != check.Done || w.rng.IntN(5) == 0 {
			then()
			return
		}
		w.after(w.upTo(w.cfg.Load.Think), func() {
			c.commit(change{writes: w.puts(keys[w.rng.IntN(len(keys)):]), reads: o.Reads, start: o.Timestamp},
				func(*check.Op) { then() })
		})
	})
}

func (w *World) puts(keys []kv.Key) []kv.Write {
	ws := make([]kv.Write, len(keys))
	for i, k := range keys {
		ws[i] = kv.Write{Kind: kv.WritePut, Key: k, Value: w.value()}
		if w.rng.IntN(12) == 0 {
			ws[i] = kv.Write{Kind: kv.WriteDelete, Key: k}
		}
	}
	return ws
}

// bank scans all accounts of a partition, and usually moves money between two of them.
func bank(c *client, then func()) {
	w := c.w
	span := w.span(c.somePartition(), "acc")
	c.scan(span, readOpts{alone: true}, func(o *check.Op) {
		if o.Result != check.Done || w.rng.IntN(3) == 0 {
			then()
			return
		}
		rows := o.Scanned[0].Rows
		x := change{start: o.Timestamp}
		if len(rows) == 0 { // create all accounts at once, if the span is still empty
			for i := range bankTotal / bankOpening {
				x.writes = append(x.writes, kv.Write{
					Kind:  kv.WritePut,
					Key:   append(slices.Clone(span.Start), []byte(fmt.Sprintf("%03d", i))...),
					Value: []byte(strconv.Itoa(bankOpening)),
				})
			}
			x.spans = o.Scanned
		} else {
			a, b := rows[w.rng.IntN(len(rows))], rows[w.rng.IntN(len(rows))]
			if a.Key == b.Key {
				then()
				return
			}
			x.reads = []check.Seen{a, b}
			x.writes = moved(a, b, 1+w.rng.IntN(9))
		}
		c.commit(x, func(*check.Op) { then() })
	})
}

// moved returns the writes that move n from account a to account b.
func moved(a, b check.Seen, n int) []kv.Write {
	had, has := atoi(a.Value), atoi(b.Value)
	return []kv.Write{
		{Kind: kv.WritePut, Key: kv.Key(a.Key), Value: []byte(strconv.Itoa(had - n))},
		{Kind: kv.WritePut, Key: kv.Key(b.Key), Value: []byte(strconv.Itoa(has + n))},
	}
}

func atoi(v string) int {
	n, _ := strconv.Atoi(v) // the checkers detect malformed values
	return n
}

// scan scans the keys of other workloads, sometimes across partitions.
func scan(c *client, then func()) {
	w := c.w
	kinds := []string{"reg", "txn", "sum", "set"}
	span := w.span(c.somePartition(), kinds[w.rng.IntN(len(kinds))])
	if w.rng.IntN(4) == 0 {
		span = kv.Span{Start: w.key(0, "reg", 0), End: w.key(w.cfg.Partitions-1, "txn", 999)}
	}
	c.scan(span, readOpts{alone: true}, func(*check.Op) { then() })
}

// set inserts keys that must not be there yet, and scans them.
func set(c *client, then func()) {
	w := c.w
	p := c.somePartition()
	if w.rng.IntN(6) == 0 {
		c.scan(w.span(p, "set"), readOpts{alone: true}, func(*check.Op) { then() })
		return
	}
	w.hist.values++
	k := w.key(p, "set", int(w.hist.values))
	c.commit(
		change{
			writes: []kv.Write{{Kind: kv.WritePut, Key: k, Value: w.value(), Expect: kv.Expect{Kind: kv.ExpectAbsent}}},
		}, func(*check.Op) { then() })
}

// outcomeAsker times out quickly on a commit and immediately queries its outcome, while the commit
// may still be in flight.
func outcomeAsker(c *client, then func()) {
	w := c.w
	k := w.key(c.somePartition(), "out", c.someKey())
	d := w.between(w.cfg.Network.DelayMin, 20*ms)
	x := change{
		writes: []kv.Write{{Kind: kv.WritePut, Key: k, Value: w.value()}}, node: c.somewhere(), timeout: d, once: d,
	}
	if w.rng.IntN(3) == 0 {
		x.writes[0] = kv.Write{Kind: kv.WriteAdd, Key: w.key(0, "oad", c.someKey()), Delta: 1}
	}
	c.commit(x, func(*check.Op) { then() })
}

// late times out on a commit. Much later, it queries the outcome or resends the commit.
func late(c *client, then func()) {
	w := c.w
	k := w.key(c.somePartition(), "late", c.someKey())
	d := w.between(w.cfg.Network.DelayMin, 3*ms)
	x := change{
		writes: []kv.Write{{Kind: kv.WritePut, Key: k, Value: w.value()}}, timeout: d, once: d,
		delay: min(w.upTo(70*s), max(0, w.phase.endOf+s-w.now)), resend: w.rng.IntN(2) == 0,
	}
	c.commit(x, func(*check.Op) { then() })
}

// old puts a key, reads it together with a second key, and deletes it. Much later, when the
// versions may have been garbage collected, it reuses the read's timestamp in comeBack.
func old(c *client, then func()) {
	w := c.w
	w.hist.values++
	k, other := w.key(0, "old", int(w.hist.values)), w.key(0, "ole", c.someKey())
	put := []kv.Write{{Kind: kv.WritePut, Key: k, Value: w.value()}}
	c.commit(change{writes: put}, func(*check.Op) {
		c.read([]kv.Key{k, other}, readOpts{}, func(o *check.Op) {
			if o.Result == check.Done {
				w.after(min(w.between(40*s, 110*s), max(0, w.phase.endOf+s-w.now)), func() { c.comeBack(o, other) })
			}
			c.commit(change{writes: []kv.Write{{Kind: kv.WriteDelete, Key: k}}}, func(*check.Op) { then() })
		})
	})
}

// comeBack repeats an old read at its timestamp, or commits a transaction that depends on it.
func (c *client) comeBack(o *check.Op, write kv.Key) {
	if c.w.rng.IntN(2) == 0 {
		var keys []kv.Key
		for _, r := range o.Reads {
			keys = append(keys, kv.Key(r.Key))
		}
		c.read(keys, readOpts{at: o.Timestamp, past: true}, func(*check.Op) {})
		return
	}
	c.commit(change{writes: c.w.puts([]kv.Key{write}), reads: o.Reads[:1], start: o.Timestamp}, func(*check.Op) {})
}

// sideband writes a key and passes the commit timestamp to another client, which reads at it or
// writes after it.
func sideband(c *client, then func()) {
	w := c.w
	p := c.somePartition()
	k := w.key(p, "sid", c.someKey())
	c.commit(change{writes: []kv.Write{{Kind: kv.WritePut, Key: k, Value: w.value()}}}, func(o *check.Op) {
		if o.Result != check.Done {
			then()
			return
		}
		other := w.clients[w.rng.IntN(len(w.clients))]
		other.s.Observe(o.Timestamp)
		if w.rng.IntN(2) == 0 {
			other.commit(change{writes: []kv.Write{{Kind: kv.WritePut, Key: w.key(c.somePartition(), "sid",
				c.someKey()), Value: w.value()}}}, func(*check.Op) { then() })
			return
		}
		other.read([]kv.Key{k, w.key(p, "sid", c.someKey())}, readOpts{at: o.Timestamp, past: true},
			func(*check.Op) { then() })
	})
}
