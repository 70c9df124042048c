package sim

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// memberOutage is how long a node stays down in the scenario "members". It exceeds the scenario's
// limit on write gaps, so a partition that depends on the node is detected.
const memberOutage = 6 * s

// memberScriptMax is how long the whole script may take. A shorter run ends after its current step.
const memberScriptMax = 65 * time.Second

// members grows a cluster from one member to four and shrinks it again, as kubeadm does. A node
// fails at the first instant at which the member API has promised that it may (rules O1 to O8).
func members() *Scenario {
	c := stage("members", "etcd members are added, promoted and removed, and nodes fail right after each change", 4*time.Second, nil)
	c.Nodes = 4
	c.Founders = 1
	c.Partitions = 2
	c.Revisioned = 1
	c.Network.Chunk = 30 * ms                            // keeps a new replica empty for long enough to be read
	c.configure(func(n *node.Config) { n.Replicas = 5 }) // as under kvd etcd
	c.Load.Think = 200 * ms
	c.Duration = memberScriptMax
	c.Script.Act = func(w *World) {
		x := &memberScript{w: w}
		x.steps = []func(){
			x.add(2, kv.RoleLearner), x.outage(func() kv.NodeID { return 2 }), x.promote(2),
			x.add(3, kv.RoleLearner), x.promote(3), x.outage(x.anyMember),
			x.add(4, kv.RoleVoter), x.removeOne(w.chance(0.5)),
			x.removeDuringOutage, x.removeOne(w.chance(0.5)), x.removeOne(false),
		}
		x.next()
		w.after(w.phase.endOf-w.now-ms, func() {
			if !x.finished && w.cfg.Duration >= memberScriptMax {
				w.violate("member changes complete", "", "%d steps have not started", len(x.steps))
			}
		})
	}
	return c
}

// memberScript runs its steps in order. Each step calls next when it has ended.
type memberScript struct {
	w        *World
	steps    []func()
	finished bool
}

func (x *memberScript) next() {
	x.finished = len(x.steps) == 0
	if !x.finished && !x.w.phase.calm {
		step := x.steps[0]
		x.steps = x.steps[1:]
		step()
	}
}

// change repeats a member change until it has one of the given outcomes.
func (x *memberScript) change(c kv.MemberChange, then func(kv.MemberOutcome), outcomes ...kv.MemberOutcome) {
	x.w.trace.line("member change %+v", c)
	ends := func(a answer) bool { return a.err == nil && slices.Contains(outcomes, a.admin.Members.Outcome) }
	x.w.admin(&kv.AdminRequest{SetDuty: &kv.SetDuty{Member: &c}}, ends, func(a answer) {
		then(a.admin.Members.Outcome)
	})
}

// anyMember returns a random node that is running.
func (x *memberScript) anyMember() kv.NodeID {
	running := slices.DeleteFunc(slices.Clone(x.w.machines), func(m *machine) bool { return m.alive() == nil })
	return running[x.w.rng.IntN(len(running))].id
}

// add adds a member, starts its node, and waits until the member is healthy.
func (x *memberScript) add(id kv.NodeID, role kv.Role) func() {
	w, m := x.w, x.w.machine(id)
	join := &kv.AdminRequest{
		Join: &kv.JoinCluster{Address: m.info().Address, Locality: m.info().Locality, Nonce: m.info().Nonce},
	}
	start := func(a answer) {
		if got := a.admin.Join.Node; got != id {
			w.violate("added members keep their IDs", "", "member %d joined as node %d", id, got)
		}
		m.dead = false
		m.start()
		x.readUntilCopied(id)
		x.awaitHealthy(id, role)
	}
	add := kv.MemberChange{Action: kv.MemberAdd, PeerURLs: []string{"http://" + m.info().Address}}
	if role == kv.RoleLearner {
		add.LearnersMax = 1
	}
	return func() {
		x.change(add, func(kv.MemberOutcome) {
			w.admin(join, func(a answer) bool { return a.err == nil }, start)
		}, kv.MemberDone, kv.MemberURLTaken)
	}
}

// awaitHealthy waits until the core awaits nothing for a new member, and then checks that the member
// has the given role in every partition (rules O4 and O7).
func (x *memberScript) awaitHealthy(id kv.NodeID, role kv.Role) {
	w := x.w
	healthy := func(a answer) bool {
		return a.err == nil &&
			slices.ContainsFunc(a.admin.Members.Members, func(m kv.Member) bool {
				return m.ID == id && m.Joined && m.Awaited == 0
			})
	}
	check := func(a answer) {
		for _, p := range a.admin.Topology.Partitions {
			if r, _ := p.Descriptor.ReplicaOn(id); r.Role != role {
				w.violate("healthy members have their replicas", "", "member %d is healthy, but partition %d has the replicas %v", id, p.Descriptor.Partition, p.Descriptor.Replicas)
			}
		}
		if role == kv.RoleLearner {
			w.after(w.upTo(4*s), x.next) // the next step begins during or after the copy
		} else {
			x.next()
		}
	}
	w.admin(&kv.AdminRequest{Status: &kv.StatusQuery{Members: &kv.MembersQuery{}}}, healthy, func(answer) {
		w.admin(&kv.AdminRequest{Topology: &kv.TopologyQuery{}}, func(a answer) bool { return a.err == nil }, check)
	})
}

// readUntilCopied repeats a local read at a new member until it succeeds, and checks that it was not
// served by an empty replica (rule O8).
func (x *memberScript) readUntilCopied(id kv.NodeID) {
	w := x.w
	read := &kv.Request{
		Partition:  w.spaces.revisioned[0].partition,
		Revisioned: &kv.RevisionedRequest{State: &kv.StateQuery{}, Local: true},
	}
	w.send(id, read, nil, func(a answer) {
		switch {
		case a.err != nil && !w.phase.calm:
			w.after(10*ms, func() { x.readUntilCopied(id) })
		case a.err == nil && a.response.Revisioned.State.Index == 0:
			w.violate("empty replicas serve no reads", "", "member %d served a read before its first snapshot", id)
		}
	})
}

func (x *memberScript) promote(id kv.NodeID) func() {
	return func() {
		x.change(kv.MemberChange{Action: kv.MemberPromote, Node: id}, func(kv.MemberOutcome) { x.next() },
			kv.MemberDone, kv.MemberNotLearner)
	}
}

func (x *memberScript) outage(victim func() kv.NodeID) func() {
	return func() {
		x.w.machine(victim()).crash(memberOutage)
		x.w.after(memberOutage+2*s, x.next)
	}
}

// removeDuringOutage requests the removal of one member just after another has failed.
func (x *memberScript) removeDuringOutage() {
	x.w.machine(x.anyMember()).crash(memberOutage)
	x.change(kv.MemberChange{Action: kv.MemberRemove, Node: x.anyMember()}, func(o kv.MemberOutcome) {
		if o != kv.MemberUnhealthy {
			x.w.violate("removals keep the quorum", "", "one of three members was removed while another was down")
		}
		x.w.after(memberOutage, x.next)
	}, kv.MemberUnhealthy, kv.MemberDone, kv.MemberNotFound)
}

// removeOne removes a random member. Its machine is lost either before the request or as soon as
// the removal is reported.
func (x *memberScript) removeOne(lostBefore bool) func() {
	return func() {
		m := x.w.machine(x.anyMember())
		lose := func() {
			m.crash(0)
			m.dead = true
		}
		if lostBefore {
			lose()
		}
		x.change(kv.MemberChange{Action: kv.MemberRemove, Node: m.id}, func(kv.MemberOutcome) {
			lose()
			x.next()
		}, kv.MemberDone, kv.MemberNotFound)
	}
}

func memberMutants() []MutantCase {
	return []MutantCase{
		{Mutant: invariant.LearnerVotes, Scenarios: []string{"members"}, Seeds: 2},
		{Mutant: invariant.PromotedEarly, Scenarios: []string{"members"}, Seeds: 20},
		{Mutant: invariant.RemovedEarly, Scenarios: []string{"members"}, Seeds: 2},
		{Mutant: invariant.RemovalOnOldReports, Scenarios: []string{"members"}, Seeds: 5},
		{Mutant: invariant.HealthyEarly, Scenarios: []string{"members"}, Seeds: 2},
		{Mutant: invariant.EmptyReplicaAnswers, Scenarios: []string{"members"}, Seeds: 2},
		{Mutant: invariant.FourthMemberEmpty, Scenarios: []string{"members"}, Seeds: 2},
	}
}
