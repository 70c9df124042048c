package kv

import "fmt"

// Version counts what the nodes of a cluster say to each other and write down. A program speaks all
// versions from VersionOldest to VersionNewest. The version of a cluster is the one that all of its
// nodes have agreed on: whatever is new in a version is said and written from then on only.
type Version uint32

// The versions that this program speaks.
const (
	VersionOldest = 7 // of the first release, commit dce36af
	VersionNewest = 9
)

// VersionRevisioned is the first version in which clusters can have keyspaces of SchemeRevisioned.
const VersionRevisioned = 8

// VersionSplits is the first version in which partitions split, and nodes have a Duty.
const VersionSplits = 8

// VersionUsers is the first version in which clusters have users, and keyspaces quotas.
const VersionUsers = 8

// VersionHealth is the first version in which nodes report the health of their disks to each other.
const VersionHealth = 9

// VersionClocks is the first version in which nodes compare their wall clocks, and the core records
// the steps of cluster time and the periods in which it was not verified.
const VersionClocks = 9

// VersionReceipts is the first version in which writes to revisioned keyspaces carry an ID and leave
// a receipt, so that their outcome is known after a change of leader.
const VersionReceipts = 9

// VersionEarlySplits is the first version in which a partition may split before all its first replicas exist.
const VersionEarlySplits = 9

// VersionGaps is the first version in which a revisioned keyspace records the revisions that a
// restore has skipped, and can jump while it is in use.
const VersionGaps = 9

// VersionDomains is the first version in which the core gives up voters to survive the loss of a
// failure domain.
const VersionDomains = 9

// VersionFindings is the first version in which nodes report their own problems, restarts and
// freezes to the core, and leaders the size of their history.
const VersionFindings = 9

// VersionSeals is the first version in which a dropped keyspace is sealed, and is deleted only when
// its transactions have ended, and in which leaders report unresolved transactions.
const VersionSeals = 9

// VersionRevoke is the first version in which the replicas find the keys of a large lease that ends,
// so that the log need not list them.
const VersionRevoke = 9

// VersionUpkeep is the first version in which revisioned keyspaces can be compacted automatically,
// entries of the expiry index count against quotas, and all nodes learn the core's voters.
const VersionUpkeep = 9

// VersionPieces is the first version in which a large revision can be read in pieces.
const VersionPieces = 9

// Newer is the error for data or messages that only a newer program knows. They are not damaged: nothing
// is to be replaced, and a node that finds them in its own data ends.
func Newer(format string, args ...any) *Error {
	return Errorf(TooNew, "%s: a newer kvd wrote it, start the newer binary", fmt.Sprintf(format, args...))
}
