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

// VersionSafeDefaults is the first version after release 0.6.0. It enables every change of the
// defaults that a node of that release would misunderstand.
const VersionSafeDefaults = 13

// Rollback says whether all nodes can still return to an older release that supports the cluster's
// current version.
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
