package core

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// This file measures the wall clocks of the nodes (rule T1). All times are in milliseconds. Each
// clock is kept as its offset from this node's monotonic clock, so that a reading does not age.

// ClockSink is a Sink that carries the messages by which nodes compare their clocks. With any other
// Sink the machine takes its own wall clock for the majority.
type ClockSink interface {
	Sink
	QueryClock(to kv.NodeID, q ClockQuery)
	ReplyClock(to kv.NodeID, r ClockReply)
}

// ClockQuery asks a node for its clocks.
type ClockQuery struct {
	Incarnation uint64     // of the sender, set and checked by its node
	Sent        kv.Instant // on the sender's monotonic clock
}

// ClockReply answers a ClockQuery.
type ClockReply struct {
	Query ClockQuery
	Wall  int64 // ms since the Unix epoch
	// Term is that of the core's leader from which the sender has its cluster time. If it is 0, the
	// sender has none, and the remaining fields are unset.
	Term    kv.Term
	Age     time.Duration // since that leader last updated it
	Steady  int64         // cluster time without its recorded steps, in ms
	Trust   uint8
	Jump    int64 // ms by which the majority of the wall clocks is ahead of cluster time
	JumpAge time.Duration
}

const (
	queryEvery = time.Second
	// queryAgainAfter replaces queryEvery while a voter knows no cluster time: draws may be waiting.
	queryAgainAfter = 100 * time.Millisecond
	// roundTripMax is the longest round trip that still measures a clock. It allows for voters on
	// different continents.
	roundTripMax = 500 * time.Millisecond
	readingKeep  = 10 * time.Second
	driftMax     = int64(kv.ClockDriftMax / time.Millisecond)
	// wallMax, in the year 2198, keeps every difference of two times within a time.Duration.
	wallMax = 7_200_000_000_000
)

// readings are the wall clocks that this node knows.
type readings struct {
	now      kv.Instant // of the last tick or reply
	ticked   bool
	own      int64 // offset of this node's wall clock
	previous int64 // its offset at the last tick
	peers    map[kv.NodeID]reading
	queryAt  kv.Instant
}

type reading struct {
	offset int64
	at     kv.Instant
}

func millis(t kv.Instant) int64 { return time.Duration(t).Milliseconds() }

func duration(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }

func abs(x int64) int64 { return max(x, -x) }

// tick reads this node's wall clock. A pause between the reads of the two clocks looks like a
// forward jump, so the lower offset of two ticks counts.
func (r *readings) tick(now kv.Instant, wallMillis int64) {
	offset := min(max(wallMillis, 1), wallMax) - millis(now)
	own := min(offset, r.previous)
	if !r.ticked {
		own = offset
	}
	if !r.ticked || abs(own-r.own) > driftMax {
		r.queryAt = now // the other clocks may have jumped as well
	}
	r.now, r.ticked, r.own, r.previous = now, true, own, offset
}

// measured returns the offset of a clock that was read at some moment of a round trip. It keeps
// the previous estimate as far as the round trip allows, so that a delayed message moves nothing.
func measured(clock int64, sent, received kv.Instant, previous int64, known bool) int64 {
	low, high := clock-millis(received), clock-millis(sent)
	if !known || previous < low-driftMax || previous > high+driftMax {
		return (low + high) / 2
	}
	return min(max(previous, low), high)
}

// wallOf returns the wall clock of a node, if it was measured lately.
func (m *Machine) wallOf(n kv.NodeID) (int64, bool) {
	r := &m.clock.readings
	if n == m.opts.Self {
		return millis(r.now) + r.own, r.ticked
	}
	p, ok := r.peers[n]
	return millis(r.now) + p.offset, ok && r.now < p.at.Add(readingKeep)
}

// voterClocks returns the known wall clocks of the core's voters in ascending order, and the number
// of voters.
func (m *Machine) voterClocks(buf []int64) (walls []int64, voters int) {
	d, ok := m.state.partition(kv.SystemPartition)
	if !ok || m.clock.sink == nil {
		own, _ := m.wallOf(m.opts.Self)
		return append(buf, own), 1
	}
	for _, r := range d.Replicas {
		if r.Role != kv.RoleVoter {
			continue
		}
		voters++
		if wall, ok := m.wallOf(r.Node); ok {
			buf = append(buf, wall)
		}
	}
	slices.Sort(buf)
	return buf, voters
}

func median(sorted []int64) int64 { return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2 }

// majorityTime returns the median of the largest group of clocks that agree with each other, if
// that group is a majority of the voters. Of two such groups the closer one counts.
func majorityTime(walls []int64, voters int) (int64, bool) {
	for size := len(walls); size > voters/2; size-- {
		var best []int64
		spread := driftMax + 1
		for i := 0; i+size <= len(walls); i++ {
			if s := walls[i+size-1] - walls[i]; s < spread {
				best, spread = walls[i:i+size], s
			}
		}
		if best != nil {
			return median(best), true
		}
	}
	return 0, false
}

// queryClocks asks the other nodes for their clocks when that is due. Members of the core ask each
// other. The leader asks all nodes, so that the status can name any wrong clock.
func (m *Machine) queryClocks() {
	c := m.clock
	d, ok := m.state.partition(kv.SystemPartition)
	if c.sink == nil || !ok || !c.ticked || c.now < c.queryAt {
		return
	}
	if _, member := d.ReplicaOn(m.opts.Self); !member && m.lead == nil {
		return
	}
	if c.queryAt = c.now.Add(queryEvery); c.cluster.term == 0 && m.state.version >= kv.VersionClocks {
		c.queryAt = c.now.Add(queryAgainAfter)
	}
	m.state.nodes.Ascend(func(n kv.NodeInfo) bool {
		if _, member := d.ReplicaOn(n.ID); n.ID != m.opts.Self && !n.Replaced && (member || m.lead != nil) {
			c.sink.QueryClock(n.ID, ClockQuery{Sent: c.now})
		}
		return true
	})
	for _, n := range sortedKeys(c.peers) {
		if _, fresh := m.wallOf(n); !fresh {
			delete(c.peers, n)
		}
	}
}

// ClockQuery answers another node's query.
func (m *Machine) ClockQuery(now kv.Instant, from kv.NodeID, q ClockQuery) {
	c := m.clock
	if c.sink == nil || !c.ticked {
		return
	}
	r := ClockReply{Query: q, Wall: millis(now) + c.own}
	if k := &c.cluster; k.term != 0 {
		r.Term, r.Age, r.Steady = k.term, time.Duration(now-k.updatedAt), millis(now)+k.offset
		r.Trust, r.Jump, r.JumpAge = uint8(k.trust), k.jump, time.Duration(now-k.jumpAt)
	}
	c.sink.ReplyClock(from, r)
}

// ClockReply takes the answer to a query of this process.
func (m *Machine) ClockReply(now kv.Instant, from kv.NodeID, r ClockReply) {
	c, sent := m.clock, r.Query.Sent
	if !c.ticked || now < sent || now > sent.Add(roundTripMax) {
		return
	}
	c.now = now
	old, known := c.peers[from]
	c.peers[from] = reading{measured(min(max(r.Wall, 1), wallMax), sent, now, old.offset, known), now}

	// Rule T3: the newest word of the newest leader counts.
	k, updatedAt := &c.cluster, sent.Add(-r.Age)
	leads := m.lead != nil && k.term == m.lead.env.term
	if r.Term != 0 && !leads && (r.Term > k.term || r.Term == k.term && updatedAt > k.updatedAt) {
		*k = clusterClock{
			term: r.Term, updatedAt: updatedAt, offset: measured(r.Steady, sent, now, k.offset, k.term != 0),
			trust: trust(r.Trust), jump: r.Jump, jumpAt: now.Add(-r.JumpAge),
		}
	}
	if m.lead != nil {
		m.keepTime()
	}
}
