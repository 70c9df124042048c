package core

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// upgradeSurvey sorts the nodes by their part in the next upgrade. Each list is in the order of IDs.
type upgradeSurvey struct {
	version   kv.Version
	deadAfter time.Duration
	// converting is set while TTLs of version 12 remain to be stored with their keys (rule T34).
	converting bool

	// Each node that is not dead is in one of these lists.
	ready    []kv.NodeID // agree to the newest version
	held     []kv.NodeID // have --cluster-version-max
	behind   []kv.NodeID // run an older release, or do not respond
	awaiting []kv.NodeID // wait for old clients

	heldAt   kv.Version // lowest version to which a node in held agrees
	expiring bool       // none of the nodes in held, behind and awaiting responds

	// These lists include dead nodes, which can return with their stores.
	marked  []kv.NodeID // have marked their stores for a version above the cluster's
	marking []kv.NodeID // may be doing so
	unknown []kv.NodeID // have not told this leader
}

func (vs *versions) survey() *upgradeSurvey {
	u := &upgradeSurvey{
		version:   vs.state.version,
		deadAfter: vs.env.opts.DeadAfter,
		heldAt:    kv.VersionNewest,
		expiring:  true,
	}
	if u.version == kv.VersionNewest {
		_, u.converting = vs.state.expiryIndex()
		return u
	}
	vs.state.nodes.Ascend(func(n kv.NodeInfo) bool {
		if !n.Replaced {
			v := &vs.nodes.node(n.ID).versions
			u.addRelease(n.ID, v.report, vs.nodes.liveness(n.ID))
			u.addStore(n.ID, v, n.ID == vs.env.opts.Self && vs.begun > u.version)
		}
		return true
	})
	return u
}

func (u *upgradeSurvey) addRelease(n kv.NodeID, a VersionReport, liveness kv.Liveness) {
	switch {
	case liveness == kv.NodeDead:
		return
	case liveness == kv.NodeLive && a.Supported >= kv.VersionNewest:
		u.ready = append(u.ready, n)
		return
	case a.Held:
		u.held = append(u.held, n)
		u.heldAt = min(u.heldAt, a.Supported)
	case liveness == kv.NodeLive && a.awaitsClients():
		u.awaiting = append(u.awaiting, n)
	default:
		u.behind = append(u.behind, n)
	}
	u.expiring = u.expiring && liveness != kv.NodeLive
}

func (u *upgradeSurvey) addStore(n kv.NodeID, v *nodeVersions, ordered bool) {
	switch {
	case v.marked > u.version:
		u.marked = append(u.marked, n)
	case v.report.Marking || ordered:
		u.marking = append(u.marking, n)
	case !v.known:
		u.unknown = append(u.unknown, n)
	}
}

// rollback promises a rollback only if every node has told this leader that its store is unmarked.
// That stays true until this leader orders the first mark, even if the node dies meanwhile (V9).
func (u *upgradeSurvey) rollback() kv.Rollback {
	switch {
	case u.version == kv.VersionNewest || len(u.marked) > 0:
		return kv.RollbackImpossible
	case len(u.marking) > 0 || len(u.held)+len(u.behind)+len(u.awaiting) == 0:
		return kv.RollbackEnding
	case len(u.unknown) > 0:
		return kv.RollbackUnknown
	}
	return kv.RollbackPossible
}

// sentence explains what the next upgrade is waiting for, and whether the nodes can roll back. It
// returns "" if no upgrade is pending.
func (u *upgradeSurvey) sentence() string {
	if u.converting {
		return "the nodes are converting the TTLs; backups wait for that, and exports and undos are refused"
	}
	if u.version == kv.VersionNewest {
		return ""
	}
	clauses := append(u.obstacles(), u.rollbackClause())
	if u.expiring && len(u.held)+len(u.behind) > 0 {
		clauses = append(clauses, fmt.Sprintf("the upgrade continues without nodes that have been down for %v", u.deadAfter))
	}
	return strings.Join(clauses, "; ")
}

func (u *upgradeSurvey) obstacles() (clauses []string) {
	if len(u.held) > 0 {
		clauses = append(clauses, fmt.Sprintf("the cluster version is held at %d by --cluster-version-max on these nodes: %s", u.heldAt, idList(u.held)))
	}
	if len(u.behind) > 0 {
		clauses = append(clauses, fmt.Sprintf("the upgrade to version %d is waiting for these nodes to run a release that supports it: %s", kv.VersionNewest, idList(u.behind)))
	}
	if len(u.awaiting) > 0 {
		clauses = append(clauses, fmt.Sprintf("the upgrade to version %d is waiting until these nodes have confirmed that no client of release 0.6.0 uses TTLs or takes backups: %s", kv.VersionSafeDefaults, idList(u.awaiting)))
	}
	if len(clauses) == 0 {
		clauses = append(clauses, fmt.Sprintf("the upgrade to version %d completes in a few seconds", kv.VersionNewest))
	}
	return clauses
}

func (u *upgradeSurvey) rollbackClause() string {
	switch r := u.rollback(); {
	case r == kv.RollbackImpossible:
		return fmt.Sprintf("a rollback to version %d is no longer possible, because these nodes have marked their stores: %s", u.version, idList(u.marked))
	case len(u.marking) > 0:
		return "the option of a rollback is ending, because these nodes are marking their stores: " + idList(u.marking)
	case r == kv.RollbackEnding:
		return "after that, no node can roll back to an older release"
	case r == kv.RollbackUnknown:
		return "a rollback is uncertain until these nodes report that their stores are unmarked, or are removed: " + idList(u.unknown)
	case len(u.held) > 0:
		return fmt.Sprintf("the nodes can roll back to a release that supports version %d", u.version)
	}
	return fmt.Sprintf("until then, the other nodes can roll back to a release that supports version %d", u.version)
}

// addTo describes the upgrade in a status.
func (u *upgradeSurvey) addTo(problems *problemList) {
	problems.status.Upgrade = u.sentence()
	problems.status.Rollback = u.rollback()
	switch {
	case len(u.marked) > 0 && len(u.held)+len(u.behind) > 0:
		problems.addf(kv.SortAdvice, "the upgrade cannot be undone; to finish it, start the new release without --cluster-version-max on these nodes: %s",
			idList(slices.Concat(u.held, u.behind)))
	case len(u.held) > 0 && len(u.ready) > 0:
		problems.addf(kv.SortAdvice, "these nodes lack --cluster-version-max: %s; they finish the upgrade if the nodes that have it are down for %v, so set it on all nodes or on none",
			idList(u.ready), u.deadAfter)
	case len(u.held) > 0:
		problems.addf(kv.SortAdvice, "to finish the upgrade to version %d, which cannot be undone, restart each node without --cluster-version-max", kv.VersionNewest)
	}
}

func idList(ids []kv.NodeID) string { return strings.Trim(fmt.Sprint(ids), "[]") }

// require returns an error unless the cluster has reached the version that introduced a feature. The
// error is retryable, because a cluster that is new or is being upgraded reaches the version soon. It
// is permanent if the operator holds the cluster below that version.
func (vs *versions) require(what string, since kv.Version) *kv.Error {
	if vs.state.version >= since {
		return nil
	}
	u, kind := vs.survey(), kv.Unavailable
	why := strings.Join(u.obstacles(), "; ")
	if len(u.held) > 0 && u.heldAt < since {
		kind, why = kv.Invalid, why+"; raise that setting to finish the upgrade"
	}
	return kv.Errorf(kind, "%s require cluster version %d, but the cluster is at version %d: %s", what, since, u.version, why)
}
