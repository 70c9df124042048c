package node

import (
	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
)

// Versions is a store's record of the cluster's upgrades (internal/core/version.go). The zero value means
// that the store knows of no upgrade.
type Versions struct {
	// Marked is the minimum version that a binary must support to open the store, and that a peer
	// must support to be accepted. It is durable before any node sends or writes data of that
	// version.
	Marked kv.Version
	// Reached is the cluster version as known to this store. The node neither sends nor writes data
	// of a newer version.
	Reached kv.Version
}

// Oldest returns the minimum version that a peer must support.
func (v Versions) Oldest() kv.Version { return max(v.Marked, kv.VersionFloor) }

// Version returns the version whose features the node may use. That is at least the floor even while
// an old core has yet to record it, because a node exchanges messages only with marked stores (V11).
func (v Versions) Version() kv.Version { return max(v.Reached, kv.VersionFloor) }

// Join merges v with the versions known to another source.
func (v Versions) Join(w Versions) Versions {
	return Versions{Marked: max(v.Marked, w.Marked, v.Reached, w.Reached), Reached: max(v.Reached, w.Reached)}
}

// Migrated returns v with the mark that must be durable before this release writes to the store (V11).
// Reached stays as it is. After a rollback, release 0.6.0 would otherwise send no VersionReport,
// and a core below the floor would never rise.
func (v Versions) Migrated() Versions { return v.Join(Versions{Marked: kv.VersionFloor}) }

// Offered returns the newest version to which a node with this store agrees, if its binary supports
// speaks and the operator holds the cluster at limit, which is 0 without a hold. A mark cannot be
// undone, so it outranks the hold (V8).
func (v Versions) Offered(supported, limit kv.Version) kv.Version {
	if limit == 0 {
		return supported
	}
	return min(supported, max(limit, v.Oldest()))
}

// offered returns the newest version to which this node agrees.
func (id *Identity) offered() kv.Version { return id.Offered(id.Supported, id.VersionMax) }

// Version returns the cluster version as known to this node.
func (n *Node) Version() kv.Version {
	return max(n.core.replica.machine.Version(), n.loop.id.Version())
}

// AwaitClients says whether clients of release 0.6.0 may need the expiry index. The node then does not offer
// the version that retires it (rule V12). Call it on loop 0.
func (n *Node) AwaitClients(wait bool) { n.loop.oldClients = wait }

// sendVersionReport tells the core's leader, after each report, if this node's release supports a
// newer version than the cluster uses.
func (l *loop) sendVersionReport(to kv.NodeID) {
	id := &l.id
	if id.Loop != 0 || id.Supported <= id.Version() {
		return
	}
	a := core.VersionReport{Supported: id.offered(), Marked: id.Marked, Marking: l.firstMark > id.Marked}
	a.Held = a.Supported < id.Supported
	if l.oldClients && !a.Marking {
		a.Supported = id.Offered(a.Supported, kv.VersionSafeDefaults-1)
	}
	if a.Marking {
		l.recordVersions(Versions{Marked: l.firstMark}) // the write may have failed
	}
	l.send(to, Message{VersionReport: &a})
}

// advanceVersion handles the response of the core's leader to a VersionReport. The first mark of an
// upgrade comes from this node itself, and no other leader may hear that the store is unmarked once
// it has been accepted (V9).
func (n *Node) advanceVersion(from kv.NodeID, a core.Advance) {
	l := &n.loop
	mark := min(a.Mark, l.id.offered())
	if from == l.id.Node && mark > l.id.Oldest() {
		if n.core.locator.leader() != from {
			return
		}
		l.firstMark = mark
	}
	l.recordVersions(Versions{Marked: mark, Reached: a.Reached})
}

// recordVersions asks the host to persist the minimum version needed to open the store and the
// cluster version, if either has advanced.
func (l *loop) recordVersions(v Versions) {
	if next := l.id.Join(v); next != l.id.Versions {
		l.out.Versions = &next
	}
}

func hasFlags(a *core.VersionReport) bool { return a.Held || a.Marking }

func appendVersionReport(b []byte, a *core.VersionReport) []byte {
	if !hasFlags(a) {
		return words(append(b, wireVersionReport), uint64(a.Supported), uint64(a.Marked))
	}
	return words(append(b, wireFullVersionReport), uint64(a.Supported), uint64(a.Marked),
		uint64(flag(a.Held)|flag(a.Marking)<<1))
}

func decodeFullVersionReport(d *kv.Decoder) *core.VersionReport {
	a := &core.VersionReport{Supported: version(d), Marked: version(d)}
	flags := d.Uvarint(3)
	a.Held = flags&1 != 0
	a.Marking = flags&2 != 0
	if !hasFlags(a) {
		d.Fail("the ability has no flags")
	}
	return a
}
