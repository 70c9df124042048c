package node

import (
	"github.com/kvd-db/kvd/kv"
)

// closedReceiver tracks the closed timestamps that leaders on other nodes have published for this
// loop's partitions.
type closedReceiver struct {
	loop       *loop
	sources    map[closedLoop]*closedSource
	partitions map[kv.PartitionID]*closedPartition // includes partitions whose replica does not exist yet
}

// closedLoop identifies an event loop of another node.
type closedLoop struct {
	node kv.NodeID
	loop int
}

// closedSource is the state of one sender's table: the set of partitions for which it publishes a
// common closed timestamp. The table consists of the partitions whose source field points here.
type closedSource struct {
	epoch, seq uint64
	lost       bool         // a message was missed; ignore the rest until the table is resent
	t          kv.Timestamp // closed timestamp of all partitions in the table
}

// closedPartition is the closed timestamp state of one partition. A closed timestamp stays closed
// forever. The only question is whether the local replica has applied enough to use it.
type closedPartition struct {
	source *closedSource // the sender whose timestamp applies; nil if none
	term   kv.Term
	newest closedAt // if source is set, its timestamp replaces newest.t
	older  closedAt // an earlier timestamp and index, which a lagging replica reaches sooner; zero if none

	replica kv.ReplicaID // the local replica that reached refers to
	reached kv.Timestamp // highest closed timestamp that the replica can serve
}

// closedAt is a closed timestamp and the log index that a replica must have applied to use it.
type closedAt struct {
	t     kv.Timestamp
	index kv.LogIndex
}

const closedPartitionsMax = 1 << 20 // maximum number of tracked partitions

func (x *closedPartition) current() closedAt {
	if x.source != nil {
		return closedAt{x.source.t, x.newest.index}
	}
	return x.newest
}

// updateReached advances reached to the highest closed timestamp whose index r has applied.
func (x *closedPartition) updateReached(r *replica) {
	if r == nil {
		return
	}
	if id := r.group.Replica(); id != x.replica {
		x.replica = id
		x.reached = 0
	}
	applied := r.group.Applied()
	for _, at := range [2]closedAt{x.older, x.current()} {
		if at.t > x.reached && applied >= at.index {
			x.reached = at.t
		}
	}
	if x.older.t <= x.reached {
		x.older = closedAt{}
	}
}

// change prepares for an update of x.newest. It saves the current closed timestamp and its index in
// x.older, if that is unset and the replica has not applied the index yet.
//
// Under steady writes, every round publishes a higher index. A follower that always lags by more
// than a round would never reach the newest one, and so could serve nothing new. older gives it a
// target that stands still until it is reached.
func (x *closedPartition) change(r *replica) {
	x.updateReached(r)
	if now := x.current(); x.older.t == 0 && now.t > x.reached {
		x.older = now
	}
}

// closedOn returns the highest timestamp at which follower r may serve reads, or 0 if there is
// none.
func (h *closedReceiver) closedOn(r *replica) kv.Timestamp {
	x := h.partitions[r.group.Partition()]
	if x == nil {
		return 0
	}
	x.updateReached(r)
	return x.reached
}

// receive applies a closed timestamp update from another node.
func (h *closedReceiver) receive(from kv.NodeID, m *Closed) {
	at := closedLoop{from, m.Loop}
	s := h.sources[at]
	if s == nil {
		s = &closedSource{}
		h.sources[at] = s
	}
	switch {
	case m.Epoch < s.epoch, m.Epoch == s.epoch && m.Seq <= s.seq:
		return // stale or duplicate
	case m.Epoch > s.epoch:
		h.endSource(s)
		*s = closedSource{epoch: m.Epoch}
	}
	// The missed message may have raised a partition's index or withdrawn the partition. Pairing a
	// later timestamp with the old index would let a follower serve a read without some of its
	// commits. The timestamps that were received before the gap remain valid.
	if s.lost || m.Seq != s.seq+1 {
		h.endSource(s)
		s.lost = true
		h.loop.send(from, Message{ClosedGap: &ClosedGap{Loop: m.Loop, Epoch: m.Epoch}})
		return
	}
	s.seq = m.Seq
	// The timestamp advances last. Until then, endPartition and change see the old one, which is
	// the one that belongs to the old indexes.
	for _, p := range m.Removed {
		if x := h.partitions[p]; x != nil && x.source == s {
			h.endPartition(p, x)
		}
	}
	for i := range m.Changed {
		if h.loop.owns(m.Changed[i].Partition) {
			h.change(s, &m.Changed[i])
		}
	}
	h.loop.observe(m.Timestamp)
	s.t = max(s.t, m.Timestamp)
}

func (h *closedReceiver) change(s *closedSource, c *ClosedPartition) {
	r, x := h.loop.replicas[c.Partition], h.partitions[c.Partition]
	if r != nil && c.Term < r.group.Term() || x != nil && c.Term < x.term {
		// The update is from a deposed leader, so its index is ignored. The sender's later
		// timestamps depend on that index and must not be paired with the previous one.
		if x != nil && x.source == s {
			h.endPartition(c.Partition, x)
		}
		return
	}
	if x == nil {
		if len(h.partitions) >= closedPartitionsMax {
			return
		}
		x = &closedPartition{}
		h.partitions[c.Partition] = x
	}
	x.change(r)
	x.source = s
	x.term = c.Term
	x.newest = closedAt{index: c.Index}
}

// endSource stops applying a sender's closed timestamps to any of its partitions. The iteration
// order has no visible effect.
func (h *closedReceiver) endSource(s *closedSource) {
	for p, x := range h.partitions {
		if x.source == s {
			h.endPartition(p, x)
		}
	}
}

// endPartition stops applying a sender's later closed timestamps to a partition, which keeps its
// current one.
func (h *closedReceiver) endPartition(p kv.PartitionID, x *closedPartition) {
	x.newest = x.current()
	x.source = nil
	h.forget(p)
}

// forget drops the state of a partition that has neither a sender nor a local replica.
func (h *closedReceiver) forget(p kv.PartitionID) {
	if x := h.partitions[p]; x != nil && x.source == nil && h.loop.replicas[p] == nil {
		delete(h.partitions, p)
	}
}
