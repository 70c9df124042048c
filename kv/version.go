package kv

import "fmt"

// Version numbers the protocol between nodes and the formats that they store. The cluster version is
// the one on which all nodes have agreed; a feature's new messages and formats are used only once the
// cluster has reached its version.
type Version uint32

// The versions that this binary supports.
const (
	VersionOldest = 7  // the oldest version of stored data: that of release 0.1.0
	VersionFloor  = 12 // the oldest version of a peer, and of a running cluster: that of release 0.6.0
	VersionNewest = 13
)

// VersionRevisioned is the first version in which clusters can have keyspaces of SchemeRevisioned.
const VersionRevisioned = 8

// VersionSplits is the first version in which partitions split, and nodes have a Duty.
const VersionSplits = 8

// VersionUsers is the first version in which clusters have users, and keyspaces have quotas.
const VersionUsers = 8

// VersionHealth is the first version in which nodes report the health of their disks to each other.
const VersionHealth = 9

// VersionRequests is the first version in which clusters can have the keyspace KeyspaceRequests.
const VersionRequests = 9

// VersionClocks is the first version in which nodes compare their wall clocks, and the core records
// the steps of cluster time and the periods in which it was not verified.
const VersionClocks = 9

// VersionReceipts is the first version in which writes to revisioned keyspaces carry an ID and
// leave a receipt, so that their outcome is known after a change of leader.
const VersionReceipts = 9

// VersionEarlySplits is the first version in which a partition may split before all its first
// replicas exist.
const VersionEarlySplits = 9

// VersionGaps is the first version in which a revisioned keyspace records the revisions that a
// restore has skipped, and accepts a Jump while it is in use.
const VersionGaps = 9

// VersionDomains is the first version in which the core reduces its number of voters if that lets
// it survive the loss of a failure domain.
const VersionDomains = 9

// VersionFindings is the first version in which nodes report their own problems, restarts and
// freezes to the core, and leaders report the size of their history.
const VersionFindings = 9

// VersionSeals is the first version in which a dropped keyspace is sealed, and is deleted only
// after its transactions have finished. Leaders also report unresolved transactions from this
// version on.
const VersionSeals = 9

// VersionRevoke is the first version in which each replica looks up the keys of a large lease when
// it ends, so that the log entry need not list them.
const VersionRevoke = 9

// VersionUpkeep is the first version in which revisioned keyspaces can be compacted automatically,
// entries of the expiry index count against quotas, and all nodes learn the core's voters.
const VersionUpkeep = 9

// VersionBackupReports is the first version in which the core records the newest restorable point.
const VersionBackupReports = 9

// VersionFollowers is the first version in which the core records each continuous backup separately.
const VersionFollowers = 10

// VersionTimelines is the first version in which the core records timelines.
const VersionTimelines = 10

// VersionStableDigest is the first version in which nodes understand RevisionDigest.Stable.
const VersionStableDigest = 9

// VersionFormerKeyspaces is the first version in which the core remembers the grants, the quota and
// the etcd users of dropped keyspaces.
const VersionFormerKeyspaces = 9

// VersionPieces is the first version in which a large revision can be read in pieces.
const VersionPieces = 9

// VersionLifetimes is the first version in which the expiry index has locators, and entries that
// keep the TTL of an earlier version.
const VersionLifetimes = 9

// VersionIndexes is the cluster version from which stores index the versions of revisioned keyspaces
// (mvcc.Engine.EnableIndexes).
const VersionIndexes = 9

// VersionBounds is the first version in which nodes understand ExpectBetween.
const VersionBounds = 9

// VersionComparisons is the first version in which replicas are compared in the background.
const VersionComparisons = 10

// VersionMerges is the first version in which partitions merge, and in which the core records which
// boundaries were chosen automatically.
const VersionMerges = 10

// VersionRecreated is the first version in which the core sets Keyspace.Recreated.
const VersionRecreated = 10

// VersionIdentities is the first version in which a node keeps its ID after another has taken its
// address, and in which nodes witness each other's logs.
const VersionIdentities = 10

// VersionAdditions is the first version in which additions take add locks.
const VersionAdditions = 10

// VersionValidation is the first version in which partitions validate reads without locks.
const VersionValidation = 11

// VersionRestrictions is the first version in which users and keyspaces can have a Restriction.
const VersionRestrictions = 11

// VersionAdvice is the first version in which the core tells SortAdvice from other problems.
const VersionAdvice = 11

// VersionRoutes is the first version in which nodes relay each other's traffic around broken links,
// and send heartbeats on a connection of their own.
const VersionRoutes = 12

// VersionBoundTokens is the first version in which page tokens and commit tokens name
// their cluster, and page tokens also their request.
const VersionBoundTokens = 12

// VersionDistances is the first version in which nodes report their round trips to the core.
const VersionDistances = 12

// VersionGuards is the first version in which internal keyspaces are protected from a drop by
// default, and a keyspace inherits etcd's authentication from a dropped one of its name.
const VersionGuards = 12

// VersionBoundedBefore is the first version in which Changes can combine Bounded with Before.
const VersionBoundedBefore = 12

// VersionUnfinished is the first version in which nodes report the replicas whose creation a crash
// has interrupted.
const VersionUnfinished = 12

// VersionHolds is the first version in which the core's leader learns that a node holds the cluster
// version, or is marking its store.
const VersionHolds = 12

// VersionLaterSplits is the first version in which a partition that every node stores may exceed the
// default size limit.
const VersionLaterSplits = 12

// VersionSafeDefaults is the first version after release 0.6.0. It enables every change of the
// defaults that a node of that release would misunderstand.
const VersionSafeDefaults = 13

// Rollback says whether all nodes can still return to an older release that supports the cluster's
// current version. It is empty if the status comes from a node of 0.5.0 or earlier.
type Rollback string

// The values of Rollback.
const (
	RollbackPossible   Rollback = "possible"   // no store is marked, and a node holds the upgrade back
	RollbackUnknown    Rollback = "unknown"    // a node has not reported, or the status is stale
	RollbackEnding     Rollback = "ending"     // the stores are about to be marked
	RollbackImpossible Rollback = "impossible" // a store is marked, or the upgrade is complete
)

// Newer returns a TooNew error for data or messages that only a newer release understands. Such
// data is not damaged and must not be replaced; a node that finds it in its own store exits.
func Newer(format string, args ...any) *Error {
	return Errorf(TooNew, "%s: a newer kvd wrote it, start the newer binary", fmt.Sprintf(format, args...))
}
