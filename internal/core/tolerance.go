package core

import (
	"github.com/kvd-db/kvd/kv"
)

// addSpare records how many more voters a partition can lose, given the number of its healthy ones.
func (s *survey) addSpare(d *kv.Descriptor, healthy int) {
	spare := max(healthy-(voters(d)/2+1), -1)
	if least, ok := s.spare[d.Keyspace]; !ok || spare < least {
		s.spare[d.Keyspace] = spare
	}
}

// tolerances returns the failures that each keyspace survives, if known, and adds a problem for
// each that lacks the nodes for its replicas. partitionStatus must have been called for all
// partitions.
func (s *survey) tolerances(problems *problemList) (all []kv.Tolerance) {
	s.state.keyspaces.Ascend(func(k keyspaceRecord) bool {
		if k.dropped() {
			return true
		}
		t := s.tolerance(k.Keyspace)
		if t.Replicas < k.Replicas {
			problems.addf(kv.ProblemUnderReplicated,
				"keyspace %q has too few nodes for its five replicas: add nodes, or run kvcli keyspace set %s --replicas 3",
				k.Name, k.Name)
		}
		all = append(all, t)
		return true
	})
	for _, n := range s.all {
		// A new leader counts every node as live at first, even one that has been down for long.
		if n.Replicas > 0 && s.live(n.Node) && !s.nodes.node(n.Node).fullyReported() {
			return nil
		}
	}
	return all
}

func (s *survey) tolerance(k kv.Keyspace) kv.Tolerance {
	t := kv.Tolerance{Keyspace: k.Name, Replicas: s.targets.ofKeyspace(k.ID), Failures: s.spare[k.ID]}
	if core := s.spare[0]; core < t.Failures {
		t.Failures = core
		t.LimitedBy = "core"
	}
	if s.spareRelays < t.Failures {
		t.Failures = s.spareRelays
		t.LimitedBy = "relays"
	}
	if k.Own() || k.Scheme == kv.SchemeRevisioned { // a revisioned keyspace stores its own leases
		return t
	}
	for _, name := range []string{kv.KeyspaceExpiry, kv.KeyspaceLeases, kv.KeyspaceRequests} {
		if id, ok := s.state.names[name]; ok && s.spare[id] < t.Failures {
			t.Failures = s.spare[id]
			t.LimitedBy = name
		}
	}
	return t
}
