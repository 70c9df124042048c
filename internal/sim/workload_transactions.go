package sim

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// This file holds the transactional workloads. Load.Cross is the fraction of their transactions
// that span several partitions.

// crossShare is Load.Cross in the scenarios of this file. Reads span partitions regardless of it.
const crossShare = 0.5

// Size limits for the workloads' data.
const (
	listMax   = 24 // elements in a list before its key is retired
	ringNodes = 6  // nodes of a ring per partition
)

// sites picks one, two or all partitions for a transaction.
func (c *client) sites() []int {
	w := c.w
	p, n := c.somePartition(), w.cfg.Partitions
	if n < 2 || !w.chance(w.cfg.Load.Cross) {
		return []int{p}
	}
	all := make([]int, n)
	for i := range all {
		all[i] = (p + i) % n
	}
	if w.rng.IntN(4) == 0 {
		return all
	}
	return []int{p, all[1+w.rng.IntN(n-1)]}
}

// turn returns the current key of a kind for slot i of partition p.
func (w *World) turn(kind string, p, i int) kv.Key {
	return w.key(p, kind, w.hist.turns[fmt.Sprintf("%s%d/%d", kind, p, i)]*w.cfg.Load.Keys+i)
}

// giveUp retires the current key of a slot, so that turn returns a fresh key.
func (w *World) giveUp(kind string, p, i int) { w.hist.turns[fmt.Sprintf("%s%d/%d", kind, p, i)]++ }

// list parses a value as a list.
func list(s check.Seen) (all []check.Element) {
	for _, e := range strings.FieldsFunc(s.Value, func(r rune) bool { return r == ',' }) {
		n, _ := strconv.ParseUint(e, 10, 64) // an error yields 0, which the checker reports
		all = append(all, check.Element(n))
	}
	return all
}

// lists records the attempt's reads of keys as lists, and appends an element for each key in
// appends.
func (w *World) lists(a *attempt, keys []kv.Key, appends []kv.Key) {
	values := map[string]string{}
	for _, k := range keys {
		s := a.seen(k)
		values[string(k)] = s.Value
		a.micros = append(a.micros, check.Micro{Key: string(k), Read: list(s)})
	}
	for _, k := range appends {
		w.hist.values++
		values[string(k)] += strconv.FormatUint(w.hist.values, 10) + ","
		a.micros = append(a.micros, check.Micro{Key: string(k), Append: check.Element(w.hist.values)})
		i := slices.IndexFunc(a.writes, func(o kv.Write) bool { return string(o.Key) == string(k) })
		if i < 0 {
			i = len(a.writes)
			a.put(k, nil)
		}
		a.writes[i].Value = []byte(values[string(k)])
	}
}

// appendLists reads some lists at one timestamp, and appends to some of them.
func appendLists(c *client, then func()) {
	w := c.w
	sites := c.sites()
	var keys []kv.Key
	type spot struct{ p, i int }
	var spots []spot
	for i := range max(len(sites), 1+w.rng.IntN(4)) {
		at := spot{sites[i%len(sites)], c.someKey()}
		if !slices.Contains(spots, at) {
			spots, keys = append(spots, at), append(keys, w.turn("lst", at.p, at.i))
		}
	}
	reader := w.rng.IntN(3) == 0
	c.transact(plan{keys: keys, decide: func(a *attempt) {
		var appends []kv.Key
		for n := 1 + w.rng.IntN(len(keys)+1); n > 0 && !reader; n-- {
			appends = append(appends, keys[w.rng.IntN(len(keys))])
		}
		for i, at := range spots {
			if len(list(a.seen(keys[i]))) >= listMax && string(keys[i]) == string(w.turn("lst", at.p, at.i)) {
				w.giveUp("lst", at.p, at.i)
			}
		}
		w.lists(a, keys, appends)
	}}, func(*attempt) { then() })
}

// skew reads two lists and appends to one of them, to provoke write skew.
func skew(c *client, then func()) {
	w := c.w
	sites, i := c.sites(), c.someKey()
	p := sites[0]
	keys := []kv.Key{w.turn("ske", p, i), w.turn("skf", sites[len(sites)-1], i)}
	c.transact(plan{keys: keys, decide: func(a *attempt) {
		if len(list(a.seen(keys[0]))) >= listMax && string(keys[0]) == string(w.turn("ske", p, i)) {
			w.giveUp("ske", p, i)
		}
		if q := sites[len(sites)-1]; len(list(a.seen(keys[1]))) >= listMax &&
			string(keys[1]) == string(w.turn("skf", q, i)) {
			w.giveUp("skf", q, i)
		}
		one := w.rng.IntN(2)
		if w.rng.IntN(2) == 0 {
			// Put the list that is only read first in the read set.
			a.marks = []check.Seen{a.seen(keys[1-one]), a.seen(keys[one])}
		}
		w.lists(a, keys, keys[one:one+1])
	}}, func(*attempt) { then() })
}

// fork appends to one of two lists, or reads both. The lists are in different partitions, and each
// writer touches only one partition.
func fork(c *client, then func()) {
	w := c.w
	i := c.someKey()
	p := i % w.cfg.Partitions
	q := (p + 1) % w.cfg.Partitions
	keys := []kv.Key{w.turn("fka", p, i), w.turn("fkb", q, i)}
	if w.rng.IntN(2) == 0 {
		if w.rng.IntN(2) == 0 {
			slices.Reverse(keys)
		}
		c.transact(plan{keys: keys, decide: func(a *attempt) { w.lists(a, keys, nil) }}, func(*attempt) { then() })
		return
	}
	one := w.rng.IntN(2)
	c.transact(plan{keys: keys[one : one+1], decide: func(a *attempt) {
		if kind := []string{"fka", "fkb"}[one]; len(list(a.seen(keys[one]))) >= listMax {
			if at := []int{p, q}[one]; string(keys[one]) == string(w.turn(kind, at, i)) {
				w.giveUp(kind, at, i)
			}
		}
		w.lists(a, keys[one:one+1], keys[one:one+1])
	}}, func(*attempt) { then() })
}

// predicate inserts a key into one of two spans if both are empty. At most one such transaction may
// commit for each pair of spans.
func predicate(c *client, then func()) {
	w := c.w
	sites, i := c.sites(), c.someKey()
	q := sites[len(sites)-1]
	name := fmt.Sprintf("pre%d/%d", sites[0], q)
	n := w.hist.turns[fmt.Sprintf("%s/%d", name, i)]*w.cfg.Load.Keys + i
	first, second := w.span(sites[0],
		fmt.Sprintf("pra%02d%05d/", q, n)), w.span(q, fmt.Sprintf("prb%02d%05d/", sites[0], n))
	c.transact(plan{spans: []kv.Span{first, second}, decide: func(a *attempt) {
		if len(a.spans[0].Rows)+len(a.spans[1].Rows) > 0 {
			if n == w.hist.turns[fmt.Sprintf("%s/%d", name, i)]*w.cfg.Load.Keys+i {
				w.hist.turns[fmt.Sprintf("%s/%d", name, i)]++
			}
			return
		}
		into := []kv.Span{first, second}[w.rng.IntN(2)]
		a.put(append(slices.Clone(into.Start), w.value()...), w.value())
	}}, func(*attempt) { then() })
}

// tagged encodes a number as a value with a unique suffix.
func (w *World) tagged(n int) []byte {
	return append(append(strconv.AppendInt(nil, int64(n), 10), ' '), w.value()...)
}

// numberOf decodes a value that tagged has encoded.
func numberOf(s check.Seen) int {
	n, _, _ := strings.Cut(s.Value, " ")
	return atoi(n)
}

// accounts returns the account keys of all banks. Each partition holds one bank.
func (w *World) accounts() (banks [][]string) {
	for p := range w.cfg.Partitions {
		var bank []string
		for i := range w.cfg.Load.Keys {
			bank = append(bank, string(w.key(p, "bal", i)))
		}
		banks = append(banks, bank)
	}
	return banks
}

func keysOf(names []string) []kv.Key {
	keys := make([]kv.Key, len(names))
	for i, n := range names {
		keys[i] = kv.Key(n)
	}
	return keys
}

// transfers either moves money between two accounts without overdrawing, or reads all accounts of
// all banks at a new or previously observed timestamp.
func transfers(c *client, then func()) {
	w := c.w
	end := func(*attempt) { then() }
	if w.rng.IntN(4) == 0 {
		at := kv.Timestamp(0)
		if w.rng.IntN(2) == 0 {
			at = c.s.Observed()
		}
		c.transact(plan{keys: keysOf(slices.Concat(w.accounts()...)), at: at, decide: func(*attempt) {}}, end)
		return
	}
	sites := c.sites()
	from, to := w.key(sites[0], "bal", c.someKey()), w.key(sites[len(sites)-1], "bal", c.someKey())
	if string(from) == string(to) {
		then()
		return
	}
	c.transact(plan{keys: []kv.Key{from, to}, decide: func(a *attempt) {
		x, y := a.seen(from), a.seen(to)
		if x.Found && y.Found {
			n := min(numberOf(x), 1+w.rng.IntN(30))
			a.put(from, w.tagged(numberOf(x)-n))
			a.put(to, w.tagged(numberOf(y)+n))
		}
	}}, func(a *attempt) {
		if a.commit == nil {
			c.open(sites[0], then)
			return
		}
		then()
	})
}

// open creates the accounts of a partition's bank unless they exist.
func (c *client) open(p int, then func()) {
	keys := keysOf(c.w.accounts()[p])
	c.transact(plan{keys: keys, decide: func(a *attempt) {
		for _, k := range keys {
			if !a.seen(k).Found {
				a.put(k, c.w.tagged(bankOpening))
			}
		}
	}}, func(*attempt) { then() })
}

// rings returns the keys of each ring: one ring per partition, and a last ring that spans all
// partitions.
func (w *World) rings() (rings [][]string) {
	var over []string
	for p := range w.cfg.Partitions {
		var ring []string
		for i := range ringNodes {
			ring, over = append(ring, string(w.key(p, "rin", i))), append(over, string(w.key(p, "rio", i)))
		}
		rings = append(rings, ring)
	}
	return append(rings, over)
}

// cycle takes a node out of a ring and puts it back behind the next one.
func cycle(c *client, then func()) {
	w := c.w
	rings := w.rings()
	ring := rings[c.somePartition()]
	if w.chance(w.cfg.Load.Cross) {
		ring = rings[len(rings)-1]
	}
	keys := keysOf(ring)
	reader := w.rng.IntN(3) == 0
	c.transact(plan{keys: keys, decide: func(a *attempt) {
		switch {
		case reader:
			return
		case !a.seen(keys[0]).Found:
			for i, k := range keys {
				a.put(k, w.tagged((i+1)%len(keys)))
			}
			return
		}
		next := func(i int) int { return min(max(numberOf(a.seen(keys[i])), 0), len(keys)-1) }
		one := w.rng.IntN(len(keys))
		two := next(one)
		three := next(two)
		if one == two || two == three || one == three {
			return // the ring is broken, which the checker reports
		}
		a.marks = []check.Seen{a.seen(keys[one]), a.seen(keys[two]), a.seen(keys[three])}
		after := next(three)
		a.put(keys[one], w.tagged(three))
		a.put(keys[three], w.tagged(two))
		a.put(keys[two], w.tagged(after))
	}}, func(*attempt) { then() })
}

// handover writes two keys and notifies another client out of band. That client's next operation
// must be ordered after the write, even if its session has not observed the commit timestamp.
func handover(c *client, then func()) {
	w := c.w
	sites := c.sites()
	q := sites[len(sites)-1]
	keys := []kv.Key{w.key(sites[0], "hoa", c.someKey()), w.key(q, "hob", c.someKey())}
	var writes []kv.Write // these keys are never deleted
	for _, k := range keys {
		writes = append(writes, kv.Write{Kind: kv.WritePut, Key: k, Value: w.value()})
	}
	c.commit(change{writes: w.anchored(writes), age: c.age()}, func(o *check.Op) {
		if o.Result != check.Done {
			then()
			return
		}
		var told []check.Seen
		for _, wr := range writes {
			told = append(told, check.Seen{
				Key: string(wr.Key), Value: string(wr.Value), Version: o.Timestamp, Found: true,
			})
		}
		w.clients[w.rng.IntN(len(w.clients))].takeOver(keys, told, then)
	})
}

// takeOver runs a random operation after the client has learned of some versions out of band.
func (c *client) takeOver(keys []kv.Key, told []check.Seen, then func()) {
	w := c.w
	end := func(*check.Op) { then() }
	if w.rng.IntN(2) == 0 {
		c.s.Observe(told[0].Version)
	}
	switch w.rng.IntN(5) {
	case 0:
		c.s.Observe(told[0].Version)
		c.readAll(keys, readOpts{at: told[0].Version, past: true, told: told}, end)
	case 1:
		c.read(keys[w.rng.IntN(2):][:1], readOpts{node: c.somewhere(), told: told}, end)
	case 2:
		k := w.key(c.somePartition(), "hoc", c.someKey())
		c.commit(change{writes: []kv.Write{{Kind: kv.WritePut, Key: k, Value: w.value()}}, told: told}, end)
	default:
		c.readAll([]kv.Key{keys[1], keys[0]}, readOpts{node: c.somewhere(), told: told}, end)
	}
}

// pairs returns the pairs of counters for the workload twins. Even pairs lie in one partition, and
// odd pairs in two.
func (w *World) pairs() (pairs [][2]string) {
	for p := range w.cfg.Partitions {
		for i := range w.cfg.Load.Keys {
			pairs = append(pairs, [2]string{string(w.key(p, "twa", i)), string(w.key(p, "twb", i))},
				[2]string{string(w.key(p, "twc", i)), string(w.key((p+1)%w.cfg.Partitions, "twd", i))})
		}
	}
	return pairs
}

// twins adds the same amount to two counters, or reads both. It often times out early, and must
// then find out the outcome of its commit.
func twins(c *client, then func()) {
	w := c.w
	pairs := w.pairs()
	pair := pairs[2*w.rng.IntN(len(pairs)/2)]
	if w.chance(w.cfg.Load.Cross) {
		pair = pairs[1+2*w.rng.IntN(len(pairs)/2)]
	}
	keys := keysOf(pair[:])
	if w.rng.IntN(2) == 0 {
		slices.Reverse(keys)
	}
	if w.rng.IntN(3) == 0 {
		c.readAll(keys, readOpts{node: c.somewhere()}, func(*check.Op) { then() })
		return
	}
	d := w.between(w.cfg.Network.DelayMin, 30*ms)
	n := 1 + w.rng.Int64N(3)
	x := change{age: c.age(), node: c.somewhere(), resend: w.rng.IntN(3) == 0, writes: []kv.Write{
		{Kind: kv.WriteAdd, Key: keys[0], Delta: n}, {Kind: kv.WriteAdd, Key: keys[1], Delta: n},
	}}
	if w.rng.IntN(2) == 0 {
		x.timeout = d
		x.once = d
	}
	if n == 3 {
		// Add a bound that only some values meet, on the anchor or on the participant.
		x.writes[d%2].Expect = kv.Expect{Kind: kv.ExpectBetween, Max: int64(d % 128)}
	}
	c.commit(x, func(*check.Op) { then() })
}

// judgeTransactions runs the checks of these workloads.
func (w *World) judgeTransactions() []check.Finding {
	h := &w.hist.ops
	findings := check.Lists(w.hist.lists)
	w.hist.counts["list transactions"] = len(w.hist.lists)
	findings = append(findings, check.Bank(h, w.accounts(), int64(bankOpening*w.cfg.Load.Keys))...)
	// These checks make a pass for each partition, and only concern reads of several keys.
	several := &check.History{
		Ops: slices.DeleteFunc(slices.Clone(h.Ops), func(o *check.Op) bool { return len(o.Reads) < 2 }),
	}
	for _, r := range w.rings() {
		findings = append(findings, check.Ring(several, r)...)
	}
	findings = append(findings, check.Twins(several, w.pairs())...)
	findings = append(findings, check.Predicates(h)...)
	return append(findings, check.Sideband(h)...)
}
