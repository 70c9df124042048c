package replication

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
)

// election is what a replica without a leader plans.
type election struct {
	at     kv.Instant // of the next campaign; 0 = none planned
	listed bool       // in the Set's list of campaigns
	wanted bool       // a request waits for a leader: goes ahead of others
	eager  uint8      // campaigns that are still to follow each other quickly
	after  string     // what became of the last leader, for the operator
	led    kv.Term    // the newest term in which this replica has stepped down

	silent   silentLeader  // the campaign follows this leader's silence, and allows for a grace period (L87)
	voting   bool          // votes are in flight, and the campaign allows for slow disks (L86)
	deferred int           // campaigns left to healthier voters since a leader was last known (L84)
	stretch  time.Duration // progress toward Raft's next tick while its clock is slowed (L86)
}

// deferralsMax is how many campaigns a replica on a slow disk leaves to others: about 1.5 s, enough
// for several rounds. After that it may be the only one that can win.
const deferralsMax = 16

// campaignAfterLapse plans the turn of this replica among the survivors (L32, L34).
func (g *Group) campaignAfterLapse(dead kv.NodeID) {
	g.elect.after = fmt.Sprintf("node %d was not heard for %s, or has started again", dead, g.set.params.SupportDuration)
	g.campaignInTurn(dead)
}

// campaignInTurn plans a campaign in this replica's turn among the voters on other nodes than one.
func (g *Group) campaignInTurn(without kv.NodeID) {
	p, env := g.set.params, g.set.env
	g.elect.at = env.Now().Add(p.CampaignWait+p.CampaignRank*time.Duration(g.rank(without))) + kv.Instant(env.Rand(int64(p.CampaignJitter)+1))
	g.elect.silent, g.elect.voting = silentLeader{}, false
	g.set.plan(g)
}

// campaignAfterOpen gives a group that just started a leader soon: in turns, as after a lapse.
func (g *Group) campaignAfterOpen() {
	if !g.isVoter(g.replica) {
		return
	}
	p, env := g.set.params, g.set.env
	from := max(env.Now(), g.set.clock.refuseUntil)
	g.elect.at = from.Add(p.CampaignWait+p.CampaignRank*time.Duration(g.rank(0))) + kv.Instant(env.Rand(int64(p.CampaignJitter)+1))
	g.set.plan(g)
}

// rank is this replica's place among the voters that are left, rotated by partition so that
// each survivor takes its share of a dead node's leaderships.
func (g *Group) rank(dead kv.NodeID) int {
	var left []uint64
	for _, id := range g.conf.Voters {
		if g.nodeOf(kv.ReplicaID(id)) != dead {
			left = append(left, id)
		}
	}
	slices.Sort(left)
	i := slices.Index(left, uint64(g.replica))
	if i < 0 {
		return len(left) + 2
	}
	return (i + int(g.id%1024)) % len(left)
}

// Wanted notes that a request waits for the group to have a leader (L34).
func (g *Group) Wanted() { g.elect.wanted = true }

// plan puts the group into the list of planned campaigns if it has one.
func (s *Set) plan(g *Group) {
	if g.elect.at != 0 && !g.elect.listed {
		g.elect.listed = true
		s.lists.campaigns = append(s.lists.campaigns, g)
	}
}

// campaigns starts those that are due, at most CampaignsPerTick: the system partition first,
// then groups that somebody waits for, then the rest.
func (s *Set) campaigns() {
	if s.env.Now() < s.clock.refuseUntil || len(s.lists.campaigns) == 0 {
		return
	}
	left := s.params.CampaignsPerTick
	for pass := range 3 {
		for _, g := range s.lists.campaigns {
			if left > 0 && g.campaignClass() == pass && g.campaignDue() {
				left--
				g.campaign()
			}
		}
	}
	kept := s.lists.campaigns[:0]
	for _, g := range s.lists.campaigns {
		if g.elect.at != 0 && !g.state.gone {
			kept = append(kept, g)
		} else {
			g.elect.listed = false
		}
	}
	clear(s.lists.campaigns[len(kept):])
	s.lists.campaigns = kept
}

func (g *Group) campaignClass() int {
	switch {
	case g.id == kv.SystemPartition:
		return 0
	case g.elect.wanted:
		return 1
	}
	return 2
}

func (g *Group) campaignDue() bool {
	if now := g.set.env.Now(); g.state.gone || g.elect.at == 0 || now < g.elect.at || now < g.campaignTime() || g.bound() {
		return false
	}
	if g.last.leader != 0 || g.last.role == Leader || !g.isVoter(g.replica) && g.elect.led != g.last.term {
		g.elect.at = 0
		return false
	}
	return true
}

// campaignTime returns the planned time of the campaign, postponed for what is slow right now.
func (g *Group) campaignTime() kv.Instant {
	due := g.elect.at
	if g.elect.silent.node != 0 {
		due = g.set.graceFor(g.elect.silent, due)
	}
	if g.elect.voting {
		due = due.Add(min(g.diskSlack(), 2*stallMax) + g.set.jitter.grace)
	}
	if g.set.health.loopStalled {
		due = due.Add(2 * g.set.params.SupportDuration) // after all others, who may lack the log for it
	}
	return due
}

// standsAside reports whether this replica leaves the election to healthier voters (L84).
func (g *Group) defersElection() bool {
	a := g.quorumAdvantage()
	return g.set.health.diskBlocked || a == workingDisk || a == fasterDisk && g.elect.deferred < deferralsMax
}

func (g *Group) campaign() {
	p, env := g.set.params, g.set.env
	g.elect.wanted, g.elect.silent, g.elect.voting = false, silentLeader{}, false
	if g.isVoter(g.replica) && !g.defersElection() {
		_ = g.rn.Campaign()
	} else {
		g.elect.deferred++
		g.releaseFollowers() // others may still be bound to this replica from a term in which it led
	}
	g.elect.at = env.Now().Add(p.CampaignRetry) + kv.Instant(env.Rand(int64(p.CampaignRetry)))
	if g.elect.eager > 0 {
		g.elect.eager--
		g.elect.at = env.Now().Add(eagerRetry)
	}
	g.refresh()
	g.markDirty()
}

// Tick is called every 10 ms: heartbeats, campaigns, raft's ticks.
func (s *Set) Tick() {
	now := s.env.Now()
	s.notePause(now)
	s.compareHealth(now)
	s.jitter.tickedAt = now
	if now-s.clock.heartbeatAt >= kv.Instant(s.params.HeartbeatInterval) {
		s.clock.heartbeatAt = now
		s.measureGrace(now)
		s.sendHeartbeats(now)
	}
	s.sendDeferred()
	s.campaigns()
	if now-s.clock.tickAt >= kv.Instant(s.params.RaftTick) {
		s.clock.tickAt = now
		s.clock.ticks++
		s.tickAwake()
	}
}

// sendHeartbeats requests support and reports the node's health. Loop 0 does so for the whole node.
// While another loop is stalled it requests no support (L9).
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

// needsTick reports whether raft's clock of this replica runs (L22).
func (g *Group) needsTick() bool {
	if g.state.gone {
		return false
	}
	if g.last.role == Leader {
		return g.lead.awake
	}
	return !g.bound()
}

// addAwake puts the group into the awake list if its clock is to run.
func (s *Set) addAwake(g *Group) {
	if !g.state.listed && g.needsTick() {
		g.state.listed = true
		s.lists.awake = append(s.lists.awake, g)
	}
}

func (s *Set) tickAwake() {
	awake := s.lists.awake
	s.lists.awake = nil
	refuse := s.env.Now() < s.clock.refuseUntil
	kept := awake[:0]
	for _, g := range awake {
		if g.needsTick() {
			switch {
			case g.last.role == Leader:
				g.tickLeader()
			case !refuse && !g.defersElection():
				g.tickRaft(g.diskSlack())
			}
		}
		if g.needsTick() {
			kept = append(kept, g)
		} else {
			g.state.listed = false
		}
	}
	s.lists.awake = append(kept, s.lists.awake...)
}

// tickRaft advances Raft's clock, slowed so that an election timeout is longer by diskSlack and the
// grace period (L86). That timeout also ends a transfer, and a leadership without a quorum. A
// leader's heartbeats keep their pace.
func (g *Group) tickRaft(diskSlack time.Duration) {
	s := g.set
	timeout := time.Duration(s.params.ElectionTicks) * s.params.RaftTick
	slowed := timeout + min(diskSlack, 2*stallMax) + s.jitter.grace
	g.elect.stretch += timeout
	switch {
	case g.elect.stretch >= slowed:
		g.elect.stretch %= slowed
		g.rn.Tick()
	case g.last.role == Leader && s.clock.ticks%s.params.HeartbeatTicks == 0:
		g.stepLocal(raftpb.MsgBeat)
	}
	g.refresh()
	g.markDirty()
}

// stepLocal passes Raft one of the messages that its own clock produces.
func (g *Group) stepLocal(t raftpb.MessageType) {
	_ = g.rn.Step(&raftpb.Message{Type: t.Enum(), From: new(uint64(raft.LocalAppendThread))})
}

func (g *Group) tickLeader() {
	busy := g.state.dirty // something of this turn has not reached raft's outputs yet
	// Answers to heartbeats do not wait for a disk, but a transfer does. A leader that yields is the
	// slow one itself, and must not wait for its own disk.
	var slack time.Duration
	if g.HandsOver() && !g.shouldYield() {
		slack = g.diskSlack()
	}
	g.tickRaft(slack)
	if g.state.gone || g.last.role != Leader {
		return
	}
	g.maybeStartTransfer(true)
	now := g.set.env.Now()
	bs := g.rn.BasicStatus()
	switch {
	case g.lead.noLease == g.last.term && bs.LeadTransferee == 0: // L38: the transfer failed
		g.renewTerm()
	case g.HandsOver():
	case g.shouldYield():
		g.yield(g.whyYield())
	case g.stuck():
		waited := time.Duration(now - g.lead.pendingSince)
		g.lead.pendingSince = now
		g.yield(fmt.Sprintf("nothing was committed for %s", waited.Round(time.Millisecond)))
	case !busy && g.canSleep(bs):
		g.lead.awake = false
	}
}

// renewTerm steps down and campaigns: a new term may have a lease again.
func (g *Group) renewTerm() {
	g.StepDown()
	if g.last.role != Leader {
		g.elect.at = g.set.env.Now()
		g.set.plan(g)
	}
}

// HandOver transfers leadership to the best voter, however much of the log that lacks, else steps down: who must
// not lead on has no better choice.
func (g *Group) HandOver() {
	if len(g.conf.Voters) == 1 && !g.joint() {
		return // there is nobody, and the only voter cannot step down: its lease must stay
	}
	if best := g.bestSuccessor(); best == 0 || !g.transferTo(best) {
		g.lead.noLease = g.last.term
		g.lead.revoke()
		g.StepDown()
	}
}

// Transfer hands leadership to a voter that can lead soon; else it says why that one cannot, and nothing has changed.
func (g *Group) Transfer(to kv.ReplicaID) *kv.Error {
	if err := g.checkSuccessor(to); err != nil {
		return err
	}
	g.transferTo(to)
	return nil
}

// handTo hands leadership to a voter. The lease of the term is given up first and never
// comes back: the votes that a transfer causes pass every binding (L37).
func (g *Group) transferTo(to kv.ReplicaID) bool {
	if g.last.role != Leader || to == g.replica || !slices.Contains(g.conf.Voters, uint64(to)) {
		return false
	}
	g.lead.noLease = g.last.term
	if g.lead.why == "" {
		g.lead.why = fmt.Sprintf("handed over to node %d", g.nodeOf(to))
	}
	g.lead.revoke()
	g.wake()
	g.lead.successor = to
	g.maybeStartTransfer(false)
	return true
}

// passOn lets the successor campaign once all is committed that was proposed: whoever waits for that has an answer first (L37).
func (g *Group) maybeStartTransfer(now bool) {
	if to := g.lead.successor; to != 0 && (now || g.lead.pendingSince == 0) {
		g.lead.successor = 0
		g.rn.TransferLeader(uint64(to))
		g.markDirty()
	}
}

// HandsOver reports whether the leader has begun to give its leadership away: it gets nothing more into the log of this term.
func (g *Group) HandsOver() bool { return g.Leads() && g.lead.noLease == g.last.term }

// StepDown makes a leader a follower of nobody: the first MsgCheckQuorum marks all inactive,
// the second finds no quorum (L41). A group of one voter cannot step down.
func (g *Group) StepDown() {
	for range 2 {
		g.stepLocal(raftpb.MsgCheckQuorum)
	}
	g.refresh()
	g.markDirty()
}

// PeerLost says that the stream to a node broke or dropped something (L24).
func (s *Set) PeerLost(n kv.NodeID) {
	if p := s.support.pair(n); p != nil {
		p.arrivals.lost = true
	}
	for _, g := range s.groups {
		if g.last.role != Leader || !g.hasReplicaOn(n) {
			continue
		}
		if r, ok := g.desc.ReplicaOn(n); ok {
			g.forgetInflight(r.ID)
			g.rn.ReportUnreachable(uint64(r.ID))
		}
		g.wake()
		g.markDirty()
	}
}

// SnapshotSent tells raft how the streaming of a snapshot ended.
func (g *Group) SnapshotSent(to kv.ReplicaID, ok bool) {
	status := raft.SnapshotFinish
	if !ok {
		status = raft.SnapshotFailure
	}
	g.rn.ReportSnapshot(uint64(to), status)
	g.wake()
	g.markDirty()
}

func readContext(t kv.Term, seq uint64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(t)), seq)
}

func parseReadContext(b []byte) (kv.Term, uint64, bool) {
	if len(b) != 16 {
		return 0, 0, false
	}
	return kv.Term(binary.BigEndian.Uint64(b)), binary.BigEndian.Uint64(b[8:]), true
}
