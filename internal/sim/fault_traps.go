package sim

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// Trap is a sequence of faults that targets one design rule. It fires periodically or, if it has no
// interval, in response to events in the cluster.
type Trap struct {
	Name  string
	Every time.Duration
}

// traps is the state of a run's traps, which the workloads also read.
type traps struct {
	hold       ns        // writers pause until this time
	carrying   ns        // trapCarry cuts links until then
	avoid      kv.NodeID // writers avoid this node until avoidUntil
	avoidUntil ns
	partitions []kv.PartitionID // the data partitions
	replicas   map[member]kv.ReplicaID
	victim     kv.NodeID          // the machine whose disk may be corrupted, or 0
	flipped    map[kv.NodeID]bool // machines whose disk was corrupted
	byEvent    map[string]bool    // enabled traps that events trigger
	refusals   map[refusal][]ns   // rejections since the last accepted snapshot
	copies     map[member]copies  // snapshots sent to each member's newest replica
	calls      callTraps
	loss       loss
	rollout    rollout
	divergence *divergence                    // nil unless replicas are compared in the background
	onChange   func(*process, kv.PartitionID) // if set, called for each appended membership change
}

// member identifies a replica by its partition and node.
type member struct {
	partition kv.PartitionID
	node      kv.NodeID
}

// aimed is a trap for a partition with the leader x and the followers y and z. By convention, x's
// lease comes to depend on y.
type aimed func(w *World, id kv.PartitionID, x, y, z kv.NodeID)

var aimedTraps = map[string]aimed{
	"iso": trapIso, "mark": trapMark, "slowacks": trapSlowAcks, "drift": trapDrift, "epoch": trapEpoch,
	"sticky": trapSticky, "regain": trapRegain, "pause": trapPause,
	"loop": trapLoop, "grants": trapGrants, "oracle": trapOracle, "carry": trapCarry, "rejoin": trapRejoin,
	"lastwrite": trapLastWrite, "goesback": trapGoesBack, "shortened": trapShortened,
	"older": trapOlder, "forgetful": trapForgetful,
	"suspend": trapSuspend, "suspend-oracle": trapSuspendOracle,
	"suspend-core": trapSuspendCore, "suspend-pair": trapSuspendPair,
	"ghost": trapGhost, "stale": trapStale, "deaf": trapDeaf, "lastwords": trapLastWords,
	"unreadable": trapUnreadable, "gather": trapGather,
}

// setTraps schedules or enables the scenario's traps.
func (w *World) setTraps(end ns) {
	for _, t := range w.cfg.Traps {
		if strike := diskTraps[t.Name]; strike != nil {
			w.regularly(t.Every, end, func() { strike(w) })
			continue
		}
		spring := aimedTraps[t.Name]
		if spring == nil {
			w.traps.byEvent[t.Name] = true
			continue
		}
		w.regularly(t.Every, end, func() { w.aim(spring) })
	}
}

// aim fires a trap at a random partition, if that has a leader and two followers.
func (w *World) aim(spring aimed) {
	id := w.traps.partitions[w.rng.IntN(len(w.traps.partitions))]
	p, _ := w.leader(id)
	if p == nil {
		return
	}
	var others []kv.NodeID
	for _, m := range w.machines {
		if m.id != p.m.id && w.traps.replicas[member{id, m.id}] != 0 {
			others = append(others, m.id)
		}
	}
	if len(others) != 2 {
		return
	}
	k := w.rng.IntN(2)
	spring(w, id, p.m.id, others[k], others[1-k])
}

// trapIso makes x's lease depend on y alone, and then restarts y immediately, while z can reach y.
func trapIso(w *World, _ kv.PartitionID, x, y, z kv.NodeID) {
	d := 700*ms + w.upTo(s)
	w.traps.hold = w.now + d + 20*ms // z's log must stay recent enough to win an election
	w.net.cutBoth(x, z, d, false)
	w.after(620*ms+w.upTo(d-620*ms), func() {
		w.machine(y).crash(w.upTo(5 * ms))
		w.traps.hold = 0
	})
}

// trapMark makes y the leader and drops its Raft messages to z, whose node still supports y. It
// then disconnects y from x.
func trapMark(w *World, id kv.PartitionID, x, y, z kv.NodeID) {
	w.net.cut(y, z, 2500*ms, true)
	w.transfer(id, y)
	faultAfter(w, w.upTo(100*ms), func() { w.net.cutBoth(x, y, 2*s, false) })
}

// faultAfter calls inject after a delay, unless the faults have ended by then.
func faultAfter(w *World, delay ns, inject func()) {
	w.after(delay, func() {
		if !w.phase.calm {
			inject()
		}
	})
}

// trapSlowAcks delays responses to x by 450 ms. It then drops x's outgoing messages while the last
// responses are in flight.
func trapSlowAcks(w *World, _ kv.PartitionID, x, y, z kv.NodeID) {
	w.net.slow(y, x, 2500*ms, 450*ms)
	w.net.slow(z, x, 2500*ms, 450*ms)
	faultAfter(w, 600*ms+w.upTo(300*ms), func() {
		w.net.cut(x, y, 1800*ms, false)
		w.net.cut(x, z, 1800*ms, false)
	})
}

// trapDrift makes node 1, which has the slowest clock, the leader, and isolates it.
func trapDrift(w *World, id kv.PartitionID, x, y, z kv.NodeID) {
	if x != 1 {
		w.transfer(id, 1)
		return
	}
	d := 4 * s
	w.net.cutBoth(x, y, d, false)
	w.net.cutBoth(x, z, d, false)
}

// trapEpoch lets y's support expire and resume while its replica receives no Raft messages. It then
// disconnects x from z.
func trapEpoch(w *World, _ kv.PartitionID, x, y, z kv.NodeID) {
	d := 620*ms + w.upTo(300*ms)
	w.net.cutBoth(x, y, d, false)
	w.net.cut(x, y, 3*s, true)
	faultAfter(w, d+w.upTo(150*ms), func() { w.net.cutBoth(x, z, 1500*ms, false) })
}

// trapSticky makes x's lease depend on y, and sends y a late pre-vote rejection with a higher term.
func trapSticky(w *World, id kv.PartitionID, x, y, z kv.NodeID) {
	w.net.cutBoth(x, z, 4*s, false)
	w.traps.hold = w.now + 2800*ms
	w.traps.avoid = x
	w.traps.avoidUntil = w.now + 3100*ms
	faultAfter(w, 700*ms+w.upTo(300*ms), func() {
		w.net.cut(y, x, 3*s, true)
		p := w.machine(y).alive()
		if p == nil {
			return
		}
		term, _, _ := p.lease(id)
		from, to := w.traps.replicas[member{id, z}], w.traps.replicas[member{id, y}]
		p.receive(z,
			node.AppendMessage(nil, &node.Message{Raft: &replication.Frame{Partition: id, Message: &raftpb.Message{
				Type: raftpb.MsgPreVoteResp.Enum(), From: new(uint64(from)), To: new(uint64(to)),
				Term: new(uint64(term + 1)), Reject: new(true),
			}}}))
	})
}

// trapPause pauses x until another node has led for a while.
func trapPause(w *World, _ kv.PartitionID, x, _, _ kv.NodeID) {
	if p := w.machine(x).alive(); p != nil {
		p.pause(900*ms + w.upTo(900*ms))
	}
}

// trapLoop makes x's lease depend on y, and stalls only the event loop of y's replica until its
// promise expires. y's responses are delayed, so z, whose log is equally recent, requests y's vote
// before x notices. The group sleeps meanwhile, so x expects no Raft messages from y and sends none
// that would bind y again.
func trapLoop(w *World, id kv.PartitionID, x, y, z kv.NodeID) {
	const asleep = 250 * ms // time without writes, so that the group sleeps
	d := 900*ms + w.upTo(300*ms)
	w.traps.hold = w.now + asleep + d + 20*ms
	w.after(asleep, func() {
		p := w.machine(y).alive()
		if p == nil || p.at(id).index == 0 { // a stall of loop 0 cannot expose this bug
			return
		}
		w.net.cutBoth(x, z, d+s, false)
		w.net.cut(x, y, d+100*ms, true)
		w.net.slow(y, x, d+s, 300*ms)
		p.at(id).stall(d)
	})
}

// trapRegain isolates x until another node leads. It then makes x the leader again, while reads
// that x received without a lease are still in flight.
func trapRegain(w *World, id kv.PartitionID, x, y, z kv.NodeID) {
	d := 1500*ms + w.upTo(500*ms)
	w.net.cutBoth(x, y, d, false)
	w.net.cutBoth(x, z, d, false)
	w.traps.avoid = x
	w.traps.avoidUntil = w.now + d // an in-flight write would block reads of its key
	for _, late := range []ns{5 * ms, 30 * ms, 100 * ms} {
		w.after(d+late, func() { w.transfer(id, x) })
	}
}

// sent inspects each outgoing Raft message. It records the sender's replica ID, and fires the traps
// that the message triggers.
func (t *traps) sent(w *World, from, to kv.NodeID, f *replication.Frame) {
	t.replicas[member{f.Partition, from}] = kv.ReplicaID(f.Message.GetFrom())
	if w.phase.calm {
		return
	}
	if f.Message.GetType() == raftpb.MsgTimeoutNow && t.byEvent["xfer"] {
		// The old leader stops receiving from its peers, but clients still reach it.
		d := w.upTo(1500 * ms)
		for _, m := range w.machines {
			w.net.cut(m.id, from, d, w.rng.IntN(2) == 0)
		}
	}
}

// appended passes each log write to the traps. The trap "joint" isolates a leader at about the time
// when it commits a configuration change.
func (t *traps) appended(w *World, p *process, a *replication.Append) {
	t.raised(w, p, a)
	t.loss.appended(w, p, a)
	if t.onChange != nil &&
		slices.ContainsFunc(a.Log.Entries,
			func(e wal.Entry) bool { return e.Type == uint8(raftpb.EntryConfChangeV2) }) {
		t.onChange(p, a.Partition())
	}
	if !t.byEvent["joint"] || w.phase.calm {
		return
	}
	for _, e := range a.Log.Entries {
		if e.Type != uint8(raftpb.EntryConfChangeV2) || w.rng.IntN(2) == 0 {
			continue
		}
		if _, _, leads := p.lease(a.Partition()); leads {
			d := w.upTo(3 * s)
			faultAfter(w, w.upTo(3*ms), func() {
				for _, m := range w.machines {
					w.net.cutBoth(p.m.id, m.id, d, false)
				}
			})
		}
	}
}
