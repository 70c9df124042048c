package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/sim/check/revisioned"
	"github.com/kvd-db/kvd/kv"
)

// interleavedScenarios suspend the engine's work in the middle (see threads), to check rules S17 and
// S18. Only test builds can run them.
func interleavedScenarios() []*Scenario {
	lists := interleaved("interleaved", "range reads with counts, during writes and compactions at the newest revision", revisionedAlone("", ""))
	lists.Load.Clients = 32
	lists.Load.Keys = 12
	lists.Load.Think = 5 * ms
	lists.Duration = 6 * time.Second
	lists.Load.Mix = []Share{
		{"listings", 6},
		{"lookups", 3},
		{"churn", 2},
		{"revise", 1},
		{"objects", 1},
		{"watch", 1},
		{"lessee", 1},
		{"compact-newest", 1},
	}
	lists.Process.Transfer = 2 * time.Second
	lists.Process.Crash = 5 * time.Second

	copies := revisionedAlone("", "")
	copies.Load.Clients = 10
	copies.Load.Keys = 150
	copies.Load.ValueBytes = 3000
	copies.Load.Mix = []Share{{"churn", 5}, {"listings", 2}, {"lookups", 1}, {"watch", 1}, {"compact-newest", 1}}
	copies.Process.Transfer = 4 * time.Second
	copies.Process.Engine.Check = 150 * time.Millisecond
	copies.Script.Act = func(w *World) {
		w.regularly(2*time.Second, w.phase.endOf, func() { isolate(w.anyMachine(false), w.between(s/2, 2*s)) })
	}
	copies.configure(smallLog)

	moves := interleaved("interleaved-moving", "quorum reads on replicas that move away and back",
		revisionedAlone("", ""))
	moves.Nodes = 4
	moves.LoopsMax = 2
	moves.Process.Move = 50 * time.Millisecond
	moves.Duration = 10 * time.Second
	moves.Load.Mix = append([]Share{{"register", 6}, {"scan", 6}, {"stale", 1}, {"txn", 1}, {"listings", 6}},
		revisionedMix...)
	moves.Load.Clients = 76
	moves.Load.Think = 30 * ms
	moves.Network.Spike = 0
	moves.Process.Transfer = 300 * time.Millisecond

	old := interleaved("interleaved-collected", "old reads of ordinary keyspaces, beside garbage collection, moves and splits", splitting("", "", collected()))
	old.Nodes = 4
	old.Process.Move = time.Second
	old.Process.Split = 10 * time.Second
	old.Duration = 90 * time.Second

	return []*Scenario{
		lists, moves, old,
		interleaved("interleaved-snapshots", "replicas that collect garbage unevenly, and fall behind until they need snapshots", copies),
		interleaved("interleaved-large", "large writes and expiring leases", revisionedLarge()),
		interleaved("interleaved-splitting", "splits, moves and all other faults and workloads", splitScenarios()[0]),
	}
}

// interleaved adds interleavings and uneven garbage collection to a scenario.
func interleaved(name, about string, c *Scenario) *Scenario {
	c.Name = name
	c.About = "interleavings in the engine: " + about
	c.Disk.interleaved = true
	// Clients must still be waiting when a suspended read responds.
	c.Load.CopyTimeout = stallMax
	c.Load.TimeoutMin = stallMax
	// Receipts hold the GC threshold back.
	c.configure(func(n *node.Config) { n.ReceiptWindow = time.Millisecond })
	act := c.Script.Act
	c.Script.Act = func(w *World) {
		collectUnevenly(w)
		if act != nil {
			act(w)
		}
	}
	return c
}

// collectUnevenly starts garbage collection on single replicas, as etcd's Defragment does.
func collectUnevenly(w *World) {
	w.every(50*time.Millisecond, w.phase.endOf, func() {
		if p, id := w.anyMachine(false).alive(), w.somePartition(); p != nil {
			l := p.at(id)
			l.post(fromAnywhere, func(kv.Instant) { l.node.CollectNow(id, &node.Collection{}) })
		}
	})
}

func isolate(m *machine, d ns) {
	for _, o := range m.w.machines {
		m.w.net.cutBoth(m.id, o.id, d, false)
	}
}

// churn writes or deletes a few adjacent keys, so that ranges grow and shrink.
func churn(c *client, then func()) {
	w, x := c.w, c.space()
	i := c.someKey()
	var ops []kv.Operation
	for j := range 1 + w.rng.IntN(4) {
		op := kv.Operation{Put: &kv.RevisionPut{Key: x.name(i + j), Value: w.value()}}
		if w.chance(0.4) {
			op = kv.Operation{Delete: &kv.RevisionDelete{Keys: kv.Keys{Key: x.name(i + j)}}}
		}
		ops = append(ops, op)
	}
	c.revise(x, &kv.RevisionedRequest{Transaction: &kv.Transaction{Then: ops}}, asking{},
		func(*revisioned.Op) { then() })
}

// listings reads limited pages with counts, from any key to the end, as Kubernetes does.
func listings(c *client, then func()) {
	w, x := c.w, c.space()
	r := &kv.Range{Keys: x.all(), Limit: 1 + w.rng.Int64N(2), CountOnly: w.chance(0.2), KeysOnly: w.chance(0.2)}
	// The suffix makes most ranges new to the leader, which tracks the counts of repeated ones.
	r.Key = append(x.name(c.someKey()), byte(w.rng.IntN(256)))
	q, k := &kv.RevisionedRequest{Range: r, Local: w.chance(0.2)}, asking{}
	if q.Local {
		k.node = c.anyNode()
	}
	c.revise(x, q, k, func(o *revisioned.Op) {
		if o.Answer == nil || !o.Answer.Result.More || w.chance(0.5) {
			then()
			return
		}
		next, rows := *r, o.Answer.Result.Rows
		next.Key = rows[w.rng.IntN(len(rows))].Key.Next()
		next.Revision = o.Answer.Revision
		c.pages(x, &kv.RevisionedRequest{Range: &next, Local: q.Local}, k, then)
	})
}

// compactNewest compacts at the newest revision that the recorder has seen.
func compactNewest(c *client, then func()) {
	x := c.space()
	x.compacted = max(x.compacted, x.hist.End)
	c.revise(x, &kv.RevisionedRequest{Compact: &kv.Compact{Revision: x.hist.End}}, asking{},
		func(*revisioned.Op) { then() })
}

// interleavedMutants are the planted bugs that only interleavings reveal.
func interleavedMutants() []MutantCase {
	lists := []string{"interleaved"}
	return []MutantCase{
		{Mutant: invariant.ThresholdNewer, Scenarios: lists, Seeds: 10},
		{Mutant: invariant.CountNewer, Scenarios: lists, Seeds: 20},
		{Mutant: invariant.AtHandLate, Scenarios: lists, Seeds: 10},
		{Mutant: invariant.ReadOnSuccessor, Scenarios: []string{"interleaved-moving"}, Seeds: 60},
		{Mutant: invariant.CollectAcrossIngest, Scenarios: []string{"interleaved-snapshots"}, Seeds: 80},
	}
}
