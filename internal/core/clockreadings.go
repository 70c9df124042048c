package core

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// This file measures the wall clocks of the nodes, whose majority determines the time (rule T1).
// All times are in milliseconds. Each clock is stored as an offset from this node's monotonic
// clock, so a reading stays valid as time passes.

// ClockQuery requests a node's wall clock and its copy of cluster time.
type ClockQuery struct {
	Incarnation uint64     // sender's incarnation, set and checked by its node
	Sent        kv.Instant // send time on the sender's monotonic clock
}

// ClockReply is the response to a ClockQuery.
type ClockReply struct {
	Query ClockQuery
	Wall  int64 // ms since the Unix epoch
	// Term is the term of the core leader from which the sender's copy of cluster time originates.
	// If it is 0, the sender has no copy, and the remaining fields are unset.
	Term    kv.Term
	Age     time.Duration // time since that leader last updated the copy
	Steady  int64         // cluster time minus its recorded forward steps, in ms
	Trust   uint8
	Jump    int64 // ms by which the majority of the wall clocks is ahead of cluster time
	JumpAge time.Duration
}

const (
	queryEvery = time.Second
	// queryAgainAfter replaces queryEvery while a voter has no cluster time, because timestamp
	// requests may be waiting.
	queryAgainAfter = 100 * time.Millisecond
	// roundTripMax is the longest round trip that still yields a valid reading. It allows for
	// voters on different continents.
	roundTripMax = 500 * time.Millisecond
	readingKeep  = 10 * time.Second
	driftMax     = int64(kv.ClockDriftMax / time.Millisecond)
	// wallMax caps wall clock readings at the year 2198, so that the difference of any two times
	// fits in a time.Duration.
	wallMax = 7_200_000_000_000
)

// readings holds this node's latest measurements of the wall clocks.
type readings struct {
	now      kv.Instant // time of the last tick or reply
	ticked   bool
	own      int64 // this node's wall clock minus its monotonic clock, in ms
	previous int64 // unfiltered wall clock offset at the last tick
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

// tick records a reading of this node's wall clock. A pause between reading the monotonic clock and
// the wall clock looks like a forward jump, so tick uses the lower offset of the last two ticks.
func (r *readings) tick(now kv.Instant, wallMillis int64) {
	offset := min(max(wallMillis, 1), wallMax) - millis(now)
	own := min(offset, r.previous)
	if !r.ticked {
		own = offset
	}
	if !r.ticked || abs(own-r.own) > driftMax {
		r.queryAt = now // this clock is new or has jumped, so read the others now
	}
	r.now = now
	r.ticked = true
	r.own = own
	r.previous = offset
}

// measured returns the offset of a remote clock that was read at an unknown moment during a round
// trip. It stays as close to the previous estimate as the round trip allows, so that a delayed
// message does not shift the estimate.
func measured(clock int64, sent, received kv.Instant, previous int64, known bool) int64 {
	low, high := clock-millis(received), clock-millis(sent)
	if !known || previous < low-driftMax || previous > high+driftMax {
		return (low + high) / 2
	}
	return min(max(previous, low), high)
}

// wallOf returns the wall clock of a node, and whether the reading is recent.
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
	if !ok || m.opts.ownClockOnly {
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
// that group is a majority of the voters. Among groups of equal size, it uses the group with the
// smallest spread.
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

// queryClocks sends clock queries when they are due. Members of the core query each other. The
// leader queries all nodes, so that the status can report any wrong clock.
func (m *Machine) queryClocks() {
	c := m.clock
	d, ok := m.state.partition(kv.SystemPartition)
	if !ok || !c.ticked || c.now < c.queryAt {
		return
	}
	if _, member := d.ReplicaOn(m.opts.Self); !member && m.lead == nil {
		return
	}
	c.queryAt = c.now.Add(queryEvery)
	if c.cluster.term == 0 {
		c.queryAt = c.now.Add(queryAgainAfter)
	}
	m.state.nodes.Ascend(func(n kv.NodeInfo) bool {
		if _, member := d.ReplicaOn(n.ID); n.ID != m.opts.Self && !n.Replaced && (member || m.lead != nil) {
			m.sink.QueryClock(n.ID, ClockQuery{Sent: c.now})
		}
		return true
	})
	for _, n := range sortedKeys(c.peers) {
		if _, fresh := m.wallOf(n); !fresh {
			delete(c.peers, n)
		}
	}
}

// ClockQuery replies to another node's clock query.
func (m *Machine) ClockQuery(now kv.Instant, from kv.NodeID, q ClockQuery) {
	c := m.clock
	if !c.ticked {
		return
	}
	r := ClockReply{Query: q, Wall: millis(now) + c.own}
	if k := &c.cluster; k.term != 0 {
		r.Term = k.term
		r.Age = time.Duration(now - k.updatedAt)
		r.Steady = millis(now) + k.offset
		r.Trust = uint8(k.trust)
		r.Jump = k.jump
		r.JumpAge = time.Duration(now - k.jumpAt)
	}
	m.sink.ReplyClock(from, r)
}

// ClockReply handles the reply to a clock query that this process sent.
func (m *Machine) ClockReply(now kv.Instant, from kv.NodeID, r ClockReply) {
	c, sent := m.clock, r.Query.Sent
	if !c.ticked || now < sent || now > sent.Add(roundTripMax) {
		return
	}
	c.now = now
	old, known := c.peers[from]
	c.peers[from] = reading{measured(min(max(r.Wall, 1), wallMax), sent, now, old.offset, known), now}

	// Keep the newest copy of cluster time from the newest leader (rule T3). The age counts back
	// from when the query was sent, which errs toward older. A copy that two nodes pass back and
	// forth therefore never looks newer than it is.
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
