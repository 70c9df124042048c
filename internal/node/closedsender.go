package node

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// Closed publishes the closed timestamp of the partitions that the sender leads (rule G1). The
// receiver keeps a table of partitions for each sender. A Closed message carries the changes to
// that table, and its Timestamp applies to the whole table, so an idle partition adds nothing to
// the message.
type Closed struct {
	Loop, Loops int    // the sender's loop and loop count; each loop has its own table
	Epoch       uint64 // epoch of the table; a higher epoch starts with an empty table
	Seq         uint64 // sequence number within the epoch, from 1, without gaps
	// Timestamp is closed in every partition that is in the table after this message: a replica
	// that has applied the partition's Index has every commit at or below Timestamp. It is 0,
	// meaning unchanged, if the changes continue in the next message.
	Timestamp kv.Timestamp
	Removed   []kv.PartitionID  // processed first
	Changed   []ClosedPartition // processed second; may add a removed partition again
}

// ClosedPartition is one of the partitions to which the timestamp in a sender's Closed messages
// applies.
type ClosedPartition struct {
	Partition kv.PartitionID
	Term      kv.Term     // term of the sending leader
	Index     kv.LogIndex // last index proposed when the timestamp was closed
}

// ClosedGap is the response to a Closed message that arrived out of sequence. It makes the sender
// resend the whole table under a new epoch.
type ClosedGap struct {
	Loop  int // the loop that sent the Closed message
	Epoch uint64
}

const (
	closedEvery     = kv.Instant(200 * time.Millisecond)
	closedIdleEvery = kv.Instant(time.Second) // interval between rounds while no partition is active
	// closedConfirmTimeout is how long a round waits for its leaders to be confirmed, apart from the
	// distance of their followers.
	closedConfirmTimeout = 100 * time.Millisecond
	closedChangesMax     = 1 << 13 // changes per message; removals have the same limit
)

// closedSender closes timestamps for the partitions that this loop leads. It works in rounds. A
// round requests one timestamp for all partitions, waits until each active partition has closed it,
// checks the leaderships, and publishes it. Rounds do not overlap, so each round includes everything
// from the previous one.
//
// Invariant: the index published for a partition is that of the last entry proposed by the end of
// the latest round, and the leader had no successor when that round's timestamp was allocated (G1).
type closedSender struct {
	loop       *loop
	proposer   *proposer
	timestamps *timestampRequests
	began      kv.Instant   // start of the latest round
	requesting bool         // waiting for the oracle to allocate the timestamp to close
	t          kv.Timestamp // timestamp of the current round once allocated; otherwise 0
	left       int          // number of partitions that have not closed t yet
	checked    int          // number of partitions in led that need no further confirmation for t
	confirmBy  kv.Instant   // when the round gives up on the others
	newest     kv.Timestamp // latest published timestamp
	led        []ledPartition
	peers      []*closedPeer // sorted by node
	epoch      uint64        // highest epoch used for any peer; starts from the incarnation
}

// ledPartition is a partition that this loop leads, with the state last published to its followers.
// Most partitions are idle, so the fields that every round reads are stored contiguously.
type ledPartition struct {
	rep   *replica
	term  kv.Term
	guard replication.Guard // the lease as of the last check
	index kv.LogIndex       // published index; 0 if not published
	nodes []kv.NodeID       // nodes that it was published to
}

// closedPeer is a node with followers of partitions that this loop leads.
type closedPeer struct {
	node       kv.NodeID
	epoch, seq uint64
	restart    bool // resend the peer's whole table of partitions under a new epoch
	changed    []ClosedPartition
	removed    []kv.PartitionID
	published  int // number of partitions in the peer's table
}

// tick starts a round of closing a timestamp when one is due.
func (c *closedSender) tick() {
	if c.loop.now < c.began+closedEvery || c.requesting || c.t != 0 || len(c.led) == 0 {
		return
	}
	if c.loop.now < c.began+closedIdleEvery && !slices.ContainsFunc(c.loop.active, closes) {
		// Run rounds less often when idle: a round visits every partition, and sleeping ones have
		// nothing new.
		return
	}
	c.began = c.loop.now
	c.requesting = true
	c.timestamps.addRound()
}

// closes reports whether r closes timestamps, which only the leader of an ordinary partition does.
func closes(r *replica) bool { return r.leading && r.timestamped != nil }

// timestampReceived receives the round's timestamp t from the oracle and tells the active
// partitions to close it. Inactive partitions have no timestamp requests in flight, so t is already
// closed for them.
func (c *closedSender) timestampReceived(t kv.Timestamp) {
	c.requesting = false
	c.t = t
	if !c.loop.cfg.Leases {
		c.checked = 0
		c.confirmBy = c.loop.now.Add(closedConfirmTimeout + 2*c.loop.groups.Farthest())
		for i := range c.led {
			c.led[i].rep.group.Poll()
		}
	}
	for _, r := range c.loop.active {
		if !closes(r) {
			continue
		}
		r.closing = true
		c.left++
		invariant.Check(r.timestamped.Close(t), "partition %d closes one timestamp at a time", r.group.Partition())
	}
}

// closedBy records that r has closed the round's timestamp or has lost its leadership.
func (c *closedSender) closedBy(r *replica) {
	if r.closing {
		r.closing = false
		c.left--
	}
}

// leads registers a partition that this loop has started to lead.
func (c *closedSender) leads(r *replica) {
	r.republish = true
	c.led = append(c.led, ledPartition{rep: r, term: r.term})
}

// publish completes a round once all partitions have closed its timestamp. It first proposes the
// commands that they have queued.
func (c *closedSender) publish() {
	if c.t == 0 || c.left > 0 || c.awaitsConfirmations() {
		return
	}
	c.proposer.propose() // commands queued during the last Drain
	c.loop.groups.Drain()
	kept := c.led[:0]
	for i := range c.led {
		if e := &c.led[i]; c.refresh(e) {
			kept = append(kept, *e)
		}
	}
	clear(c.led[len(kept):])
	c.led = kept
	for _, p := range c.peers {
		if p.restart {
			c.restart(p)
		}
		c.send(p, c.t)
	}
	c.newest = c.t
	c.t = 0
}

// awaitsConfirmations reports whether a leader may still be confirmed for the round's timestamp.
func (c *closedSender) awaitsConfirmations() bool {
	for ; c.loop.now < c.confirmBy && c.checked < len(c.led); c.checked++ {
		if e := &c.led[c.checked]; e.rep.leading && !c.confirmed(e) {
			return true
		}
	}
	return false
}

// confirmed reports whether a partition's leader had no successor when the round's timestamp was
// allocated.
func (c *closedSender) confirmed(e *ledPartition) bool {
	if !e.rep.republish && e.guard.Holds(c.loop.now) {
		return true
	}
	var leased bool
	e.guard, leased = e.rep.group.Guard()
	return leased || e.rep.group.Confirmed().Observed >= c.t
}

// byPartition returns the closed timestamps of the partitions that this loop leads.
func (c *closedSender) byPartition() map[kv.PartitionID]kv.Timestamp {
	all := make(map[kv.PartitionID]kv.Timestamp, len(c.led))
	for i := range c.led {
		if e := &c.led[i]; e.index != 0 && e.rep.leading && e.rep.term == e.term {
			all[e.rep.group.Partition()] = c.newest
		}
	}
	return all
}

// refresh updates the published state of one partition and reports whether this loop still leads
// it.
func (c *closedSender) refresh(e *ledPartition) bool {
	r := e.rep
	if !r.leading || r.term != e.term {
		c.withdraw(e)
		return false
	}
	if r.mayBeFrozen() { // the merged partition may already accept writes (rule X12)
		c.withdraw(e)
		return true
	}
	// A successor may be committing at or below the round's timestamp.
	if !c.confirmed(e) {
		c.withdraw(e)
		return true
	}
	if e.index != 0 && !r.active && !r.republish && !r.queued && r.rejected == nil {
		return true // idle: nothing was proposed since the last round
	}
	if r.queued || r.rejected != nil {
		c.withdraw(e) // Raft is not accepting proposals right now
		return true
	}
	index := r.group.LastProposed()
	if index != e.index || r.republish {
		c.publishAt(e, index)
	}
	return true
}

// withdraw stops publishing closed timestamps for a partition, by removing it from the peers'
// tables.
func (c *closedSender) withdraw(e *ledPartition) {
	if e.index == 0 {
		return
	}
	e.index = 0
	for _, id := range e.nodes {
		c.remove(id, e.rep.group.Partition())
	}
}

func (c *closedSender) remove(id kv.NodeID, p kv.PartitionID) {
	to := c.peer(id)
	to.removed = append(to.removed, p)
	to.published--
}

// publishAt tells all other nodes with a replica of a partition which log index they must apply
// before they can use the published closed timestamps.
func (c *closedSender) publishAt(e *ledPartition, index kv.LogIndex) {
	g, had := e.rep.group, e.nodes
	if e.index == 0 {
		had = nil
	}
	if e.rep.republish {
		e.rep.republish = false
		e.nodes = make([]kv.NodeID, 0, len(g.Descriptor().Replicas))
		for _, x := range g.Descriptor().Replicas {
			if x.Node != c.loop.id.Node {
				e.nodes = append(e.nodes, x.Node)
			}
		}
	}
	for _, id := range had {
		if !slices.Contains(e.nodes, id) {
			c.remove(id, g.Partition())
		}
	}
	for _, id := range e.nodes {
		to := c.peer(id)
		to.changed = append(to.changed, ClosedPartition{Partition: g.Partition(), Term: e.term, Index: index})
		if !slices.Contains(had, id) {
			to.published++
		}
	}
	e.index = index
}

func (c *closedSender) peer(id kv.NodeID) *closedPeer {
	i, ok := slices.BinarySearchFunc(c.peers, id, func(p *closedPeer, id kv.NodeID) int {
		return int(p.node) - int(id)
	})
	if !ok {
		c.peers = slices.Insert(c.peers, i, &closedPeer{node: id, restart: true})
	}
	return c.peers[i]
}

// peerLost schedules a resend of all published partitions to a node that may have missed a message.
func (c *closedSender) peerLost(id kv.NodeID) {
	for _, p := range c.peers {
		p.restart = p.restart || p.node == id
	}
}

func (c *closedSender) restart(p *closedPeer) {
	c.epoch++
	p.epoch = c.epoch
	p.seq = 0
	p.restart = false
	p.changed = p.changed[:0]
	p.removed = p.removed[:0]
	p.published = 0
	for i := range c.led {
		if e := &c.led[i]; e.index != 0 && slices.Contains(e.nodes, p.node) {
			p.published++
			p.changed = append(p.changed, ClosedPartition{
				Partition: e.rep.group.Partition(),
				Term:      e.term,
				Index:     e.index,
			})
		}
	}
}

// send sends the pending changes and the timestamp to a peer, in as many messages as needed.
func (c *closedSender) send(p *closedPeer, t kv.Timestamp) {
	if p.published+len(p.changed)+len(p.removed) == 0 {
		return
	}
	for {
		p.seq++
		m := &Closed{Loop: c.loop.id.Loop, Loops: c.loop.id.Loops, Epoch: p.epoch, Seq: p.seq}
		m.Removed, p.removed = firstOf(p.removed)
		if len(p.removed) == 0 {
			m.Changed, p.changed = firstOf(p.changed)
		}
		// The timestamp applies to the peer's whole table, so only the last message may carry it.
		if len(p.changed)+len(p.removed) == 0 {
			m.Timestamp = t
		}
		c.loop.send(p.node, Message{Closed: m})
		if m.Timestamp != 0 {
			p.changed = nil
			p.removed = nil
			return
		}
	}
}

func firstOf[T any](all []T) (first, rest []T) {
	k := min(len(all), closedChangesMax)
	if k == 0 {
		return nil, nil
	}
	return all[:k:k], all[k:]
}

// missed handles a ClosedGap by scheduling a full resend to its sender.
func (c *closedSender) missed(from kv.NodeID, g *ClosedGap) {
	for _, p := range c.peers {
		p.restart = p.restart || p.node == from && p.epoch == g.Epoch && g.Loop == c.loop.id.Loop
	}
}
