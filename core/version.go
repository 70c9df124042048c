package core

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/kvd-db/kvd/kv"
)

// The cluster upgrades its version automatically, in three steps:
//
//   - All nodes report for some time that they support the new version.
//   - Each node marks its store, so that releases without that support refuse to open it.
//   - Once all stores are marked, one command raises the version. From then on, nodes may send and
//     write the new formats.
//
// A node can roll back to an older release until its store is marked. No release ever finds an
// unknown format in a log or an engine, because it cannot open a marked store. The upgrade does not
// wait for dead nodes; if one returns with an older release, the other nodes reject it.

// Ability describes the versions that a node supports. The node sends it while it supports a newer
// version than the cluster's.
type Ability struct {
	Speaks kv.Version // newest version that the node's release supports
	Marked kv.Version // version that a release must support to open the node's store
}

// Advance tells a node the progress of a cluster version upgrade, in response to its Ability.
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

// InitVersion proposes the version for which all founders have marked their stores. It is called
// right after InitCluster, so that the cluster has every feature from the start, even if it loses a
// node immediately.
func (m *Machine) InitVersion(v kv.Version) {
	if m.lead != nil && m.state.cluster == nil && v > kv.VersionOldest {
		m.lead.env.propose(&raiseVersion{Version: v})
	}
}

// versions raises the cluster version once all nodes support a newer one.
type versions struct {
	env   *leaderEnv
	state *state
	nodes *nodeTable

	next nextVersion
	// founding is set if the cluster did not exist when this leadership began, and no node has been
	// seen to run an older release.
	founding bool
}

// nextVersion describes the upgrade in progress.
type nextVersion struct {
	to     kv.Version // target version; 0 if none
	markAt kv.Instant // when nodes may record the target version; on leaderEnv.listened
}

// abilityReports is the number of reports without an Ability after which the leader concludes that
// a node has rolled back to an older release.
const abilityReports = 4

// Ability records the versions that a node supports, and responds with the progress of the upgrade.
func (m *Machine) Ability(from kv.NodeID, a Ability) {
	if m.lead != nil {
		m.lead.versions.setAbility(from, a)
	}
}

func (vs *versions) setAbility(from kv.NodeID, a Ability) {
	if n, ok := vs.state.node(from); !ok || n.Replaced {
		return
	}
	ns := vs.nodes.node(from)
	ns.ability = a
	ns.reportsWithoutAbility = 0
	vs.env.sink.Advance(from, Advance{Mark: vs.markVersion(), Reached: vs.state.version})
}

// countReport counts a node's reports since its last Ability, and clears an Ability that has
// expired.
func (vs *versions) countReport(ns *nodeState, loop int) {
	if loop != 0 {
		return
	}
	ns.reportsWithoutAbility++
	if ns.reportsWithoutAbility > abilityReports {
		ns.ability = Ability{}
		vs.founding = false
	}
}

// markVersion returns the version that nodes should record as the minimum needed to open their
// stores, or 0 if there is none.
func (vs *versions) markVersion() kv.Version {
	r := &vs.next
	if r.to == 0 || vs.env.listened < r.markAt {
		return 0
	}
	return r.to
}

// maybeRaise advances the upgrade if all nodes support a newer version.
func (vs *versions) maybeRaise() {
	if vs.state.cluster == nil {
		return
	}
	now := vs.state.version
	supported, marked, _ := vs.abilities()
	switch {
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

// abilities returns the highest version that all nodes support, the highest version for which all
// have marked their stores, and the nodes that block the upgrade. Dead nodes are ignored. A
// suspected node blocks the upgrade, because it may come back with a different release.
func (vs *versions) abilities() (supported, marked kv.Version, behind []kv.NodeID) {
	now := vs.state.version
	supported, marked = kv.VersionNewest, kv.VersionNewest
	vs.state.nodes.Ascend(func(n kv.NodeInfo) bool {
		a := Ability{}
		switch vs.nodes.liveness(n.ID) {
		case kv.NodeDead:
			return true
		case kv.NodeLive:
			a = vs.nodes.node(n.ID).ability
		}
		if a.Speaks < kv.VersionNewest {
			behind = append(behind, n.ID)
		}
		supported, marked = min(supported, max(a.Speaks, now)), min(marked, max(a.Marked, now))
		return true
	})
	return supported, marked, behind
}

// upgradeStatus returns a sentence that explains what the next version upgrade is waiting for, or
// "" if no upgrade is pending.
func (vs *versions) upgradeStatus() string {
	_, _, behind := vs.abilities()
	n := vs.state.nodes.Len()
	if vs.state.version == kv.VersionNewest || len(behind) == n {
		return ""
	}
	if len(behind) == 0 {
		return fmt.Sprintf("the upgrade to version %d completes in a few seconds; after that, no node can roll back to an older release",
			kv.VersionNewest)
	}
	slices.Sort(behind)
	return fmt.Sprintf("the upgrade to version %d is waiting for these nodes to run a release that supports it: %s; until then, the other nodes can roll back",
		kv.VersionNewest,
		strings.Trim(fmt.Sprint(behind), "[]"))
}

// require returns an Unavailable error unless the cluster has reached the version that introduced a
// feature. The error is retryable because a new cluster reaches the version within seconds, and the
// client should wait for that.
func (vs *versions) require(what string, since kv.Version) *kv.Error {
	if vs.state.version >= since {
		return nil
	}
	why := vs.upgradeStatus()
	if why == "" {
		why = "upgrade all nodes to a release that supports it"
	}
	return kv.Errorf(kv.Unavailable, "%s require cluster version %d, but the cluster is at version %d: %s",
		what, since, vs.state.version, why)
}
