package core

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/kvd-db/kvd/kv"
)

// The cluster goes to a newer version by itself, in three steps:
//
//	all nodes have said for a while that they speak it
//	    ──► each marks its store: programs that do not speak the version refuse it from then on
//	all have marked theirs
//	    ──► one command raises the version: what is new in it may be said and written
//
// Until its store is marked a node can go back to an older program. And no program finds something in a log or
// an engine that it does not know, since it cannot open them. Dead nodes are not waited for:
// one that comes back with an older program is refused by the others.

// Ability is what a node says of itself while it speaks a newer version than that of the cluster.
type Ability struct {
	Speaks kv.Version // the newest that its program does
	Marked kv.Version // programs that do not speak it refuse its store
}

// Advance answers an Ability.
type Advance struct {
	Mark    kv.Version // to mark the store for; 0: none yet
	Reached kv.Version // the cluster's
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
		d.Newer("the cluster is at version %d, this program speaks versions up to %d", v, kv.VersionNewest)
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

// InitVersion follows InitCluster, and proposes the version for which all founders have marked their
// stores. The cluster then has every feature from its first entry on, even if it loses a node at once.
func (m *Machine) InitVersion(v kv.Version) {
	if m.lead != nil && m.state.cluster == nil && v > kv.VersionOldest {
		m.lead.env.propose(&raiseVersion{Version: v})
	}
}

// versions raises the cluster version once all nodes support a newer one.
type versions struct {
	env     *leaderEnv
	state   *state
	members *members

	next nextVersion
	// founding is set if the cluster did not exist when this leadership began, and no node has been
	// seen to run an older release.
	founding bool
}

// nextVersion is the version that the cluster is about to get.
type nextVersion struct {
	to     kv.Version // 0 = none
	markAt kv.Instant // on the listened clock: from then on stores are marked
}

// abilityReports is after how many reports without an Ability a node has lost it: it runs an older program again.
const abilityReports = 4

// Ability learns what a node speaks, and tells it how far the cluster is.
func (m *Machine) Ability(from kv.NodeID, a Ability) {
	if m.lead != nil {
		m.lead.versions.setAbility(from, a)
	}
}

func (vs *versions) setAbility(from kv.NodeID, a Ability) {
	if n, ok := vs.state.node(from); !ok || n.Replaced {
		return
	}
	ns := vs.members.node(from)
	ns.ability, ns.reportsWithoutAbility = a, 0
	vs.env.sink.Advance(from, Advance{Mark: vs.markVersion(), Reached: vs.state.version})
}

// countReport notes a report of a node without an Ability.
func (vs *versions) countReport(ns *nodeState, loop int) {
	if loop != 0 {
		return
	}
	if ns.reportsWithoutAbility++; ns.reportsWithoutAbility > abilityReports {
		ns.ability, vs.founding = Ability{}, false
	}
}

// markVersion is the version that stores are to be marked for, 0 if there is none.
func (vs *versions) markVersion() kv.Version {
	r := &vs.next
	if r.to == 0 || vs.env.listened < r.markAt {
		return 0
	}
	return r.to
}

// maybeRaise looks whether the cluster can go to a newer version.
func (vs *versions) maybeRaise() {
	if vs.state.cluster == nil {
		return
	}
	now := vs.state.version
	speaks, marked, _ := vs.abilities()
	switch {
	case speaks <= now:
		vs.next = nextVersion{}
	case speaks != vs.next.to:
		vs.next = nextVersion{to: speaks, markAt: vs.env.listened}
		if !vs.founding { // a new cluster has nothing to go back to
			vs.next.markAt = vs.env.listened.Add(vs.env.opts.SuspectAfter)
		}
	case marked >= speaks:
		vs.env.propose(&raiseVersion{Version: speaks})
	}
}

// abilities are what all nodes speak and have marked, and which ones the cluster waits for. It waits for a node that
// was silent for a moment, too: it may come back with another program.
func (vs *versions) abilities() (speaks, marked kv.Version, behind []kv.NodeID) {
	now := vs.state.version
	speaks, marked = kv.VersionNewest, kv.VersionNewest
	vs.state.nodes.Ascend(func(n kv.NodeInfo) bool {
		a := Ability{}
		switch vs.members.liveness(n.ID) {
		case kv.NodeDead:
			return true
		case kv.NodeLive:
			a = vs.members.node(n.ID).ability
		}
		if a.Speaks < kv.VersionNewest {
			behind = append(behind, n.ID)
		}
		speaks, marked = min(speaks, max(a.Speaks, now)), min(marked, max(a.Marked, now))
		return true
	})
	return speaks, marked, behind
}

// upgradeStatus says in a sentence what the next version waits for, nothing if there is none to come.
func (vs *versions) upgradeStatus() string {
	_, _, behind := vs.abilities()
	n := vs.state.nodes.Len()
	if vs.state.version == kv.VersionNewest || len(behind) == n {
		return ""
	}
	if len(behind) == 0 {
		return fmt.Sprintf("version %d follows in some seconds: no node can go back to an older kvd then", kv.VersionNewest)
	}
	slices.Sort(behind)
	return fmt.Sprintf("version %d follows once these nodes run a kvd that speaks it, too: %s; until then the others can go back", kv.VersionNewest,
		strings.Trim(fmt.Sprint(behind), "[]"))
}

// require reports whether the cluster can have what is new in a version yet. It is Unavailable until then: a new cluster can
// within seconds, and who asks for it waits for that.
func (vs *versions) require(what string, since kv.Version) *kv.Error {
	if vs.state.version >= since {
		return nil
	}
	why := vs.upgradeStatus()
	if why == "" {
		why = "all nodes must run a kvd that speaks it first"
	}
	return kv.Errorf(kv.Unavailable, "%s need version %d of the cluster, which is at version %d: %s", what, since, vs.state.version, why)
}
