package core

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// CompareOrder tells a partition's leader to propose a digest command with the given ID. Every
// replica that applies the command sends a Checksum to the core's leader.
type CompareOrder struct {
	Partition kv.PartitionID
	ID        uint64
}

// Checksum is one replica's response to a CompareOrder.
type Checksum struct {
	Partition kv.PartitionID
	// ID identifies the comparison. If it is 0, the message instead reports that an administrator's
	// check has found a mismatch in the partition.
	ID         uint64
	Replica    kv.ReplicaID
	Index      kv.LogIndex   // of the digest command
	Generation kv.Generation // of the descriptor at that index
	Pending    bool          // the replica is still reading its data, and Hash is not set
	Hash       uint64
}

// comparisonBits are set in the ID of every comparison that the core starts. In the ID of an
// administrator's check, these bits hold a node ID.
const comparisonBits uint64 = 0xffff << 48

// requestedBit distinguishes the ID of a ProposeCheck from those of the background comparisons.
const requestedBit uint64 = 1 << 47

// ProposeCheck makes each replica of the core send a Checksum to this leader, and returns the ID that it
// will carry. The ID has the form of a comparison's, because the state machine ignores any other.
func (m *Machine) ProposeCheck(seq uint64) uint64 {
	id := comparisonBits | requestedBit | uint64(m.lead.env.term)<<24 | seq&(1<<24-1)
	m.lead.env.propose(&markComparison{ID: id})
	return id
}

// IsRequested reports whether the ID of a comparison is from ProposeCheck.
func IsRequested(id uint64) bool { return id&requestedBit != 0 }

// IsComparison reports whether the replicas respond to a digest command with a Checksum, as they do in
// a background comparison.
func IsComparison(id uint64) bool { return id&comparisonBits == comparisonBits }

const (
	// compareDelayMax is how long a new leader waits before it compares replicas, so that restarted
	// nodes can catch up first. It is also the time for which an alarm stays at least, and the
	// first backoff. A short interval shortens it.
	compareDelayMax = 20 * time.Second
	// compareGrowingMax is how long the first comparison after a split waits for a partition to stop
	// growing. A short interval shortens it.
	compareGrowingMax = 10 * time.Minute
	// alarmRecheck is the longest time between two comparisons of a partition that has an alarm.
	alarmRecheck = time.Hour
	// compareLookahead limits the queued partitions that one tick examines.
	compareLookahead = 64
)

// comparisons compares the replicas of every partition once per Options.CompareEvery, and stops the
// replicas that a majority has outvoted (docs/design/comparisons.md).
type comparisons struct {
	env        *leaderEnv
	state      *state
	oracle     *oracle
	partitions *partitionTable
	nodes      *nodeTable
	holds      *holds

	queue     []kv.PartitionID // partitions that were due at the last scan
	scanAt    kv.Instant       // like all instants in this file, on the clock leaderEnv.listened
	enforceAt kv.Instant
	started   uint64
	running   []*comparison
	unsettled map[kv.PartitionID]unsettled
	suspected map[kv.PartitionID]bool // an administrator's check has found a mismatch
	announced []ReplicaRef            // the suspended replicas of which the nodes were last told
}

// comparison is a comparison in progress.
type comparison struct {
	id          uint64
	desc        *kv.Descriptor
	expected    []kv.ReplicaID // the replicas that were reachable at the start
	index       kv.LogIndex
	sums        map[kv.ReplicaID]uint64
	respondedAt kv.Instant
}

// unsettled describes a partition's last comparison, until the core has recorded an agreement.
type unsettled struct {
	at         kv.Instant
	generation kv.Generation
	expected   []kv.ReplicaID
	timeouts   int // consecutive comparisons in which a reachable replica did not respond
}

func (cs *comparisons) delay() time.Duration {
	return min(compareDelayMax, cs.env.opts.CompareEvery/2)
}

func (cs *comparisons) age(t kv.Timestamp) time.Duration {
	return duration(max(cs.oracle.clock-t.UnixMillis(), 0))
}

func (cs *comparisons) tick() {
	now := cs.env.listened
	enforcing := now >= cs.enforceAt
	if enforcing {
		cs.enforceAt = now.Add(cs.env.opts.OrderRetry)
		cs.pin()
	}
	if cs.env.opts.CompareEvery < 0 {
		return
	}
	cs.announce()
	cs.running = slices.DeleteFunc(cs.running, cs.finish)
	if len(cs.queue) == 0 && now >= cs.scanAt.Add(cs.delay()) {
		cs.scan()
	}
	if enforcing {
		prioritized := 0
		for _, p := range sortedKeys(cs.state.compared.alarms) {
			cs.enforce(p)
			d, ok := cs.state.partition(p)
			if ok && prioritized < compareLookahead && time.Duration(now) >= cs.delay() && cs.due(d) {
				cs.prioritize(p)
				prioritized++
			}
		}
	}
	for i := 0; i < min(len(cs.queue), compareLookahead); i++ {
		d, ok := cs.state.partition(cs.queue[i])
		if ok && cs.busy(d) {
			continue
		}
		// Remove entry i by shifting the entries before it. That moves at most compareLookahead of
		// them however long the queue is, and the busy partitions keep their turn.
		copy(cs.queue[1:], cs.queue[:i])
		cs.queue = cs.queue[1:]
		if ok && cs.due(d) {
			cs.start(d)
			return
		}
	}
}

// announce tells the nodes at once when the suspended replicas change. The responses to their reports
// repeat the list.
func (cs *comparisons) announce() {
	suspended := cs.state.suspended(&cs.env.opts)
	if slices.Equal(suspended, cs.announced) {
		return
	}
	cs.announced = suspended
	for _, n := range cs.state.nodeList() {
		for i, l := range cs.nodes.node(n.ID).loops {
			if l.fullyReported {
				cs.env.sink.Retain(n.ID, cs.holds.retain(i))
			}
		}
	}
}

// scan queues the partitions that are due, starting with those that have waited longest. Otherwise
// leaders that change often would never reach the last partitions.
func (cs *comparisons) scan() {
	cs.scanAt = cs.env.listened
	var never []kv.PartitionID
	oldest, agreedAt := 0, cs.state.compared.agreedAt
	cs.state.partitions.Ascend(func(d *kv.Descriptor) bool {
		switch p := d.Partition; {
		case !cs.due(d):
		case agreedAt[p] == 0:
			never = append(never, p)
		default:
			cs.queue = append(cs.queue, p)
			if agreedAt[p] < agreedAt[cs.queue[oldest]] {
				oldest = len(cs.queue) - 1
			}
		}
		return true
	})
	// The queue is only rotated, not sorted: it continues in the order of IDs from the partition
	// that has waited longest.
	cs.queue = slices.Concat(never, cs.queue[oldest:], cs.queue[:oldest])
}

// prioritize puts a partition at the head of the queue.
func (cs *comparisons) prioritize(p kv.PartitionID) {
	if i := slices.Index(cs.queue, p); i >= 0 {
		cs.queue[0], cs.queue[i] = p, cs.queue[0]
	} else {
		cs.queue = slices.Insert(cs.queue, 0, p)
	}
}

// forget discards the volatile state of a partition that was deleted or found identical.
func (cs *comparisons) forget(p kv.PartitionID) {
	delete(cs.unsettled, p)
	delete(cs.suspected, p)
}

// reachable returns the replicas that can be expected to send a checksum.
func (cs *comparisons) reachable(d *kv.Descriptor) (ids []kv.ReplicaID) {
	for _, r := range d.Replicas {
		if cs.nodes.liveness(r.Node) == kv.NodeLive && !slices.Contains(cs.partitions.peek(d.Partition).damaged, r.ID) {
			ids = append(ids, r.ID)
		}
	}
	return ids
}

// due reports whether a partition should be compared now.
func (cs *comparisons) due(d *kv.Descriptor) bool {
	p, wait := d.Partition, cs.env.opts.CompareEvery
	if at, ok := cs.state.compared.agreedAt[p]; ok && cs.age(at) < wait && !cs.suspected[p] {
		return false
	}
	_, alarmed := cs.state.compared.alarms[p]
	ps := cs.partitions.peek(p)
	if len(d.Replicas) == 1 && !alarmed || ps.leader == 0 || ps.operator != nil || cs.state.dropped(d) {
		return false
	}
	last, tried := cs.unsettled[p]
	switch {
	case !tried:
		_, compared := cs.state.compared.agreedAt[p]
		return compared || alarmed || cs.suspected[p] || !cs.growing(&ps.split)
	case last.generation != d.Generation || !slices.Equal(last.expected, cs.reachable(d)):
		// Other replicas would take part now, so the last result says little about the next.
		wait = cs.delay()
	case last.timeouts > 0:
		wait = min(wait, cs.delay()<<min(last.timeouts-1, 8))
	case alarmed:
		wait = min(wait, alarmRecheck)
	}
	return time.Duration(cs.env.listened-last.at) >= wait
}

// growing reports whether a partition that a split has created is still being loaded. A comparison
// would slow the load, and miss most of its data (rule Y1).
func (cs *comparisons) growing(h *splitHistory) bool {
	until := h.uncomparedAt.Add(min(compareGrowingMax, cs.env.opts.CompareEvery))
	return h.uncomparedAt != 0 && h.grewAt != 0 && cs.env.now < min(h.grewAt.Add(cs.delay()), until)
}

// busy reports whether one of d's nodes takes part in a running comparison (rule Y2).
func (cs *comparisons) busy(d *kv.Descriptor) bool {
	for _, c := range cs.running {
		for _, r := range d.Replicas {
			if _, ok := c.desc.ReplicaOn(r.Node); ok {
				return true
			}
		}
	}
	return false
}

func (cs *comparisons) start(d *kv.Descriptor) {
	cs.started++
	// The counter starts over with each leader. The term keeps a late checksum for an earlier
	// leader's comparison from matching this one.
	id := comparisonBits | uint64(cs.env.term)<<24 | cs.started&(1<<24-1)
	cs.running = append(cs.running, &comparison{
		id:          id,
		desc:        d,
		expected:    cs.reachable(d),
		sums:        map[kv.ReplicaID]uint64{},
		respondedAt: cs.env.listened,
	})
	if d.Partition == kv.SystemPartition {
		cs.env.propose(&markComparison{ID: id})
		return
	}
	leader := cs.partitions.peek(d.Partition).leader
	cs.env.sink.Order(leader, Order{Compare: &CompareOrder{Partition: d.Partition, ID: id}})
}

// Checksum handles a replica's checksum.
func (m *Machine) Checksum(from kv.NodeID, sum *Checksum) {
	if m.lead != nil {
		m.lead.comparisons.receive(from, sum)
	}
}

func (cs *comparisons) receive(from kv.NodeID, sum *Checksum) {
	if _, ok := cs.state.partition(sum.Partition); ok && sum.ID == 0 && !cs.suspected[sum.Partition] {
		cs.forget(sum.Partition)
		cs.suspected[sum.Partition] = true
		cs.prioritize(sum.Partition)
	}
	for _, c := range cs.running {
		sameDescriptor := c.desc.Partition == sum.Partition && c.desc.Generation == sum.Generation
		if c.id != sum.ID || !sameDescriptor || c.desc.NodeOf(sum.Replica) != from {
			continue
		}
		// An order that arrives twice puts the same ID at two indexes (rule Y3).
		if sum.Index > c.index {
			c.index = sum.Index
			clear(c.sums)
		}
		c.respondedAt = cs.env.listened
		if sum.Index == c.index && !sum.Pending {
			c.sums[sum.Replica] = sum.Hash
		}
	}
}

// finish records the result of a comparison and returns true, unless more checksums may arrive.
// Replicas report while they read, so the timeout need not depend on the partition's size. It grows
// after each failure, for the sake of a replica that is always behind.
func (cs *comparisons) finish(c *comparison) bool {
	p, now := c.desc.Partition, cs.env.listened
	if d, ok := cs.state.partition(p); !ok || d.Generation != c.desc.Generation {
		return true
	}
	last := unsettled{at: now, generation: c.desc.Generation, expected: c.expected}
	if slices.ContainsFunc(c.expected, func(id kv.ReplicaID) bool { _, ok := c.sums[id]; return !ok }) {
		last.timeouts = cs.unsettled[p].timeouts + 1
		if now < c.respondedAt.Add(cs.env.opts.SuspectAfter*time.Duration(min(last.timeouts, 20))) {
			return false
		}
	}
	cs.unsettled[p] = last
	a := cs.state.compared.judge(c.desc, c.sums)
	if a.text == "" && len(c.sums) < len(c.desc.Replicas) {
		return true // the missing replica may be the one that differs (rule Y4)
	}
	cs.env.propose(&recordComparison{
		Partition:  p,
		Generation: c.desc.Generation,
		At:         kv.MakeTimestamp(cs.oracle.clock, 0),
		Alarm:      a,
	})
	return true
}

// pin keeps the partitions with an alarm from moving for balance, even while comparisons are off. A
// move would replace a replica that may be right with a copy of the leader's, and another leader
// would serve other data than the one that the operator has chosen (rule Y6).
func (cs *comparisons) pin() {
	for _, p := range sortedKeys(cs.state.compared.alarms) {
		if _, ok := cs.state.partition(p); ok {
			ps := cs.partitions.edit(p)
			until := cs.env.now.Add(cs.env.opts.OperatorPause)
			ps.pinnedUntil = max(ps.pinnedUntil, until)
			ps.place.cooldownUntil = max(ps.place.cooldownUntil, until)
		}
	}
}

// enforce acts on a partition's alarm. It orders the outvoted replicas to stop until they are
// reported as damaged, but only if the other voters can replace them (rule Y7).
func (cs *comparisons) enforce(p kv.PartitionID) {
	d, ok := cs.state.partition(p)
	if !ok {
		return
	}
	ps := cs.partitions.peek(p)
	var stop []kv.Replica
	healthy := 0
	for _, r := range d.Replicas {
		switch {
		case slices.Contains(ps.damaged, r.ID):
		case slices.Contains(cs.state.compared.alarms[p].outvoted, r.ID):
			stop = append(stop, r)
		case r.Role == kv.RoleVoter && cs.nodes.liveness(r.Node) == kv.NodeLive:
			healthy++
		}
	}
	if healthy > voters(d)/2 {
		for _, r := range stop {
			cs.env.sink.Order(r.Node, Order{Stop: &ReplicaRef{Partition: p, Replica: r.ID}})
		}
	}
}
