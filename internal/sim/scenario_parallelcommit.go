package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition"
)

// This file tests parallel commit (the P rules of transactions.md). Its scenarios run
// cross-partition transactions with traps between the two rounds, Prepare and Stage.

// inParallel makes a scenario's nodes commit in parallel.
func inParallel(name, about string, c *Scenario, traps ...Trap) *Scenario {
	c.Name = name
	c.About = about
	configure := c.Node
	c.Node = func(n *node.Config) {
		if configure != nil {
			configure(n)
		}
		n.Partition.Commit = partition.Parallel
	}
	c.Traps = append(c.Traps, traps...)
	return c
}

// Traps of parallel commit.
var (
	heldStages = Trap{"stages", 0}   // delay Stage requests, sometimes past a leader change
	terms      = Trap{"terms", 0}    // delay a Stage until a new leader has also taken the lock
	killer     = Trap{"murders", 0}  // crash coordinators just after they send a request
	promises   = Trap{"promises", 0} // let stale coordinators keep counting acknowledgments
	gathers    = Trap{"gather", 2 * time.Second}
)

// trapGather moves all leaders to one node, where transactions commit in parallel until a leader
// moves away.
func trapGather(w *World, _ kv.PartitionID, _, y, _ kv.NodeID) {
	for _, id := range w.traps.partitions {
		w.transfer(id, y)
	}
}

// rounds is the state of the parallel commit traps.
type rounds struct {
	locks map[kv.TxID][]callCopy // saved Prepares
	lost  map[kv.TxID]callCopy   // the newest Stage that is withheld until recovery
	next  ns                     // when the next coordinator may be cut off
}

func parallelScenarios() []*Scenario {
	mixed := inParallel("parallel-mixed", "nodes that pick a random commit mode at each start",
		twoPhase("crossing"), heldStages)
	mixed.Node = inParallelNowAndThen

	auto := inParallel("parallel-auto", "leaders are colocated and separated during commits, so both commit modes occur", twoPhase("crossing"), heldStages, killer, gathers)
	auto.Node = nil
	auto.Process.Transfer = 700 * time.Millisecond

	outcomes := inParallel("parallel-outcomes", "parallel commits with lost responses, late Stage requests and crashing coordinators", twoPhase("outcomes"), heldStages, killer)

	followed := inParallel("parallel-followers", "follower reads, with late Stage requests",
		twoPhase("followers"), heldStages)

	scanned := inParallel("parallel-scans", "follower scans among the locks of many earlier and later commits", twoPhase("followers"), heldStages)
	scanned.Load.Mix = []Share{{"rescan", 3}, {"transfer", 1}}
	scanned.Load.Clients = 40
	scanned.Load.Keys = 40
	scanned.Load.Cross = 1
	scanned.Process = ProcessFaults{}
	scanned.Links = LinkFaults{}
	scanned.Duration = 8 * time.Second

	ghost := inParallel("parallel-ghost", "coordinators of parallel commits that have lost their leadership, but keep counting acknowledgments", twoPhase("ghost"))
	ghost.Load.Mix = []Share{{"twins", 1}, {"handover", 1}}
	ghost.Traps = []Trap{promises}
	ghost.Duration = 60 * time.Second

	other := inParallel("parallel-terms", "Stage requests that arrive in a later term, after a duplicate Prepare", twoPhase("outcomes"), terms)
	other.Load.Mix = []Share{{"twins", 1}, {"handover", 1}}
	other.Load.Cross = 0.9
	other.Load.Keys = 1
	other.Process.Crash = 0
	other.Process.CrashAll = 0
	other.Process.Pause = 0
	other.Links = LinkFaults{}

	return []*Scenario{
		inParallel("parallel-crossing", "all transactional workloads, with parallel commit",
			twoPhase("crossing"), heldStages, killer),
		inParallel("parallel-lists", "transactions that read and append to lists, with parallel commit", twoPhase("lists")),
		inParallel("parallel-transfers", "bank transfers and snapshot reads of all accounts, with parallel commit", twoPhase("transfers"), heldStages),
		inParallel("parallel-skews", "transactions that provoke write skew, with parallel commit", twoPhase("skews"), killer),
		inParallel("parallel-handovers", "clients that notify each other of their writes, with parallel commit", twoPhase("handovers"), heldStages),
		outcomes, mixed, auto, followed, scanned, ghost, other,
		inParallel("parallel-late", "duplicate Prepares that arrive after their parallel commits have finished", twoPhase("late"), heldStages),
		inParallel("parallel-below", "duplicate Prepares that arrive after the GC threshold has passed their parallel commits", twoPhase("below")),
		inParallel("parallel-rivals", "transactions that write the same keys in opposite orders, with parallel commit", twoPhase("live-rivals")),
	}
}

func inParallelNowAndThen(n *node.Config) {
	if n.Seed%2 == 0 {
		n.Partition.Commit = partition.Parallel
	}
}

// twoPhase returns a new instance of the named cross-partition scenario.
func twoPhase(name string) *Scenario {
	for _, c := range append(append(crossings(), callScenarios()...), followers()) {
		if c.Name == name {
			return c
		}
	}
	return nil
}

// held intercepts outgoing requests between partitions. It reports whether a trap has dropped the
// request or will deliver it later.
func (t *traps) held(w *World, from, to kv.NodeID, raw []byte, q *kv.Request) bool {
	if w.phase.calm || q == nil || q.Prepare == nil && q.Stage == nil && q.Resolve == nil {
		return false
	}
	if t.byEvent["murders"] && w.rng.IntN(400) == 0 {
		w.hist.counts["coordinator killed"]++
		w.after(w.upTo(4*ms), func() { w.machine(from).crash(w.between(20*ms, 500*ms)) })
	}
	x := callCopy{from, to, w.machine(to).process, q.Partition, raw, w.now}
	switch {
	case q.Prepare != nil && q.Prepare.InMemory && (t.byEvent["stages"] || t.byEvent["terms"]):
		t.keepLock(x, q.Prepare.ID)
		return false
	case q.Stage == nil:
		return false
	case t.byEvent["promises"]:
		return t.cutOff(w, x, q.Stage)
	case q.Stage.Recover || w.rng.IntN(12) > 0:
		return false
	case t.byEvent["terms"]:
		t.otherTerm(w, x, q.Stage.ID)
	case t.byEvent["stages"]:
		t.holdStage(w, x, q.Stage.ID)
	default:
		return false
	}
	w.hist.counts["stage held"]++
	return true
}

// locksKept limits the number of transactions whose Prepares are saved.
const locksKept = 500

func (t *traps) keepLock(x callCopy, id kv.TxID) {
	if t.calls.rounds.locks == nil || len(t.calls.rounds.locks) > locksKept {
		t.calls.rounds.locks = map[kv.TxID][]callCopy{}
	}
	t.calls.rounds.locks[id] = append(t.calls.rounds.locks[id], x)
}

// holdStage delays a Stage request, sometimes into another term.
func (t *traps) holdStage(w *World, x callCopy, id kv.TxID) {
	if w.rng.IntN(2) == 0 {
		t.otherTerm(w, x, id)
		return
	}
	d := w.between(ms, 40*ms)
	if w.rng.IntN(3) == 0 {
		d = w.between(200*ms, 3*s)
	}
	t.deliver(w, x, d)
}

func (t *traps) deliver(w *World, x callCopy, d ns) {
	w.after(d, func() {
		if !w.phase.calm {
			x.again()
		}
	})
}

// otherTerm moves the participant's leadership before a Stage arrives. The new leader receives a
// duplicate Prepare after a delay in which other transactions can write (rule P3).
func (t *traps) otherTerm(w *World, x callCopy, id kv.TxID) {
	d := w.between(150*ms, 800*ms)
	w.transfer(x.partition, x.to%kv.NodeID(len(w.machines))+1)
	for _, c := range t.calls.rounds.locks[id] {
		if c.partition != x.partition {
			continue
		}
		w.after(d-w.upTo(20*ms), func() {
			if p, _ := w.leader(x.partition); p != nil && !w.phase.calm {
				p.receive(c.from, c.raw)
			}
		})
	}
	t.deliver(w, x, d)
}

// cutOff disconnects a coordinator from all nodes except one participant. Its Stage requests are
// withheld until its successor starts recovery. A participant that has reported a transaction as
// not staged must never stage it (rule P7).
func (t *traps) cutOff(w *World, x callCopy, q *kv.Stage) bool {
	r := &t.calls.rounds
	lost, again := r.lost[q.ID]
	switch {
	case q.Recover && again:
		w.hist.counts["recovered while its coordinator counts"]++
		delete(r.lost, q.ID)
		t.deliver(w, lost, w.between(w.cfg.Network.DelayMax, w.cfg.Network.DelayMax+2*ms))
		return false
	case again:
		r.lost[q.ID] = x
		return true
	case q.Recover || x.from == x.to || w.now < r.next:
		return false
	}
	const d = 3 * s
	r.next = w.now + d + s
	r.lost = map[kv.TxID]callCopy{q.ID: x}
	w.after(w.between(2*ms, 6*ms), func() {
		for _, m := range w.machines {
			if m.id != x.from && m.id != x.to {
				w.net.cutBoth(x.from, m.id, d, false)
			}
		}
	})
	return true
}

func parallelMutants() []MutantCase {
	any := []string{"parallel-crossing", "parallel-lists", "parallel-outcomes", "parallel-auto"}
	return []MutantCase{
		{Mutant: invariant.PCNoTerm, Scenarios: []string{"parallel-terms"}, Seeds: 40},
		{Mutant: invariant.PCClosedNoHold, Scenarios: []string{"parallel-followers"}, Seeds: 40},
		{Mutant: invariant.PCAckEarly, Scenarios: any, Seeds: 40},
		{Mutant: invariant.PCReplyEarly, Scenarios: any, Seeds: 40},
		{Mutant: invariant.PCResolveEarly, Scenarios: any, Seeds: 40},
		{Mutant: invariant.PCTellEarly, Scenarios: any, Seeds: 40},
		{Mutant: invariant.PCNoPrevent, Scenarios: []string{"parallel-ghost"}, Seeds: 40},
		{Mutant: invariant.PCWound, Scenarios: any, Seeds: 40},
		{Mutant: invariant.PCPresume, Scenarios: any, Seeds: 40},
		{Mutant: invariant.PCIgnoreStage, Scenarios: any, Seeds: 40},
		{Mutant: invariant.PCIgnoreMem, Scenarios: any, Seeds: 40},
		{Mutant: invariant.PCTimeout, Scenarios: any, Seeds: 9, Harmless: "a live coordinator that has not counted all parts, and counts none after it has decided, may abort through its log (rule P8)"},
	}
}
