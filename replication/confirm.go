package replication

import (
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/kvd-db/kvd/kv"
)

// confirmation proves without a clock that a leader had no successor when a round began (L19). The
// proof normally comes from the exchanges between nodes (rounds.go), and otherwise from Raft's
// ReadIndex, which costs messages for this partition alone.
type confirmation struct {
	group     *Group
	confirmed Round
	wanted    uint64     // newest round that a caller waits for
	reported  uint64     // newest round passed to Env.Confirmed
	viaRaft   uint64     // newest round passed to ReadIndex
	deadline  kv.Instant // when ReadIndex takes over from the exchanges; 0 if none is awaited
	timeout   time.Duration
	listed    bool // the group is in rounds.waiting
}

func (c *confirmation) end() { *c = confirmation{group: c.group, listed: c.listed} }

// awaitsRaft reports whether a ReadIndex is outstanding, whose heartbeats need Raft's ticks.
func (c *confirmation) awaitsRaft() bool { return c.viaRaft > c.confirmed.Seq }

// Confirm requests a confirmation of the leadership, and returns the number of a round that has not
// begun yet. Env.Confirmed reports that round or a later one, unless the leadership ends first. The
// boolean is false if the replica is not a serving leader.
func (g *Group) Confirm() (uint64, bool) {
	if !g.Serves() {
		return 0, false
	}
	c, rs := &g.lead.confirm, &g.set.rounds
	// A round in flight does not count. A follower may have responded to it and then voted for a
	// successor, which committed a write before the caller's read arrived.
	c.wanted = rs.latest.Seq + 1
	rs.due = true
	if !c.listed {
		c.listed = true
		rs.waiting = append(rs.waiting, g)
	}
	return c.wanted, true
}

// Poll includes the nodes of all voters in the next round, for a caller that then consults Confirmed.
// Unlike Confirm, it never wakes the leader.
func (g *Group) Poll() {
	g.set.rounds.due = true
	g.eachFollower(func(_ kv.ReplicaID, x *exchange) { x.due = true })
}

// Confirmed returns the newest round at whose beginning this leader is known to have had no
// successor.
func (g *Group) Confirmed() Round {
	c := &g.lead.confirm
	if c.confirmed.Seq < g.set.rounds.latest.Seq && c.bindingsCount() {
		c.advance(c.quorumRound(func(id kv.ReplicaID) Round {
			if x := g.exchangeWith(id); x != nil && c.boundIn(id, x.epoch) {
				return x.answered
			}
			return Round{}
		}))
	}
	return c.confirmed
}

// ConfirmedBy reports whether this leader had no successor when node n stated the epoch of its
// promise. That requires the two to form a majority (L125).
func (g *Group) ConfirmedBy(n kv.NodeID, epoch uint64) bool {
	c := &g.lead.confirm
	return c.bindingsCount() && c.hasQuorum(func(id kv.ReplicaID) bool {
		return g.nodeOf(id) == n && c.boundIn(id, epoch)
	})
}

// bindingsCount reports whether a follower's binding ends only with its epoch. A transfer and the
// leader's demotion also release the followers (L11).
func (c *confirmation) bindingsCount() bool {
	g := c.group
	return g.Serves() && !g.lead.lease.givenUp() && slices.Contains(g.conf.Voters, uint64(g.replica))
}

// boundIn reports whether a follower has acknowledged this leader under the given epoch. It has
// then voted for no successor for as long as that epoch has lasted.
func (c *confirmation) boundIn(id kv.ReplicaID, epoch uint64) bool {
	m := c.group.lead.lease.ackOf(id)
	return m != nil && m.term == c.group.status.term && m.epoch == epoch
}

// quorumRound returns the newest round that the leader and enough followers have reached to form a
// majority in both halves of the configuration.
func (c *confirmation) quorumRound(reached func(kv.ReplicaID) Round) Round {
	g := c.group
	result := g.set.rounds.latest
	for _, voters := range [...][]uint64{g.conf.Voters, g.conf.VotersOutgoing} {
		var buf [8]Round
		rounds := buf[:0]
		for _, id := range voters {
			if kv.ReplicaID(id) == g.replica {
				rounds = append(rounds, g.set.rounds.latest)
			} else {
				rounds = append(rounds, reached(kv.ReplicaID(id)))
			}
		}
		slices.SortFunc(rounds, func(a, b Round) int { return cmp.Compare(b.Seq, a.Seq) })
		// The newest rounds come first, so a majority has reached the one in the middle. With three
		// voters at rounds 9, 7 and 4, that is round 7.
		if len(rounds) > 0 && rounds[len(rounds)/2].Seq < result.Seq {
			result = rounds[len(rounds)/2]
		}
	}
	return result
}

// hasQuorum reports whether the leader and the selected followers form a majority in both halves of
// the configuration.
func (c *confirmation) hasQuorum(selected func(kv.ReplicaID) bool) bool {
	g := c.group
	for _, voters := range [...][]uint64{g.conf.Voters, g.conf.VotersOutgoing} {
		n := 0
		for _, id := range voters {
			if kv.ReplicaID(id) == g.replica || selected(kv.ReplicaID(id)) {
				n++
			}
		}
		if len(voters) > 0 && n <= len(voters)/2 {
			return false
		}
	}
	return true
}

func (c *confirmation) advance(r Round) {
	if r.Seq > c.confirmed.Seq {
		c.confirmed = r
	}
}

// ask selects the fewest and nearest followers that can confirm the latest round (L126). It also
// probes those that have not responded lately, so that they can be selected again.
func (c *confirmation) ask(now kv.Instant) {
	g := c.group
	type candidate struct {
		id kv.ReplicaID
		x  *exchange
	}
	var buf [8]candidate
	fit := buf[:0]
	g.eachFollower(func(id kv.ReplicaID, x *exchange) {
		if c.boundIn(id, x.epoch) && !x.overdue(now) {
			fit = append(fit, candidate{id, x})
		} else if now >= x.askedAt.Add(g.set.params.HeartbeatInterval) {
			x.due = true
		}
	})
	slices.SortFunc(fit, func(a, b candidate) int { return a.x.compare(b.x) })
	// Find the shortest prefix of fit that completes a majority. It is empty for a sole voter. A
	// deadline that is already set stays, or a steady stream of new rounds would postpone ReadIndex
	// forever.
	for n := 0; n <= len(fit) && c.bindingsCount(); n++ {
		chosen := func(id kv.ReplicaID) bool {
			return slices.ContainsFunc(fit[:n], func(f candidate) bool { return f.id == id })
		}
		if !c.hasQuorum(chosen) {
			continue
		}
		c.timeout = 0
		for _, f := range fit[:n] {
			f.x.due = true
			c.timeout = max(c.timeout, f.x.timeout())
		}
		c.deadline = cmp.Or(c.deadline, now.Add(c.timeout))
		return
	}
	c.askRaft()
}

// askRaft has ReadIndex confirm the latest round.
func (c *confirmation) askRaft() {
	g := c.group
	r := g.set.rounds.latest
	c.deadline = 0
	if c.viaRaft == r.Seq {
		return
	}
	c.viaRaft = r.Seq
	// Raft returns the context unchanged, so it carries the whole round and no table of outstanding
	// requests is needed.
	ctx := binary.BigEndian.AppendUint64(nil, uint64(g.status.term))
	ctx = binary.BigEndian.AppendUint64(ctx, r.Seq)
	g.rn.ReadIndex(binary.BigEndian.AppendUint64(ctx, uint64(r.Observed)))
	g.wake()
	g.markDirty()
}

// raftConfirmed handles the result of askRaft. The index is not needed, because a serving leader
// knows which of its own writes a read must wait for (D2).
func (c *confirmation) raftConfirmed(rs raft.ReadState) {
	ctx := rs.RequestCtx
	if len(ctx) != 24 || kv.Term(binary.BigEndian.Uint64(ctx)) != c.group.status.term || !c.group.Serves() {
		return
	}
	c.advance(Round{Seq: binary.BigEndian.Uint64(ctx[8:]), Observed: kv.Timestamp(binary.BigEndian.Uint64(ctx[16:]))})
	c.group.set.rounds.responded = true
}

// report tells the Env of a newly confirmed round.
func (c *confirmation) report() {
	g := c.group
	seq := g.Confirmed().Seq
	if seq <= c.reported {
		return
	}
	c.reported = seq
	// No deadline is needed once every wanted round that has begun is confirmed. Otherwise the
	// exchanges have shown progress, and the later rounds get a full timeout.
	if seq >= min(c.wanted, g.set.rounds.latest.Seq) {
		c.deadline = 0
	} else if c.deadline != 0 {
		c.deadline = g.set.env.Now().Add(c.timeout)
	}
	g.set.env.Confirmed(g, seq)
}

// eachFollower visits the other voters whose nodes have ever promised support.
func (g *Group) eachFollower(visit func(kv.ReplicaID, *exchange)) {
	for half, voters := range [...][]uint64{g.conf.Voters, g.conf.VotersOutgoing} {
		for _, id := range voters {
			if kv.ReplicaID(id) == g.replica || half > 0 && slices.Contains(g.conf.Voters, id) {
				continue
			}
			if x := g.exchangeWith(kv.ReplicaID(id)); x != nil {
				visit(kv.ReplicaID(id), x)
			}
		}
	}
}

// exchangeWith returns the exchange with the event loop that owns a follower, or nil if the
// follower's node has never promised support.
func (g *Group) exchangeWith(id kv.ReplicaID) *exchange {
	p := g.set.support.pair(g.nodeOf(id))
	if p == nil || len(p.exchanges) == 0 {
		return nil
	}
	return &p.exchanges[g.id.Loop(len(p.exchanges))]
}
