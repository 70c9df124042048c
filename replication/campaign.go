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

// election is the campaign state of a replica that has no leader.
type election struct {
	at     kv.Instant // time of the next campaign; 0 if none is planned
	listed bool       // the group is in the Set's campaign list
	wanted bool       // a request is waiting for a leader, so this campaign has priority
	eager  uint8      // remaining campaigns to retry at the short eagerRetry interval
	after  string     // the cause of this election, for the node's log
	led    kv.Term    // latest term in which this replica stepped down as leader

	silent   silentLeader  // unresponsive leader that caused the campaign; may be given extra time (L87)
	voting   bool          // a vote is in progress, so the next campaign waits longer for slow disks (L86)
	deferred int           // campaigns skipped for healthier voters since the last known leader (L84)
	stretch  time.Duration // progress toward the next Raft tick while ticks are slowed (L86)
	early    earlyPreVote  // latest pre-vote request that arrived while this replica was bound (L32)
}

type earlyPreVote struct {
	from  kv.NodeID
	frame Frame
	until kv.Instant // after this time, the candidate has retried or given up
}

// deferralsMax is the number of campaigns that a replica with a slow disk skips in favor of other
// voters. That is about 1.5 s, enough for several election rounds. After that the replica
// campaigns, because it may be the only one that can win.
const deferralsMax = 16

// campaignAfterLapse plans a campaign after the promise of support to the leader's node has
// expired. The surviving voters wait briefly and then campaign one after another (L32, L34).
func (g *Group) campaignAfterLapse(dead kv.NodeID) {
	g.elect.after = fmt.Sprintf("node %d sent no heartbeat for %s or has restarted", dead, g.set.params.SupportDuration)
	g.campaignInTurn(dead)
}

// campaignInTurn plans a campaign, delayed according to this replica's rank among the voters that
// are not on node without.
func (g *Group) campaignInTurn(without kv.NodeID) {
	p, env := g.set.params, g.set.env
	g.elect.at = env.Now().Add(p.CampaignWait+p.CampaignRank*time.Duration(g.rank(without))) + kv.Instant(env.Rand(int64(p.CampaignJitter)+1))
	g.elect.silent, g.elect.voting = silentLeader{}, false
	g.set.plan(g)
}

// campaignAfterOpen plans the first campaign of a newly opened group. The voters are staggered by
// rank, as after an expired promise.
func (g *Group) campaignAfterOpen() {
	if !g.isVoter(g.replica) {
		return
	}
	p, env := g.set.params, g.set.env
	from := max(env.Now(), g.set.clock.refuseUntil)
	g.elect.at = from.Add(p.CampaignWait+p.CampaignRank*time.Duration(g.rank(0))) + kv.Instant(env.Rand(int64(p.CampaignJitter)+1))
	g.set.plan(g)
}

// rank returns this replica's position in the campaign order of the voters that are not on the dead
// node. The order is rotated by partition ID, so that the dead node's leaderships are spread over
// all survivors.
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

// Wanted records that a request is waiting for the group to have a leader, which gives its campaign
// priority (L34).
func (g *Group) Wanted() { g.elect.wanted = true }

// plan adds the group to the campaign list if it has a campaign planned.
func (s *Set) plan(g *Group) {
	if g.elect.at != 0 && !g.elect.listed {
		g.elect.listed = true
		s.lists.campaigns = append(s.lists.campaigns, g)
	}
}

// campaigns starts up to CampaignsPerTick campaigns that are due: first that of the system
// partition, then those of groups with waiting requests, then the rest.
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

// campaignTime returns the planned time of the campaign, postponed to allow for delayed heartbeats,
// slow disks and a stalled event loop.
func (g *Group) campaignTime() kv.Instant {
	due := g.elect.at
	if g.elect.silent.node != 0 {
		due = g.set.graceFor(g.elect.silent, due)
	}
	if g.elect.voting {
		due = due.Add(min(g.diskSlack(), 2*stallMax) + g.set.jitter.grace)
	}
	if g.set.health.loopStalled {
		// A node with a stalled loop campaigns last, but it still campaigns: the other voters' logs
		// may be too short to win.
		due = due.Add(2 * g.set.params.SupportDuration)
	}
	return due
}

// defersElection reports whether this replica leaves the election to healthier voters (L84).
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
		// Followers from a term in which this replica was the leader may still be withholding their
		// votes.
		g.releaseFollowers()
	}
	g.elect.at = env.Now().Add(p.CampaignRetry) + kv.Instant(env.Rand(int64(p.CampaignRetry)))
	if g.elect.eager > 0 {
		g.elect.eager--
		g.elect.at = env.Now().Add(eagerRetry)
	}
	g.refresh()
	g.markDirty()
}

// Tick sends node heartbeats, starts campaigns and advances Raft's clocks when they are due. The
// caller invokes it every 10 ms.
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
	if g.state.gone {
		return false
	}
	if g.last.role == Leader {
		return g.lead.awake
	}
	return !g.bound()
}

// addAwake adds the group to the awake list if it needs ticks.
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

// tickRaft advances Raft's clock at a reduced rate, so that the election timeout is extended by
// diskSlack plus the grace period for delayed heartbeats (L86). The same timeout aborts a transfer
// and makes a leader without a quorum step down. A leader still sends Raft heartbeats at the normal
// rate.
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

// stepLocal passes Raft a local message of a type that its own ticks normally produce.
func (g *Group) stepLocal(t raftpb.MessageType) {
	_ = g.rn.Step(&raftpb.Message{Type: t.Enum(), From: new(uint64(raft.LocalAppendThread))})
}

func (g *Group) tickLeader() {
	// Raft may have output from this iteration that has not been drained yet.
	busy := g.state.dirty
	// Heartbeat responses do not wait for a disk, but a transfer does, so a transfer gets extra
	// time. The exception is a leader that yields because its own disk is slow.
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
	case g.lead.noLease == g.last.term && bs.LeadTransferee == 0:
		// The transfer failed, so start a new term (L38).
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

// renewTerm steps down and campaigns immediately, because only a new term can have a lease again.
func (g *Group) renewTerm() {
	g.StepDown()
	if g.last.role != Leader {
		g.elect.at = g.set.env.Now()
		g.set.plan(g)
	}
}

// HandOver transfers leadership to the best available voter, however far behind its log is, or
// steps down if there is none. It is meant for a leader that must stop leading.
func (g *Group) HandOver() {
	if len(g.conf.Voters) == 1 && !g.joint() {
		// A sole voter has no successor and cannot step down, so it must keep its lease.
		return
	}
	if best := g.bestSuccessor(); best == 0 || !g.transferTo(best) {
		g.lead.noLease = g.last.term
		g.lead.revoke()
		g.StepDown()
	}
}

// Transfer starts a leadership transfer to the given voter. If that voter could not take over
// promptly, Transfer changes nothing and returns an error with the reason.
func (g *Group) Transfer(to kv.ReplicaID) *kv.Error {
	if err := g.checkSuccessor(to); err != nil {
		return err
	}
	g.transferTo(to)
	return nil
}

// transferTo starts a leadership transfer to a voter and reports whether it did. It first gives up
// the lease for the rest of the term, because followers vote in a transfer despite their promises
// of support (L37).
func (g *Group) transferTo(to kv.ReplicaID) bool {
	if g.last.role != Leader || to == g.replica || !slices.Contains(g.conf.Voters, uint64(to)) {
		return false
	}
	g.lead.noLease = g.last.term
	if g.lead.why == "" {
		g.lead.why = fmt.Sprintf("transferred leadership to node %d", g.nodeOf(to))
	}
	g.lead.revoke()
	g.wake()
	g.lead.successor = to
	g.maybeStartTransfer(false)
	return true
}

// maybeStartTransfer tells Raft to transfer leadership to the chosen successor once all proposals
// are committed, so that the clients waiting for them get their responses first (L37). If now is
// set, it does not wait.
func (g *Group) maybeStartTransfer(now bool) {
	if to := g.lead.successor; to != 0 && (now || g.lead.pendingSince == 0) {
		g.lead.successor = 0
		g.rn.TransferLeader(uint64(to))
		g.markDirty()
	}
}

// HandsOver reports whether the leader has begun to transfer its leadership. It appends no more
// entries in this term.
func (g *Group) HandsOver() bool { return g.Leads() && g.lead.noLease == g.last.term }

// StepDown turns a leader into a follower with no known leader. The first MsgCheckQuorum marks all
// followers inactive, and the second finds no quorum (L41). A sole voter cannot step down.
func (g *Group) StepDown() {
	for range 2 {
		g.stepLocal(raftpb.MsgCheckQuorum)
	}
	g.refresh()
	g.markDirty()
}

// PeerLost notifies the Set that the connection to node n broke or dropped a message. Leaders with
// a replica on that node wake up and report it unreachable to Raft (L24).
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

// SnapshotSent reports to Raft whether a snapshot transfer succeeded.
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
