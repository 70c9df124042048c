package core

import (
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// Findings is what a node has measured about itself. Each message replaces the previous one. It is
// sent since kv.VersionFindings.
type Findings struct {
	Problems []kv.Problem // that last
	Notices  []Notice     // of the last minutes
}

// Notice is an event that only the node itself can observe. The node repeats it for some minutes,
// because the core may have no leader at the time. The text identifies it.
type Notice struct{ Kind, Text string }

// The kinds of notices.
const (
	NoticeRestarted = "node-restarted"
	NoticeFrozen    = "node-frozen"
)

// Limits of Findings.
const (
	FindingsMax         = 16 // problems, and as many notices
	FindingKindBytesMax = eventKindBytesMax
	FindingTextBytesMax = eventTextBytesMax
)

// Findings keeps a node's problems for Status, and turns its new notices into events.
func (m *Machine) Findings(from kv.NodeID, f *Findings) {
	if m.lead != nil {
		m.lead.members.setFindings(from, f)
	}
}

func (m *members) setFindings(from kv.NodeID, f *Findings) {
	if _, ok := m.state.node(from); !ok {
		return
	}
	ns := m.node(from)
	for _, n := range f.Notices {
		logged := func(e kv.Event) bool { return e.Node == from && e.Text == n.Text }
		if !slices.Contains(ns.findings.Notices, n) && !slices.ContainsFunc(m.state.events, logged) {
			m.events.add(kv.Event{Kind: n.Kind, Node: from, Text: n.Text})
		}
	}
	ns.findings = *f
}

// findingsStatus reports what a node has found, unless it is silent: then that is out of date.
func (m *members) findingsStatus(n kv.NodeInfo, problems *problemList) {
	if m.liveness(n.ID) != kv.NodeLive {
		return
	}
	for _, p := range m.node(n.ID).findings.Problems {
		problems.add(p.Sort, fmt.Sprintf("node %d at %s: %s", n.ID, n.Address, p.Text))
	}
}

// History is a problem when it has historyFactor times the bytes of the live data, and a size that
// matters. An ordinary keyspace gets more room, since its retention bounds its history, while that
// of a revisioned keyspace grows until a client compacts it.
const (
	historyFactor             = 10
	historyRevisionedBytesMin = 64 << 20
	historyOrdinaryBytesMin   = 256 << 20
)

// historyStatus reports the keyspaces whose old versions far outweigh their live data.
func (m *Machine) historyStatus(sizes map[kv.KeyspaceID]size, problems *problemList) {
	for _, id := range sortedKeys(sizes) {
		k, _ := m.state.keyspace(id)
		least, remedy := int64(historyOrdinaryBytesMin), "shorten its retention with kvcli keyspace set --retention, and look for a snapshot that stays open (held in kvcli status)"
		if k.Scheme == kv.SchemeRevisioned {
			least, remedy = historyRevisionedBytesMin, "compact it, for example with etcdctl compact, or have it compact itself with kvcli keyspace set --auto-compact"
		}
		if s := sizes[id]; s.history >= least && s.history/historyFactor >= s.bytes {
			problems.add(kv.ProblemHistory, fmt.Sprintf("keyspace %q keeps %d MiB of old versions for %d MiB of live data: %s", k.Name, s.history>>20, s.bytes>>20, remedy))
		}
	}
}

// domainStatus reports a partition that depends on one failure domain without need. An even number
// of voters is a change in progress, and is judged when that has ended. Before
// kv.VersionSplits no replica moves for its domain.
func (s *survey) domainStatus(d *kv.Descriptor, ps *partitionState, problems *problemList) {
	domain := s.exposure.Add(d, ps.damaged)
	if domain == "" || voters(d)%2 == 0 || s.state.version < kv.VersionSplits {
		return
	}
	remedy := "replicas move as soon as other nodes can take them"
	switch {
	case s.env.now < ps.pinnedUntil:
		remedy = "an administrator has moved a replica; move it back with kvcli move-replica, or wait an hour"
	case d.Partition == kv.SystemPartition && s.state.version < kv.VersionDomains:
		remedy = fmt.Sprintf("the core can give up voters from cluster version %d on", kv.VersionDomains)
	}
	problems.add(kv.ProblemDomains, fmt.Sprintf("partition %d has a majority of its voters in %s, although the nodes allow a safer placement: %s", d.Partition, domain, remedy))
}
