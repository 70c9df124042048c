package core

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

// roster serves etcd's member API on the leader (docs/design/members.md). It makes the checks that
// need liveness, and tells when the planner has completed a promotion or a removal.
type roster struct {
	env        *leaderEnv
	state      *state
	partitions *partitionTable
	nodes      *nodeTable
	operators  *operators
	plans      *plans
	admin      *adminRequests

	// removalRequestedAt is when the removal of a node was requested, on the clock
	// leaderEnv.listened, while the removal waits for reports from the other nodes.
	removalRequestedAt map[kv.NodeID]kv.Instant
}

// Members returns the members according to the applied state. It also works on a machine that is
// not the leader.
func (m *Machine) Members() *kv.MembersAnswer {
	if m.lead != nil {
		return m.lead.roster.list()
	}
	return m.state.memberList()
}

func (s *state) memberList() *kv.MembersAnswer {
	a := &kv.MembersAnswer{}
	s.nodes.Ascend(func(n kv.NodeInfo) bool {
		if r, recorded := s.roster[n.ID]; s.isMember(n) {
			a.Members = append(a.Members, kv.Member{
				ID:       n.ID,
				Address:  n.Address,
				Name:     r.name,
				PeerURLs: r.peerURLs,
				Learner:  r.learner(),
				Joined:   n.Nonce != 0 || !recorded,
			})
		}
		return true
	})
	return a
}

func (ro *roster) list() *kv.MembersAnswer {
	a := ro.state.memberList()
	for i, m := range a.Members {
		a.Members[i].Live = m.Joined && ro.live(m.ID)
	}
	return a
}

// query responds to a kv.MembersQuery, which new members repeat until they have their replicas.
func (ro *roster) query() *kv.MembersAnswer {
	a := ro.list()
	ro.countAwaited(a.Members)
	if slices.ContainsFunc(a.Members, func(m kv.Member) bool { return m.Awaited > 0 && m.Live && m.Name != "" }) {
		ro.planEarly()
	}
	return a
}

func (ro *roster) live(n kv.NodeID) bool { return ro.nodes.liveness(n) == kv.NodeLive }

func (ro *roster) response(outcome kv.MemberOutcome, added kv.NodeID) *kv.AdminResponse {
	a := ro.list()
	a.Outcome = outcome
	a.Added = added
	return &kv.AdminResponse{Members: a}
}

// change proposes the next command for a request, or responds at once if there is none.
func (ro *roster) change(id RequestID, r *kv.MemberChange) {
	if err := checkMemberChange(r); err != nil {
		ro.env.sink.Reply(id, nil, err)
		return
	}
	c := &changeMember{
		action:      r.Action,
		node:        r.Node,
		learnersMax: min(max(r.LearnersMax, 0), NodesMax),
		record:      memberRecord{name: r.Name, peerURLs: r.PeerURLs},
	}
	outcome, propose := kv.MemberDone, true
	switch n, ok := ro.state.node(r.Node); {
	case r.Action == kv.MemberAdd:
		c.node = 0
	case !ok || !ro.state.isMember(n):
		outcome, propose = kv.MemberNotFound, false
		if ok && !ro.removed(n.ID) {
			outcome = kv.MemberPending
		}
	case r.Action == kv.MemberPromote:
		outcome, propose = ro.promote(n, c)
	case r.Action == kv.MemberRemove:
		outcome, propose = ro.remove(n)
	}
	if !propose {
		ro.env.sink.Reply(id, ro.response(outcome, 0), nil)
		return
	}
	w := ro.admin.await(&pendingRequest{id: id, label: "change of an etcd member"})
	w.respond = func(res result) *kv.AdminResponse {
		unfinished := c.record.stage == stagePromoting || r.Action == kv.MemberRemove && !ro.removed(r.Node)
		if res.member == kv.MemberDone && unfinished {
			res.member = ro.planEarly()
		}
		return ro.response(res.member, res.node)
	}
	ro.admin.proposeFor(w, c)
}

func checkMemberChange(r *kv.MemberChange) *kv.Error {
	switch {
	case r.Action < kv.MemberAdd || r.Action > kv.MemberRemove:
		return kv.Errorf(kv.Invalid, "unknown action %d on a member", r.Action)
	case len(r.PeerURLs) == 0 && r.Action <= kv.MemberDescribe:
		return kv.Errorf(kv.Invalid, "a member needs at least one peer URL")
	case len(r.PeerURLs) > kv.MemberURLsMax:
		return kv.LimitError("the number of a member's peer URLs", kv.MemberURLsMax, int64(len(r.PeerURLs)),
			"advertise fewer URLs")
	case len(r.Name) > kv.MemberTextBytesMax:
		return kv.LimitError("the length of a member's name", kv.MemberTextBytesMax, int64(len(r.Name)),
			"use a shorter name")
	}
	for _, u := range r.PeerURLs {
		if a := addressOf(u); a == "" || len(a) > kv.AddressBytesMax || len(u) > kv.MemberTextBytesMax {
			return kv.Errorf(kv.Invalid,
				"invalid peer URL %.128q: use scheme://host:port, with an address of at most %d bytes",
				u, kv.AddressBytesMax)
		}
	}
	return nil
}

// promote sets the learner's next stage in c, or returns the outcome if the stage cannot change.
func (ro *roster) promote(n kv.NodeInfo, c *changeMember) (_ kv.MemberOutcome, propose bool) {
	switch r := ro.state.roster[n.ID]; {
	case !r.learner():
		return kv.MemberNotLearner, false
	case n.Nonce == 0:
		return kv.MemberNotStarted, false
	case !ro.live(n.ID) || !ro.nodes.node(n.ID).fullyReported():
		return kv.MemberPending, false
	case r.stage == stageLearner:
		c.record.stage = stagePromoting
	case !ro.replicated():
		return ro.planEarly(), false
	}
	return kv.MemberDone, true
}

// replicated reports whether every partition, including the core, has all the voters that the
// remaining nodes allow (rule O2).
func (ro *roster) replicated() bool {
	enough, least, copies, data := true, ro.state.memberVoters(), ro.state.memberCopies(), ro.state.dataVoters()
	dead := slices.DeleteFunc(ro.state.nodeList(), func(n kv.NodeInfo) bool {
		return !ro.state.mayVote(n) || ro.nodes.liveness(n.ID) != kv.NodeDead
	})
	nodes := ro.state.remainingNodes()
	ro.state.partitions.Ascend(func(d *kv.Descriptor) bool {
		possible := nodes
		for _, n := range dead { // a dead member whose vote has moved gets no new one
			if r, _ := d.ReplicaOn(n.ID); r.Role != kv.RoleVoter {
				possible--
			}
		}
		// The voters of memberVoters are always required. The further copies of rule O4 are
		// required only as far as there are members to hold them, or a dead one would block the
		// promotion.
		missing := max(least, min(copies, possible))
		if d.Partition != kv.SystemPartition {
			missing = min(missing, data)
		}
		for _, r := range d.Replicas {
			n, ok := ro.state.node(r.Node)
			if ok && ro.state.mayVote(n) && r.Role == kv.RoleVoter && !ro.damaged(d, r) {
				missing--
			}
		}
		enough = missing <= 0 || ro.state.dropped(d)
		return enough
	})
	return enough
}

func (ro *roster) damaged(d *kv.Descriptor, r kv.Replica) bool {
	return slices.Contains(ro.partitions.peek(d.Partition).damaged, r.ID)
}

// remove decides whether the removal of a member may begin (rule O5). A node that has just failed
// still counts as live, so it first waits until each live voter has reported again.
func (ro *roster) remove(n kv.NodeInfo) (_ kv.MemberOutcome, propose bool) {
	switch {
	case ro.state.roster[n.ID].stage == stageRemoving:
		return ro.planEarly(), false
	case !ro.state.mayVote(n):
		return kv.MemberDone, true
	}
	requestedAt, ok := ro.removalRequestedAt[n.ID]
	if !ok || ro.env.listened > requestedAt.Add(2*ro.env.opts.SuspectAfter) { // left by an abandoned request
		requestedAt = ro.env.listened
		ro.removalRequestedAt[n.ID] = requestedAt
	}
	if slices.ContainsFunc(ro.state.registeredNodes(), func(o placement.Node) bool {
		return o.Node != n.ID && ro.live(o.Node) && ro.nodes.node(o.Node).lastReportAt() <= requestedAt
	}) {
		return kv.MemberPending, false
	}
	delete(ro.removalRequestedAt, n.ID)
	if !ro.dispensable(n.ID) {
		return kv.MemberUnhealthy, false
	}
	return kv.MemberDone, true
}

// dispensable reports whether the planner can take all votes off a node now. It takes a vote off a
// live node only if the partition's other voters are healthy. For a node that is down, a healthy
// majority suffices.
func (ro *roster) dispensable(n kv.NodeID) bool {
	can := true
	ro.state.partitions.Ascend(func(d *kv.Descriptor) bool {
		if r, _ := d.ReplicaOn(n); r.Role != kv.RoleVoter || ro.state.dropped(d) {
			return true
		}
		healthy := 0
		for _, r := range d.Replicas {
			if r.Role == kv.RoleVoter && r.Node != n && ro.live(r.Node) && !ro.damaged(d, r) {
				healthy++
			}
		}
		can = healthy > voters(d)/2 && !ro.live(n) || healthy == voters(d)-1 && ro.live(n)
		return can
	})
	return can
}

// removed reports whether a node has no replica and is not about to receive one (rule O3).
func (ro *roster) removed(n kv.NodeID) bool {
	info, _ := ro.state.node(n)
	return !ro.state.isMember(info) &&
		!slices.ContainsFunc(ro.operators.running, func(o *operator) bool { return o.add == n })
}

// planEarly requests a plan ahead of its interval, because etcd's tools allow a change only a few
// seconds. It does so only once every live member has reported its replicas. It returns
// kv.MemberPending.
func (ro *roster) planEarly() kv.MemberOutcome {
	unknown := func(n kv.NodeInfo) bool {
		return n.Nonce != 0 && ro.state.isMember(n) && ro.live(n.ID) && !ro.nodes.node(n.ID).fullyReported()
	}
	if ro.env.ticked && !slices.ContainsFunc(ro.state.nodeList(), unknown) {
		ro.plans.due = true
	}
	return kv.MemberPending
}

// quickCopyBytes is the size below which a replica is copied in about the time of a member change.
const quickCopyBytes = 1 << 20

// growLargeFirst keeps the core and the small partitions at their numbers of voters while a large
// partition lacks one. Otherwise a single member would depend on its learner during the whole copy
// (rule O6).
func (t *PlanTask) growLargeFirst(all []placement.Partition) {
	large := func(p placement.Partition) bool {
		ps, ok := t.parts.Get(&partitionState{id: p.Descriptor.Partition})
		return ok && ps.id != kv.SystemPartition && ps.size.bytes+ps.size.history >= quickCopyBytes
	}
	lacksVoter := func(p placement.Partition) bool { return voters(p.Descriptor) < p.Want && large(p) }
	if !slices.ContainsFunc(all, lacksVoter) {
		return
	}
	for i, p := range all {
		if !large(p) {
			all[i].Want = min(p.Want, voters(p.Descriptor))
			for _, n := range t.promoting { // the planner would remove these replicas as surplus
				hideLearner(&all[i], n)
			}
		}
	}
}
