package replication

import (
	"fmt"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
)

// Tick sends node heartbeats, starts campaigns and advances Raft's clocks when they are due. The
// caller invokes it every 10 ms.
func (s *Set) Tick() {
	now := s.env.Now()
	s.notePause(now)
	s.compareHealth(now)
	s.jitter.tickedAt = now
	if now-s.timers.heartbeatAt >= kv.Instant(s.params.HeartbeatInterval) {
		s.timers.heartbeatAt = now
		s.measureGrace(now)
		s.measureFarthest()
		s.compareReach(now)
		s.compareLoss(now)
		s.sendHeartbeats(now)
	}
	s.sendDeferred()
	s.tickRounds(now)
	s.campaigns()
	if now-s.timers.tickAt >= kv.Instant(s.params.RaftTick) {
		s.timers.tickAt = now
		s.timers.ticks++
		s.backlog.tick(now)
		s.tickAwake()
	}
}

// sendHeartbeats requests support from all peers and reports the node's health. Loop 0 does this
// for the whole node. It requests no support while another loop is stalled (L9).
func (s *Set) sendHeartbeats(now kv.Instant) {
	if s.support.loop != 0 {
		return
	}
	if !s.health.loopStalled {
		for _, p := range s.support.pairs {
			s.env.SendHeartbeat(p.node, Heartbeat{Incarnation: s.support.incarnation, Sent: now})
		}
	}
	s.sendHealth()
}

// needsTick reports whether this replica's Raft clock must advance. Only leaders that are not idle,
// and replicas that are free to campaign, are ticked (L22).
func (g *Group) needsTick() bool {
	if g.stopped {
		return false
	}
	if g.status.role == Leader {
		return g.lead.awake
	}
	return !g.bound()
}

// addAwake adds the group to the awake list if it needs ticks.
func (s *Set) addAwake(g *Group) {
	if !g.listed && g.needsTick() {
		g.listed = true
		s.lists.awake = append(s.lists.awake, g)
	}
}

func (s *Set) tickAwake() {
	awake := s.lists.awake
	s.lists.awake = nil
	refuse := s.env.Now() < s.timers.refuseUntil
	kept := awake[:0]
	for _, g := range awake {
		if g.needsTick() {
			switch {
			case g.status.role == Leader:
				g.tickLeader()
			case !refuse && !g.elect.defers():
				g.tickRaft(g.diskSlack())
			}
		}
		if g.needsTick() {
			kept = append(kept, g)
		} else {
			g.listed = false
		}
	}
	// Keep the groups that were added to the list during the ticks above.
	s.lists.awake = append(kept, s.lists.awake...)
}

// tickRaft advances Raft's clock at a reduced rate, so that the election timeout is extended by
// diskSlack, the grace period for delayed heartbeats (L86), and the two round trips of an election or
// a transfer (L120). The same timeout aborts a transfer and makes a leader without a quorum step down.
// A leader still sends Raft heartbeats at the normal rate.
func (g *Group) tickRaft(diskSlack time.Duration) {
	s := g.set
	timeout := time.Duration(s.params.ElectionTicks) * s.params.RaftTick
	slowed := timeout + min(diskSlack, 2*stallMax) + s.jitter.grace
	if s.farthest > 0 {
		slowed += 2 * g.distance()
	}
	// Raft's timeout is a fixed number of ticks, so it is stretched by passing on only the fraction
	// timeout/slowed of them. To turn 600 ms into 900 ms, Raft gets two ticks out of three.
	g.tickProgress += timeout
	switch {
	case g.tickProgress >= slowed:
		g.tickProgress %= slowed
		g.rn.Tick()
	case g.status.role == Leader && s.timers.ticks%s.params.HeartbeatTicks == 0:
		g.stepLocal(raftpb.MsgBeat)
	}
	g.refresh()
	g.markDirty()
}

// stepLocal passes Raft a local message of a type that its own ticks normally produce.
func (g *Group) stepLocal(t raftpb.MessageType) {
	_ = g.rn.Step(&raftpb.Message{Type: t.Enum(), From: new(uint64(raft.LocalAppendThread))})
}

// tickLeader ticks an awake leader, and then takes at most one decision. A transfer that has failed
// or is still running comes first, then the reasons to start one. The leader sleeps only if none of
// them applies.
func (g *Group) tickLeader() {
	// Raft may have output from this iteration that has not been drained yet.
	busy := g.dirty
	// Heartbeat responses do not wait for a disk, but a transfer does, so a transfer gets extra
	// time. The exception is a leader that yields because its own disk is slow.
	var slack time.Duration
	if g.HandsOver() && !g.shouldYield() {
		slack = g.diskSlack()
	}
	g.tickRaft(slack)
	if g.stopped || g.status.role != Leader {
		return
	}
	g.lead.transfer.proceed(true)
	now := g.set.env.Now()
	bs := g.rn.BasicStatus()
	switch {
	case g.lead.lease.givenUp() && bs.LeadTransferee == 0:
		// The transfer failed, so start a new term (L38).
		g.renewTerm()
	case g.HandsOver():
	case g.shouldYield():
		g.lead.transfer.yield(g.whyYield())
	case g.lead.transfer.transferIfLagging(now):
	case g.lead.transfer.transferIfCutOff(now):
	case g.stuck() && g.awaitsBareQuorum():
		// A successor would wait for the same followers, so stay and restart the timeout (L114).
		g.lead.pendingSince = now
	case g.stuck():
		waited := time.Duration(now - g.lead.pendingSince)
		g.lead.pendingSince = now
		g.lead.transfer.yield(fmt.Sprintf("nothing was committed for %s", waited.Round(time.Millisecond)))
	case !busy && g.canSleep(bs):
		g.lead.awake = false
	}
}

// renewTerm steps down and campaigns immediately, because only a new term can have a lease again.
func (g *Group) renewTerm() {
	g.StepDown()
	if g.status.role != Leader {
		g.elect.plan(g.set.env.Now())
	}
}
