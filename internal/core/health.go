package core

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// ProblemReport holds the results of a node's own health checks. Each message replaces the previous
// one.
type ProblemReport struct {
	Problems []kv.Problem // ongoing problems
	Notices  []Notice     // events of the last few minutes
	// Detours lists the node's links that are relayed or down, from kv.VersionSafeDefaults on.
	Detours []kv.PeerStatus
}

// Notice is an event that only the node itself can observe. The node repeats it for a few minutes,
// because the core may have no leader at the time. The core deduplicates notices by their text.
type Notice struct{ Kind, Text string }

// Values of Notice.Kind.
const (
	NoticeRestarted = "node-restarted"
	NoticeFrozen    = "node-frozen"
)

// Size limits of a ProblemReport message.
const (
	ProblemsMax         = 16 // applies to problems and to notices separately
	ProblemKindBytesMax = eventKindBytesMax
	ProblemTextBytesMax = eventTextBytesMax
)

// ReportProblems stores a node's problems for the cluster status, and records its new notices as
// events.
func (m *Machine) ReportProblems(from kv.NodeID, f *ProblemReport) {
	if m.lead != nil {
		m.lead.nodes.setProblemReport(from, f)
	}
}

func (nt *nodeTable) setProblemReport(from kv.NodeID, f *ProblemReport) {
	if _, ok := nt.state.node(from); !ok {
		return
	}
	ns := nt.node(from)
	for _, n := range f.Notices {
		logged := func(e kv.Event) bool { return e.Node == from && e.Text == n.Text }
		if !slices.Contains(ns.problemReport.Notices, n) && !slices.ContainsFunc(nt.state.events, logged) {
			nt.events.add(kv.Event{Kind: n.Kind, Node: from, Text: n.Text})
		}
	}
	ns.problemReport = *f
}

// problemStatus adds the problems that a node has reported. It skips nodes that are not live,
// because their findings are out of date.
func (nt *nodeTable) problemStatus(n kv.NodeInfo, problems *problemList) {
	if nt.liveness(n.ID) != kv.NodeLive {
		return
	}
	for _, p := range nt.node(n.ID).problemReport.Problems {
		problems.addf(p.Sort, "node %d at %s: %s", n.ID, n.Address, p.Text)
	}
}

// A keyspace's old versions are reported as a problem when they reach historyFactor times the size
// of its live data, and a minimum size. The minimum is higher for an ordinary keyspace, whose
// retention limits its history. The history of a revisioned keyspace grows until it is compacted.
const (
	historyFactor             = 10
	historyRevisionedBytesMin = 64 << 20
	historyOrdinaryBytesMin   = 256 << 20
)

// historyStatus adds a problem for each keyspace whose old versions are much larger than its live
// data.
func (m *Machine) historyStatus(sizes map[kv.KeyspaceID]size, problems *problemList) {
	for _, id := range sortedKeys(sizes) {
		k, _ := m.state.keyspace(id)
		least := int64(historyOrdinaryBytesMin)
		remedy := "shorten its retention with kvcli keyspace set --retention, and check for a long-lived snapshot (the held field of kvcli status)"
		if k.Scheme == kv.SchemeRevisioned {
			least = historyRevisionedBytesMin
			remedy = "compact it, for example with etcdctl compact, or enable automatic compaction with kvcli keyspace set --auto-compact"
		}
		if s := sizes[id]; s.history >= least && s.history/historyFactor >= s.bytes {
			problems.addf(kv.ProblemHistory, "keyspace %q keeps %d MiB of old versions for %d MiB of live data: %s",
				k.Name, s.history>>20, s.bytes>>20, remedy)
		}
	}
}

// domainStatus adds a problem if a partition depends on a single failure domain unnecessarily. It
// skips a partition with an even number of voters, which is in the middle of a change.
func (s *survey) domainStatus(d *kv.Descriptor, ps *partitionState, problems *problemList) {
	domain := s.exposure.Add(d, ps.damaged)
	if domain == "" || voters(d)%2 == 0 {
		return
	}
	remedy := "its replicas will move as soon as other nodes can take them"
	switch {
	case s.env.now < ps.pinnedUntil:
		remedy = "an administrator has moved a replica; move it back with kvcli move-replica, or wait an hour"
	case s.targets.isRaised(d):
		remedy += "; five replicas need three nodes outside that domain, so add nodes or return to three replicas if there are fewer"
	}
	problems.addf(kv.ProblemDomains,
		"partition %d has a majority of its voters in %s, although the nodes allow a safer placement: %s",
		d.Partition, domain, remedy)
}
