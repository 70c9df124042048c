package node

import (
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition"
	"github.com/kvd-db/kvd/replication"
)

// throttle slows down clients' writes while storage engines or a rebuild fall behind (rule S21), or
// the applier does (rule S23). It delays a request before the leader sees it, as a slow network
// would. Only a rebuild that delays cannot save makes it refuse requests (rule S25).
type throttle struct {
	loop      *loop
	requests  *requests
	space     *space
	log       *logTruncation
	snapshots *snapshots

	engines map[kv.NodeID]int // the nodes whose engines report a pressure, including this one
	spent   kv.Instant        // until when the writes so far have used up the rate
	excess  kv.Instant        // the same for the writes that no delay could keep within the rate
	waiting []delayedWrite    // for the rate
	held    []delayedWrite    // for the applier
	delayed int64             // writes since the start
	at      kv.Instant        // time of the next review of the rebuilds
}

type delayedWrite struct {
	id    RequestID
	req   *kv.Request
	until kv.Instant
}

// rebuilding is a leader's view of the replica that it brings up to date.
type rebuilding struct {
	match, lag kv.LogIndex // at the last review
	pressure   int
}

const (
	// A loop admits throttleBytes per second, halved for each level of pressure. The first level is
	// about the peak throughput of a loop, and the last is 512 KiB.
	throttleBytes = 64 << 20
	// throttleKeyBytes is added for each key, whose cost in compactions does not depend on its
	// size.
	throttleKeyBytes = 256
	// throttleBurst is how far writes may run ahead of the rate. It covers the time between two
	// ticks.
	throttleBurst = quietTickEvery
	// writeDelayMax is below the first attempt timeout of the clients, whose retry would wait
	// again.
	writeDelayMax = 900 * time.Millisecond
	// bulkKeysMin is the size from which a commit can cost the applier more than it costs the log
	// and the event loop. Only such writers get far ahead of the applier.
	bulkKeysMin = 256
	// applyDelayMax is well above deferredApplyMax, and leaves the applier enough work while the
	// released writes are replicated.
	applyDelayMax = 200 * time.Millisecond
	// rebuildReviewEvery is long enough for a learner's progress to outweigh the bursts of a
	// workload.
	rebuildReviewEvery = 3 * time.Second
)

// EnginePressure reports the result of mvcc.Engine.Pressure.
func (n *Node) EnginePressure(now kv.Instant, pressure int) {
	n.at(now)
	n.throttle.reported(n.loop.id.Node, pressure)
}

func (t *throttle) reported(from kv.NodeID, pressure int) {
	if pressure == 0 {
		delete(t.engines, from)
	} else {
		t.engines[from] = pressure
	}
}

// pressure returns the level that applies to a partition that this loop leads. It ignores the
// engines of a minority of followers, and of those that have stopped reporting.
func (t *throttle) pressure(r *replica) int {
	if len(t.engines) == 0 {
		return r.rebuilding.pressure
	}
	levels, voters := make([]int, 0, 8), r.group.Conf().Voters
	for _, id := range voters {
		if n := r.group.NodeOf(kv.ReplicaID(id)); t.space.of(n) >= 0 {
			levels = append(levels, t.engines[n])
		}
	}
	level := max(r.rebuilding.pressure, t.engines[t.loop.id.Node])
	slices.Sort(levels)
	// A commit needs only a majority, so take the highest level in the least burdened one.
	if len(levels) > len(voters)/2 {
		level = max(level, levels[len(voters)/2])
	}
	return level
}

// delay reports whether it has taken a request, which it has refused or routes again later.
func (t *throttle) delay(r *replica, id RequestID, req *kv.Request) bool {
	switch wait, admitted := t.charge(r, req); {
	case !admitted:
		t.requests.reply(id, nil, errRebuilding(req.Partition))
	case wait > 0:
		t.waiting = append(t.waiting, delayedWrite{id, req, t.loop.now.Add(wait)})
	case t.isBulk(req.Commit) && t.applierBehind(req.Partition):
		t.held = append(t.held, delayedWrite{id, req, t.loop.now.Add(writeDelayMax)})
	default:
		return false
	}
	t.delayed++
	return true
}

func errRebuilding(p kv.PartitionID) *kv.Error {
	e := kv.Errorf(kv.Unavailable, "partition %d is overloaded: it takes few writes until a replica has caught up", p).
		WithRemedy("; try again later")
	e.Partition = p
	return partition.NoRoom(e)
}

// applierBehind reports whether this loop leads a partition whose entries have waited too long.
func (t *throttle) applierBehind(p kv.PartitionID) bool {
	r := t.loop.replicas[p]
	return r != nil && r.leading && r.group.ApplyDelay() > applyDelayMax
}

// isBulk reports whether a client's commit writes many keys without having read any. One that has
// read may hold claims, which would expire while it waits. c may be nil.
func (t *throttle) isBulk(c *kv.Commit) bool {
	if c == nil || len(c.Reads)+len(c.Spans) > 0 {
		return false
	}
	keys := t.bulkKeys(c.Writes)
	for i := range c.Parts {
		p := &c.Parts[i]
		if len(p.Reads)+len(p.Spans) > 0 {
			return false
		}
		keys += t.bulkKeys(p.Writes)
	}
	return keys >= bulkKeysMin
}

// bulkKeys counts the unconditional writes outside the expiry index. That leaves out all writes of
// expiry, which must keep up.
func (t *throttle) bulkKeys(writes []kv.Write) (n int) {
	for i := range writes {
		if w := &writes[i]; w.Expect.Kind == kv.ExpectNothing && w.Key.Keyspace() != t.space.retention.expiry {
			n++
		}
	}
	return n
}

// storedBytes returns what a client's request adds to the engines. A Prepare is charged at its
// anchor, before it holds any lock.
func (t *throttle) storedBytes(req *kv.Request) (bytes int64) {
	if req.Prepare != nil {
		return 0
	}
	req.EachWrite(func(key kv.Key, n int, grows bool) {
		if grows && key != nil {
			bytes += t.keyBytes(key, n)
		}
	})
	return bytes
}

// loggedBytes returns what new work adds to the log of r, including deletions and shared locks. The
// later steps of a commit are free, because they release locks (rule S25).
func (t *throttle) loggedBytes(r *replica, req *kv.Request) (bytes int64) {
	var part kv.Part
	switch c, p := req.Commit, req.Prepare; {
	case req.Revisioned != nil && req.Revisioned.Receipt == nil && req.WriteBytes() > 0:
		return int64(req.WriteBytes()) + throttleKeyBytes
	case r.timestamped == nil:
	case c != nil && !r.timestamped.Knows(c.ID):
		part.Writes = c.Writes
		if len(c.Parts) > 0 { // the reads of a commit in one partition are never logged
			part.Reads = c.Reads
			part.Spans = c.Spans
		}
	case p != nil && !r.timestamped.Knows(p.ID) && !partition.IsRecheck(&p.Attempt):
		part = kv.Part{Reads: p.Reads, Spans: p.Spans, Writes: p.Writes}
	}
	for i := range part.Writes {
		w := &part.Writes[i]
		bytes += t.keyBytes(w.Key, len(w.Key)+len(w.Value))
	}
	for _, m := range part.Reads {
		bytes += t.keyBytes(m.Key, len(m.Key))
	}
	for _, s := range part.Spans {
		bytes += t.keyBytes(s.Start, len(s.Start)+len(s.End))
	}
	return bytes
}

// keyBytes returns the charge for n bytes under a key. The expiry index is free, because expiry must
// keep up.
func (t *throttle) keyBytes(key kv.Key, n int) int64 {
	if key.Keyspace() == t.space.retention.expiry {
		return 0
	}
	return int64(n) + throttleKeyBytes
}

// charge counts a request against the rate of its partition's pressure, and returns how long it
// must wait, or false if it must be refused.
func (t *throttle) charge(r *replica, req *kv.Request) (wait time.Duration, admitted bool) {
	pressure := t.pressure(r)
	if pressure == 0 {
		return 0, true
	}
	var logged int64
	if r.rebuilding.pressure > 0 {
		logged = t.loggedBytes(r, req)
	}
	bytes := max(t.storedBytes(req), logged)
	now, cost := t.loop.now, time.Duration(bytes)*time.Second/(throttleBytes>>pressure)
	// The waiting writes share the rate equally, so a small one does not wait for the large ones.
	wait = cost * time.Duration(len(t.waiting)+1)
	// Writes that would have to wait longer than they may exceed the rate, without bound if enough of
	// them arrive. As a last resort for a rebuild, they pass only one at a time.
	if wait > writeDelayMax && logged > 0 && r.rebuilding.pressure == mvcc.PressureMax {
		if now < t.excess {
			return 0, false
		}
		t.excess = now.Add(cost)
	}
	// spent is a virtual clock, which each write advances by the time that it takes at the rate.
	// Writes wait only while it is more than a burst ahead of the real one. It is capped, so that a
	// peak of writes leaves no debt that would delay writers long afterwards.
	ahead := t.spent > now.Add(throttleBurst)
	t.spent = min(max(t.spent, now).Add(cost), now.Add(writeDelayMax))
	if !ahead {
		return 0, true
	}
	return min(wait, writeDelayMax), true
}

func (t *throttle) cancel(id RequestID) {
	canceled := func(w delayedWrite) bool { return w.id == id }
	t.waiting = slices.DeleteFunc(t.waiting, canceled)
	t.held = slices.DeleteFunc(t.held, canceled)
}

// idle reports whether no write is delayed.
func (t *throttle) idle() bool { return len(t.waiting)+len(t.held) == 0 }

// release routes the writes of a queue that are due.
func (t *throttle) release(queue *[]delayedWrite, due func(delayedWrite) bool) {
	all := *queue
	*queue = nil
	for _, w := range all {
		if due(w) {
			t.requests.dispatch(w.id, w.req, nil)
		} else {
			*queue = append(*queue, w)
		}
	}
}

func (t *throttle) tick() {
	expired := func(w delayedWrite) bool { return w.until <= t.loop.now }
	t.release(&t.waiting, expired)
	t.release(&t.held, func(w delayedWrite) bool { return expired(w) || !t.applierBehind(w.req.Partition) })
	if t.loop.now < t.at {
		return
	}
	t.at = t.loop.now.Add(rebuildReviewEvery)
	for _, g := range t.loop.groups.Groups() {
		t.reviewRebuild(t.loop.replicas[g.Partition()])
	}
}

// reviewRebuild sets the pressure that the new replica of a membership change, or a rescued voter, needs
// in order to catch up. If there are several, the highest applies.
func (t *throttle) reviewRebuild(r *replica) {
	was := r.rebuilds
	r.rebuilds = nil
	r.rebuilding = rebuilding{}
	if !r.leading || r.server == nil || r.change == nil && len(r.rescues) == 0 {
		return
	}
	r.rebuilds = map[kv.ReplicaID]rebuilding{}
	r.group.FollowerLogs(func(f replication.FollowerLog) {
		switch {
		case !t.log.isRebuilt(r, f):
		case f.SnapshotPending && (t.snapshots.retryDelayed(r.group, f.Replica) || t.log.cheaperThanCopy(r)):
			// Slower writers would not help.
		default:
			now := was[f.Replica].next(f, r.group.Commit(), t.log.kept(r, true))
			r.rebuilds[f.Replica] = now
			if now.pressure > r.rebuilding.pressure {
				r.rebuilding = now
			}
		}
	})
}

// next reviews a learner. kept is the fraction of its target size that the retained log has reached.
func (was rebuilding) next(f replication.FollowerLog, commit kv.LogIndex, kept float64) rebuilding {
	now := rebuilding{match: f.Match, lag: commit - min(commit, f.Match), pressure: was.pressure}
	switch {
	case f.SnapshotPending: // the learner will have to replay all that is written meanwhile
		// The pressure is 0 up to half of the target, and reaches its maximum just before the target.
		now.pressure = int((2*kept - 1) * (mvcc.PressureMax + 1))
	case now.match == was.match || now.lag <= learnerLagMax: // slower writers would not help
		now.pressure--
	// The learner advances, but has made up less than a 32nd of its lag since the last review.
	case was.match != 0 && now.lag > was.lag-was.lag/32:
		now.pressure++
	}
	now.pressure = min(max(now.pressure, 0), mvcc.PressureMax)
	return now
}

// Backlogs describes the background work of one event loop.
type Backlogs struct {
	StoredBytes   int64 // of all versions
	GarbageBytes  int64 // counted, below the GC threshold, and not collected yet
	Pressure      int   // the highest that applies to a partition that the loop leads
	DelayedWrites int64
	Problems      []kv.Problem
}

// Backlogs returns the state of this loop's background work.
func (n *Node) Backlogs() Backlogs {
	t := &n.throttle
	b := Backlogs{DelayedWrites: t.delayed}
	for _, g := range n.loop.groups.Groups() {
		r := n.loop.replicas[g.Partition()]
		b.StoredBytes += r.stored()
		b.GarbageBytes += max(r.dueGarbage().Bytes-r.sizing.freed, 0)
		if r.leading && r.server != nil {
			b.Pressure = max(b.Pressure, t.pressure(r))
		}
		if r.rebuilding.pressure > 0 {
			b.Problems = append(b.Problems, kv.Problem{Sort: kv.ProblemBacklogs, Text: fmt.Sprintf(
				"writes to partition %d are slowed down until a replica has caught up; "+
					"raise snapshot-bytes-per-second, or check that replica's disk and network",
				g.Partition())})
		}
	}
	return b
}
