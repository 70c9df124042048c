package core

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/kv"
)

// The cluster upgrades its version automatically, in three steps:
//
//   - All nodes report for some time that they support the new version.
//   - Each node marks its store, so that releases without that support refuse to open it. The core's
//     leader is the first, so no order to mark is in flight while all stores are unmarked (V9).
//   - Once all stores are marked, one command raises the version. From then on, nodes may send and
//     write the new formats.
//
// A node can roll back to an older release until its store is marked. No release ever finds an
// unknown format in a log or an engine, because it cannot open a marked store. The upgrade does not
// wait for dead nodes; if one returns with an older release, the other nodes reject it.

// VersionReport describes the versions that a node supports. The node sends it while its release
// supports a newer version than the cluster's.
type VersionReport struct {
	Supported kv.Version // newest version to which the node agrees
	Marked    kv.Version // version that a release must support to open the node's store
	// Held is set if the operator has limited Supported (V8). Marking is set while the node writes
	// the first mark of an upgrade.
	Held, Marking bool
}

// awaitsClients reports whether the node delays the upgrade for clients of release 0.6.0 (rule V12). That has
// no flag, because a leader of that release could not decode one.
func (a VersionReport) awaitsClients() bool {
	return !a.Held && a.Supported == kv.VersionSafeDefaults-1
}

// Advance tells a node the progress of a cluster version upgrade, in response to its VersionReport.
type Advance struct {
	Mark    kv.Version // minimum version for the node to record in its store; 0 if none yet
	Reached kv.Version // current cluster version
}

// raiseVersion raises the version of the cluster.
type raiseVersion struct{ Version kv.Version }

func (*raiseVersion) kind() kind { return kindRaiseVersion }

func (c *raiseVersion) appendBody(b []byte) []byte {
	return binary.AppendUvarint(b, uint64(c.Version))
}

func (c *raiseVersion) decodeBody(d *kv.Decoder) { c.Version = decodeVersion(d) }

func decodeVersion(d *kv.Decoder) kv.Version {
	v := kv.Version(d.Uvarint(1<<32 - 1))
	if v > kv.VersionNewest {
		d.Newer("the cluster is at version %d, but this release supports only versions up to %d", v, kv.VersionNewest)
	}
	return v
}

func (c *raiseVersion) apply(s *state) result {
	if c.Version > s.version {
		s.version = c.Version
		s.put(keyVersion, appendNumber(nil, uint64(c.Version)))
	}
	return result{}
}

// versions raises the cluster version once all nodes support a newer one.
type versions struct {
	env   *leaderEnv
	state *state
	nodes *nodeTable

	next nextVersion
	// founding is set if the cluster did not exist when this leadership began, and no node has been
	// seen to run an older release or to hold the version.
	founding bool
	begun    kv.Version // highest version for which this leader has told its own node to mark first
}

// nodeVersions is what the leader has learned about a node's release and store. The zero value means
// that the node has said nothing to this leader.
type nodeVersions struct {
	report         VersionReport // the latest one; zero if the node has stopped sending any
	reportAt       kv.Instant    // on leaderEnv.listened
	reportsWithout int           // reports since the last VersionReport
	marked         kv.Version    // highest mark that the node has reported
	known          bool          // the node has sent a VersionReport, or runs a release that has none to send
}

// nextVersion describes the upgrade in progress.
type nextVersion struct {
	to     kv.Version // target version; 0 if none
	markAt kv.Instant // when nodes may record the target version; on leaderEnv.listened
}

// missedVersionReportsMax is the number of reports without a VersionReport after which the leader
// concludes that a node has rolled back to an older release.
const missedVersionReportsMax = 4

// ReportVersions records the versions that a node supports, and responds with the progress of the
// upgrade.
func (m *Machine) ReportVersions(from kv.NodeID, a VersionReport) {
	if m.lead != nil {
		m.lead.versions.setVersionReport(from, a)
	}
}

func (vs *versions) setVersionReport(from kv.NodeID, a VersionReport) {
	if n, ok := vs.state.node(from); !ok || n.Replaced {
		return
	}
	if a.awaitsClients() && vs.anyMarked(kv.VersionSafeDefaults) { // a marked node refuses them already
		a.Supported = kv.VersionSafeDefaults
	}
	v := &vs.nodes.node(from).versions
	*v = nodeVersions{report: a, reportAt: vs.env.listened, marked: max(v.marked, a.Marked), known: true}
	vs.founding = vs.founding && !a.Held
	vs.env.sink.Advance(from, Advance{Mark: vs.orderMark(from), Reached: vs.state.version})
}

// countReport counts a node's reports since its last VersionReport, and clears a VersionReport that
// has expired.
//
// A release that supports nothing newer than the cluster sends no VersionReport, so only its
// absence reveals a rollback. Only the reports of loop 0 count, so that the wait does not depend on
// the number of event loops.
func (vs *versions) countReport(ns *nodeState, loop int) {
	if loop != 0 {
		return
	}
	v := &ns.versions
	v.reportsWithout++
	if v.reportsWithout > missedVersionReportsMax {
		v.report = VersionReport{}
		v.known = true
		vs.founding = false
	}
}

// orderMark returns the version that a node should record as the minimum needed to open its store,
// or 0 if there is none. The other nodes follow only once a store is marked (V9).
func (vs *versions) orderMark(n kv.NodeID) kv.Version {
	r := &vs.next
	switch {
	case r.to == 0 || vs.env.listened < r.markAt:
		return 0
	case vs.founding || vs.anyMarked(r.to):
		return r.to
	case n != vs.env.opts.Self || !vs.allConfirm():
		return 0
	}
	vs.begun = max(vs.begun, r.to)
	return r.to
}

// anyMarked reports whether a node has marked its store for a version.
func (vs *versions) anyMarked(v kv.Version) (found bool) {
	vs.state.nodes.Ascend(func(n kv.NodeInfo) bool {
		found = !n.Replaced && vs.nodes.node(n.ID).versions.marked >= v
		return !found
	})
	return found
}

// allConfirm reports whether all nodes that are not dead have agreed to the next version again since
// the wait ended. A node that crashed during the wait still counts as live, but has not (V3).
func (vs *versions) allConfirm() bool {
	all := true
	vs.state.nodes.Ascend(func(n kv.NodeInfo) bool {
		v, liveness := &vs.nodes.node(n.ID).versions, vs.nodes.liveness(n.ID)
		all = liveness == kv.NodeDead ||
			liveness == kv.NodeLive && v.report.Supported >= vs.next.to && v.reportAt >= vs.next.markAt
		return all
	})
	return all
}

// raiseToFloor lifts the state of an old cluster to kv.VersionFloor (V11). It waits for no node, because
// only marked stores can receive the entry (V4). A leader calls it before it proposes anything else, so
// the rest of the leader may rely on every feature of the floor.
func (vs *versions) raiseToFloor() {
	if vs.state.cluster != nil && vs.state.version < kv.VersionFloor {
		vs.env.propose(&raiseVersion{Version: kv.VersionFloor})
	}
}

// maybeRaise advances the upgrade if all nodes support a newer version.
func (vs *versions) maybeRaise() {
	if vs.state.cluster == nil {
		return
	}
	now := vs.state.version
	supported, marked := vs.commonVersions()
	switch {
	case now < kv.VersionFloor:
		vs.raiseToFloor() // the first proposal may have been dropped
	case supported <= now:
		vs.next = nextVersion{}
	case supported != vs.next.to:
		vs.next = nextVersion{to: supported, markAt: vs.env.listened}
		if !vs.founding { // wait before ruling out a rollback, unless the cluster is new
			vs.next.markAt = vs.env.listened.Add(vs.env.opts.SuspectAfter)
		}
	case marked >= supported:
		vs.env.propose(&raiseVersion{Version: supported})
	}
}

// commonVersions returns the highest version that all nodes support, and the highest version for
// which all have marked their stores. Dead nodes are ignored. A suspected node blocks the upgrade,
// because it may come back with a different release.
func (vs *versions) commonVersions() (supported, marked kv.Version) {
	now := vs.state.version
	supported, marked = kv.VersionNewest, kv.VersionNewest
	vs.state.nodes.Ascend(func(n kv.NodeInfo) bool {
		a := VersionReport{}
		switch vs.nodes.liveness(n.ID) {
		case kv.NodeDead:
			return true
		case kv.NodeLive:
			a = vs.nodes.node(n.ID).versions.report
		}
		supported, marked = min(supported, max(a.Supported, now)), min(marked, max(a.Marked, now))
		return true
	})
	return supported, marked
}
