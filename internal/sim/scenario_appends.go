package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// appendScenarios test keys in commit order (rules W6 to W11). Each partition begins with one log.
func appendScenarios() []*Scenario {
	logs := func() *Scenario {
		c := crossing("logs", "appends that readers follow with cursors, while leaders fail",
			Share{"publish", 10}, Share{"tail", 6}, Share{"summary", 3}, Share{"feed", 1})
		c.Duration = 8 * time.Second
		c.LoopsMax = 3
		// At the usual rates, clients would mostly wait, and few appends would meet a reader.
		c.Network.Drop /= 10
		c.Network.Spike /= 10
		return c
	}
	return []*Scenario{
		logs(),
		inParallel("logs-parallel", "the scenario logs with parallel commit", logs()),
		merged("logs-moving", "the scenario logs, while partitions split and merge", logs(), 0.1),
	}
}

func appendMutants() []MutantCase {
	logs := []string{"logs"}
	return []MutantCase{
		{Mutant: invariant.AppendOutcomeLost, Scenarios: logs, Seeds: 5},
		{Mutant: invariant.AppendOutcomeFed, Scenarios: logs, Seeds: 5},
		{Mutant: invariant.AppendUnawaited, Scenarios: logs, Seeds: 5},
		{Mutant: invariant.AppendLockSkipped, Scenarios: logs, Seeds: 5},
		{Mutant: invariant.AppendFollowed, Scenarios: logs, Seeds: 20},
		{Mutant: invariant.AppendOvertaken, Scenarios: logs, Seeds: 5},
		{Mutant: invariant.AppendUnlatched, Scenarios: logs, Seeds: 10},
	}
}

// publish appends to one or more logs, sometimes beside a put. It then uses a new key at once, while its
// append may still be locked or pending.
func publish(c *client, then func()) {
	w := c.w
	x := change{node: c.somewhere(), age: c.age()}
	for i := range 1 + w.rng.IntN(3) {
		key := kv.Placeholder(w.span(c.somePartition(), "log").Start, w.rng.Uint64(), uint32(i))
		x.writes = append(x.writes, kv.Write{Kind: kv.WritePut, Key: key, Value: w.value()})
	}
	appended := pick(w, x.writes...).Key
	switch w.rng.IntN(6) {
	case 0:
		x.writes = append(x.writes, w.puts([]kv.Key{w.key(c.somePartition(), "reg", c.someKey())})...)
	case 1:
		x.writes = append(x.writes, kv.Write{Kind: kv.WriteAdd, Key: w.key(c.somePartition(), "sum", 0), Delta: 1})
	case 2:
		x.timeout = w.between(w.cfg.Network.DelayMin, 20*ms)
		x.once = x.timeout
	}
	x.writes = w.anchored(x.writes)
	c.commit(x, func(o *check.Op) {
		if o.Result != check.Done {
			then()
			return
		}
		c.useAppended(appended.At(o.Timestamp), o.Timestamp, func(*check.Op) { then() })
	})
}

// useAppended reads or writes a key that was appended at the given timestamp.
func (c *client) useAppended(key kv.Key, at kv.Timestamp, then func(*check.Op)) {
	w := c.w
	present := kv.Expect{Kind: kv.ExpectVersion, Version: at}
	switch w.rng.IntN(8) {
	case 0:
		c.read([]kv.Key{key}, readOpts{node: c.somewhere()}, then)
	case 1:
		c.scan(kv.Span{Start: key, End: key.Next()}, readOpts{alone: true}, then)
	case 2:
		remove := kv.Write{Kind: kv.WriteDelete, Key: key, Expect: pick(w, present, kv.Expect{})}
		c.commit(change{writes: []kv.Write{remove}}, then)
	case 3:
		put := kv.Write{Kind: kv.WritePut, Key: key, Value: w.value(), Expect: present}
		others := w.puts([]kv.Key{w.key(c.somePartition(), "reg", c.someKey())})
		c.commit(change{writes: w.anchored(append(others, put))}, then)
	case 4, 5:
		w.after(w.upTo(pastMax), func() {
			anywhere := readOpts{at: at, past: true, node: c.anyNode(), stale: kv.Stale{Follower: true}}
			c.read([]kv.Key{key}, anywhere, then)
		})
	default:
		then(nil)
	}
}

// unread returns the part of a partition's log that the client has not read. Sometimes it ends at a
// timestamp near the present.
func (c *client) unread(partition int) kv.Span {
	w := c.w
	log := w.span(partition, "log")
	if now := c.s.Observed(); now != 0 && w.rng.IntN(2) == 0 {
		log.End = kv.AppendedKey(log.Start, now.Add(time.Duration(w.between(ms, 300*ms))), 0)
	}
	if cursor := c.cursors[partition]; cursor != nil {
		log.Start = cursor
	}
	return log
}

// followLog reads a log from the client's cursor on, at a leader or at any replica, and advances the cursor.
func followLog(c *client, then func()) {
	w, p := c.w, c.somePartition()
	o := pick(w, readOpts{}, readOpts{alone: true}, readOpts{alone: true, limit: 1 + w.rng.IntN(50)})
	if c.s.Observed() != 0 && w.rng.IntN(3) == 0 {
		o = c.staleOpts()
	}
	c.scan(c.unread(p), o, func(op *check.Op) {
		if op.Result == check.Done {
			c.advance(p, op.Scanned[0].Rows)
		}
		then()
	})
}

func (c *client) advance(partition int, rows []check.Seen) {
	if c.cursors == nil {
		c.cursors = map[int]kv.Key{}
	}
	if len(rows) > 0 {
		c.cursors[partition] = kv.Key(rows[len(rows)-1].Key).Next()
	}
}

// summarizeLog scans the end of a log in a transaction, which conflicts with the appends to that range.
func summarizeLog(c *client, then func()) {
	w, p := c.w, c.somePartition()
	c.transact(plan{spans: []kv.Span{c.unread(p)}, attempts: 3, decide: func(a *attempt) {
		c.advance(p, a.spans[0].Rows)
		a.put(w.key(pick(w, p, c.somePartition()), "reg", c.someKey()), w.value())
	}}, func(*attempt) { then() })
}
