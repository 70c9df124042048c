package core

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// clusterTime returns a description of cluster time. The machine must be the leader.
func (m *Machine) clusterTime() *kv.ClusterTime {
	o, r := m.lead.oracle, &m.state.time
	t := &kv.ClusterTime{
		Steps:      slices.Clone(r.steps),
		Doubts:     slices.Clone(r.doubts),
		Unverified: slices.Clone(r.unverified),
	}
	if !o.running {
		return t
	}
	t.Now = o.now()
	t.Verified = m.timeVerified() && r.exists && m.lead.time.unverifiedSince == 0
	if at, ok := m.claimedTime(m.voterClocks(nil)); ok {
		t.Offset = duration(max(o.clock, o.last.UnixMillis()) - at)
	}
	return t
}

// ClusterTime returns what the expiry of keys needs of cluster time. It returns nil unless the machine
// leads, and has established the time.
func (m *Machine) ClusterTime() *kv.ClusterTime {
	if m.lead == nil || !m.lead.oracle.running {
		return nil
	}
	if m.guessing() && (m.lead.time.proposed || !m.state.time.inDoubt()) {
		return nil // the outage is not recorded yet, so nodes would serve the keys that it may have ended
	}
	t := m.clusterTime()
	return &kv.ClusterTime{Now: t.Now, Offset: t.Offset, Steps: t.Steps, Doubts: t.Doubts}
}

// RecordedTime returns the state of cluster time as far as the applied state shows it. It works on any
// replica, and returns nil if nothing is recorded yet.
func (m *Machine) RecordedTime() *kv.ClusterTime {
	r := &m.state.time
	if !r.exists {
		return nil
	}
	return &kv.ClusterTime{
		Steps:      slices.Clone(r.steps),
		Doubts:     slices.Clone(r.doubts),
		Unverified: slices.Clone(r.unverified),
		Verified:   r.open() == nil,
	}
}

// timeStatus adds a problem if the wall clocks do not confirm cluster time, and a problem for each
// node whose clock is wrong.
func (m *Machine) timeStatus(problems *problemList) {
	problems.status.Time = m.clusterTime()
	if !m.lead.oracle.running {
		return
	}
	c, k := m.clock, &m.clock.cluster
	right, agreed := majorityTime(m.voterClocks(nil))
	reference := "the other clocks"
	if !agreed {
		right, reference = m.clusterMillis(), "cluster time"
	}
	switch left := millis(k.jumpAt.Add(jumpWait)) - millis(c.now); {
	case k.trust == timeVerified:
	case m.guessing() && k.jump > 0 && left > 0:
		problems.addf(kv.ProblemClusterTime,
			"the wall clocks show an outage of %v, which is accepted in %v; if they are wrong, correct them before then; "+
				"reads of keys that would have expired fail meanwhile", roughly(k.jump), roughly(left))
	case agreed && left > 0:
		problems.addf(kv.ProblemClusterTime,
			"cluster time is %s most wall clocks, and will start to follow them in %v; if they are wrong, correct them before then",
			aheadOrBehind(-k.jump), roughly(left))
	case agreed && k.jump < 0:
		problems.addf(kv.ProblemClusterTime,
			"cluster time is %s most wall clocks, and runs a tenth slower until it matches them; keys expire late until then",
			aheadOrBehind(-k.jump))
	case agreed:
		problems.add(kv.ProblemClusterTime, "cluster time is not verified yet, and is about to follow most wall clocks")
	default:
		problems.add(kv.ProblemClusterTime,
			"cluster time is not verified, because no majority of the core's voters agrees on the time: synchronize their clocks")
	}
	m.state.nodes.Ascend(func(n kv.NodeInfo) bool {
		if wall, ok := m.wallOf(n.ID); ok && !n.Replaced && abs(wall-right) > driftMax {
			problems.addf(kv.ProblemClusterTime, "the wall clock of node %d at %s is %s %s: check its time service",
				n.ID, n.Address, aheadOrBehind(wall-right), reference)
		}
		return true
	})
}

func aheadOrBehind(ms int64) string {
	if ms < 0 {
		return roughly(ms).String() + " behind"
	}
	return roughly(ms).String() + " ahead of"
}
