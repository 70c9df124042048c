package replication

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
)

// election decides when a replica that has no leader campaigns.
type election struct {
	group  *Group
	at     kv.Instant // time of the next campaign; 0 if none is planned
	listed bool       // the group is in the Set's campaign list
	wanted bool       // a request is waiting for a leader, so this campaign has priority
	eager  uint8      // remaining campaigns to retry at the short eagerRetry interval
	reason string     // the cause of this election, for the node's log
	led    kv.Term    // latest term in which this replica stepped down as leader

	// hasLed is set once the replica has led, so that followers may still be bound to it. calledAt is
	// when it last lost its leader or sent requests that release those followers (L115).
	hasLed   bool
	calledAt kv.Instant

	silent   silentLeader // unresponsive leader that caused the campaign; may be given extra time (L87)
	voting   bool         // a vote is in progress, so the next campaign waits longer for slow disks (L86)
	deferred int          // campaigns skipped for healthier voters since the last known leader (L84)
	early    earlyPreVote // latest pre-vote request that arrived while this replica was bound (L32)

	without   kv.NodeID // the node that the order of the campaigns leaves out (L34)
	gaveWay   bool      // the replica has waited for a distant candidate in this term (L121)
	abandoned bool      // it has done so since its last campaign

	// transfer is a MsgTimeoutNow that Raft has ignored, because a configuration change was not
	// applied yet (L37).
	transfer *raftpb.Message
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

// lossyDeferralsMax is the same for a replica on a lossy node (L135). It allows about 6 s, because the
// messages that release its followers may need several retransmissions.
const lossyDeferralsMax = 4 * deferralsMax

// noteStatus adjusts the plan to a change of role, term or leader.
func (e *election) noteStatus(was, now raftStatus) {
	s := e.group.set
	if now.term != was.term {
		e.eager = 0
	}
	if now.term != was.term || now.leader != 0 {
		e.gaveWay = false
		e.abandoned = false
	}
	if now.role == Candidate && !now.pre && was.role == Follower { // only a transfer skips the pre-vote
		e.reason = fmt.Sprintf("node %d transferred leadership", e.group.nodeOf(was.leader))
	}
	if now.leader != 0 {
		e.silent = silentLeader{}
		e.voting = false
		e.deferred = 0
		e.reason = ""
	} else if was.leader != 0 {
		e.calledAt = s.env.Now()
	}
	e.hasLed = e.hasLed || now.wonSince(was)
	switch {
	case now.lostSince(was) && now.role == Follower && now.leader == 0:
		// The pre-vote of this campaign frees our former followers to vote again (L33). If a vote
		// request has ended the term, noteCandidate has planned a later campaign. An earlier one
		// would depose a successor that is still collecting its votes.
		e.at = max(e.at, s.env.Now().Add(s.params.CampaignWait))
		e.led = now.term
		// In a transfer, a near follower can report the new term before a distant successor's vote
		// request arrives.
		if now.term > was.term && e.group.lead.lease.givenUpIn == was.term && !e.voting {
			e.awaitVote(s.env.Now())
		}
	case now.wonSince(was):
		e.cancel()
	case now.role == Candidate && !now.pre && (was.role != Candidate || was.pre):
		e.awaitVote(s.env.Now())
	}
	e.plan(e.at)
}

// noteCandidate adjusts the plan to another replica's vote request m.
func (e *election) noteCandidate(m *raftpb.Message, now kv.Instant) {
	p, env := e.group.set.params, e.group.set.env
	switch {
	case e.group.log.aheadOf(m):
		// The candidate cannot win our vote, but we might win its vote, so do not delay our
		// campaign. After the loss of a leader, skip the delay that the candidate's rank adds
		// (L34).
		if e.silent.node != 0 && e.at > now {
			e.at = max(now, e.at.Add(-p.CampaignRank))
		}
	case m.GetType() == raftpb.MsgVote:
		e.awaitVote(now)
	case e.at != 0:
		e.at = max(e.at, now.Add(p.CampaignRank)+kv.Instant(env.Rand(int64(p.CampaignRetry))))
		e.voting = true
		e.giveWay(m, now)
	}
}

// awaitVote lets the vote in progress finish, and plans a campaign in case it fails (L35).
func (e *election) awaitVote(now kv.Instant) {
	p, env := e.group.set.params, e.group.set.env
	e.silent = silentLeader{}
	e.voting = true
	e.plan(now.Add(p.CandidateRetry+e.group.distance()) + kv.Instant(env.Rand(int64(2*p.CandidateRetry))))
}

// keepPreVote saves a pre-vote request that arrived while the replica was bound, for afterLapse.
func (e *election) keepPreVote(from kv.NodeID, f Frame) {
	s := e.group.set
	e.early = earlyPreVote{from, f, s.env.Now().Add(s.params.CampaignRetry + e.group.distance())}
}

// afterApply retries a transfer that was waiting for the applier. Raft ignores it in a later term.
// A node that has begun to shut down since must not become the leader (L91).
func (e *election) afterApply() {
	if m, g := e.transfer, e.group; m != nil && !g.stopped && !g.set.health.stopping {
		e.transfer = nil
		g.receive(g.nodeOf(kv.ReplicaID(m.GetFrom())), Frame{Partition: g.id, Message: m})
	}
}

// afterLapse plans a campaign after the promise of support to the leader's node has expired. The
// surviving voters wait briefly and then campaign one after another (L32, L34).
func (e *election) afterLapse(leader silentLeader) {
	g := e.group
	e.reason = fmt.Sprintf("node %d sent no heartbeat for %s or has restarted",
		leader.node, g.set.params.SupportDuration)
	e.planByRank(leader.node)
	e.silent = leader
	early := e.early
	e.early = earlyPreVote{}
	if g.set.env.Now() < early.until {
		g.receive(early.from, early.frame) // its sender's promise ended just before ours (L32)
	}
}

// afterStepDown plans a campaign after the leader on the given node has released its followers.
func (e *election) afterStepDown(leader kv.NodeID) {
	e.reason = fmt.Sprintf("node %d stepped down", leader)
	e.planByRank(leader)
}

// planByRank plans a campaign, delayed according to this replica's rank among the voters that
// are not on node without.
func (e *election) planByRank(without kv.NodeID) {
	p, env := e.group.set.params, e.group.set.env
	wait := p.CampaignWait + p.CampaignRank*time.Duration(e.rankOf(e.group.replica, without))
	e.plan(env.Now().Add(wait) + kv.Instant(env.Rand(int64(p.CampaignJitter)+1)))
	e.silent = silentLeader{}
	e.voting = false
	e.without = without
}

// afterOpen plans the first campaign of a newly opened group. The voters are staggered by
// rank, as after an expired promise.
func (e *election) afterOpen() {
	g := e.group
	if !g.isVoter(g.replica) {
		return
	}
	p, env := g.set.params, g.set.env
	from := max(env.Now(), g.set.timers.refuseUntil)
	wait := p.CampaignWait + p.CampaignRank*time.Duration(e.rankOf(g.replica, 0))
	e.plan(from.Add(wait) + kv.Instant(env.Rand(int64(p.CampaignJitter)+1)))
}

// rankOf returns a replica's position in the campaign order of the voters that are not on the dead
// node. The order is rotated by partition ID, so that the dead node's leaderships are spread over
// all survivors.
func (e *election) rankOf(replica kv.ReplicaID, dead kv.NodeID) int {
	g := e.group
	var left []uint64
	for _, id := range g.conf.Voters {
		if g.nodeOf(kv.ReplicaID(id)) != dead {
			left = append(left, id)
		}
	}
	slices.Sort(left)
	i := slices.Index(left, uint64(replica))
	if i < 0 {
		// A replica that is not in the list ranks behind all that are.
		return len(left) + 2
	}
	return (i + int(g.id%1024)) % len(left)
}

// Wanted records that a request is waiting for the group to have a leader, which gives its campaign
// priority (L34).
func (g *Group) Wanted() { g.elect.wanted = true }

// plan sets the time of the next campaign. Unless it is 0, the group joins the campaign list.
func (e *election) plan(at kv.Instant) {
	e.at = at
	if g := e.group; at != 0 && !e.listed {
		e.listed = true
		g.set.lists.campaigns = append(g.set.lists.campaigns, g)
	}
}

// cancel drops the planned campaign. The group leaves the campaign list at a later tick.
func (e *election) cancel() { e.at = 0 }

// cause returns the reason for the election, for the node's log.
func (e *election) cause() string { return cmp.Or(e.reason, "there was no leader") }

// campaigns starts up to CampaignsPerTick campaigns that are due: first that of the system
// partition, then those of groups with waiting requests, then the rest.
func (s *Set) campaigns() {
	if s.env.Now() < s.timers.refuseUntil || len(s.lists.campaigns) == 0 {
		return
	}
	left := s.params.CampaignsPerTick
	for pass := range 3 {
		for _, g := range s.lists.campaigns {
			if left > 0 && g.elect.class() == pass && g.elect.due() {
				left--
				g.elect.campaign()
			}
		}
	}
	kept := s.lists.campaigns[:0]
	for _, g := range s.lists.campaigns {
		if g.elect.at != 0 && !g.stopped {
			g.elect.releaseIfPostponed()
			kept = append(kept, g)
		} else {
			g.elect.listed = false
		}
	}
	clear(s.lists.campaigns[len(kept):])
	s.lists.campaigns = kept
}

// releaseIfPostponed releases the followers of a former leader whose campaign is still not due. The
// candidates that keep postponing it may need the votes of those very followers (L115).
func (e *election) releaseIfPostponed() {
	g := e.group
	now := g.set.env.Now()
	if e.hasLed && g.status.role == Follower && g.status.leader == 0 &&
		now >= e.calledAt.Add(g.set.params.SupportDuration) {
		e.calledAt = now
		g.releaseFollowers()
	}
}

// class returns the pass of Set.campaigns in which the group may campaign. The core goes first,
// because no partition can commit without its timestamps.
func (e *election) class() int {
	switch {
	case e.group.id == kv.SystemPartition:
		return 0
	case e.wanted:
		return 1
	}
	return 2
}

// due reports whether the planned campaign should start now, and cancels one that has become
// pointless.
func (e *election) due() bool {
	g := e.group
	if now := g.set.env.Now(); g.stopped || e.at == 0 || now < e.at || now < e.startTime() || g.bound() {
		return false
	}
	// A replica that is no voter cannot win. It still keeps its plan during the term in which it
	// stepped down, because campaign then releases its former followers (L82).
	if g.status.leader != 0 || g.status.role == Leader || !g.isVoter(g.replica) && e.led != g.status.term {
		e.cancel()
		e.voting = false // a vote request can arrive after the election that it was meant for
		return false
	}
	return true
}

// startTime returns the planned time of the campaign, postponed to allow for delayed heartbeats,
// slow disks and a stalled event loop.
func (e *election) startTime() kv.Instant {
	g := e.group
	due := e.at
	if e.silent.node != 0 {
		due = g.set.graceFor(e.silent, due)
	}
	if e.voting {
		due = due.Add(min(g.diskSlack(), 2*stallMax) + g.set.jitter.grace)
	}
	if g.set.health.loopStalled {
		// A node with a stalled loop campaigns last, but it still campaigns: the other voters' logs
		// may be too short to win.
		due = due.Add(2 * g.set.params.SupportDuration)
	}
	return due
}

// defers reports whether this replica leaves the election to healthier voters (L84). A replica
// whose disk is full or stalled defers for as long as that lasts, because a candidate must sync its
// own vote. One whose disk is merely slow defers only deferralsMax times, and one
// whose links lose packets lossyDeferralsMax times.
func (e *election) defers() bool {
	if e.deferred < lossyDeferralsMax && e.group.tooLossy(e.group.replica) {
		return true
	}
	a := e.group.quorumAdvantage()
	return e.group.set.health.diskBlocked || a == workingDisk || a == fasterDisk && e.deferred < deferralsMax
}

// campaign starts a pre-vote, unless the replica is no voter or defers to others. It always plans
// the next attempt, because nothing reports that a campaign has failed. Winning, or hearing from a
// leader, cancels that plan.
func (e *election) campaign() {
	g := e.group
	p, env := g.set.params, g.set.env
	e.wanted = false
	e.silent = silentLeader{}
	e.voting = false
	e.abandoned = false
	e.calledAt = env.Now()
	if g.isVoter(g.replica) && !e.defers() {
		_ = g.rn.Campaign()
	} else {
		e.deferred++
		// Followers from a term in which this replica was the leader may still be withholding their
		// votes.
		g.releaseFollowers()
	}
	e.at = env.Now().Add(p.CampaignRetry+g.distance()) + kv.Instant(env.Rand(int64(p.CampaignRetry)))
	if e.eager > 0 {
		e.eager--
		e.at = env.Now().Add(eagerRetry)
	}
	g.refresh()
	g.markDirty()
}

// These constants govern the first election of a partition created by a split. The replica on the
// old leader's node retries quickly, because the other replicas may not exist yet.
const (
	eagerCampaigns = 8                    // number of quick retries
	eagerRetry     = 5 * time.Millisecond // shorter than a tick, so it retries on every tick
)

// PlanFirstElection plans the first election of a partition created by a split. The replica on the
// node of the parent partition's leader passes first=true and campaigns immediately. The other
// replicas wait longer than usual.
func (g *Group) PlanFirstElection(first bool) {
	switch {
	case g.elect.at == 0:
	case first:
		g.elect.at = g.set.env.Now()
		g.elect.eager = eagerCampaigns
		g.elect.reason = "the partition was created by a split"
	default:
		g.elect.at = g.elect.at.Add(g.set.params.CampaignRank)
	}
}
