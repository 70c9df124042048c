// Package sweep decides what a sweeper of keys that expire does: which entries of the index are due, which keys go, and what becomes of the
// entries. It has no clock and starts no goroutine: package expiry drives it on a cluster, the simulator on a simulated one.
//
// A Shard is swept by one caller at a time, and remembers how far it was swept. Several nodes may sweep the same shard at once, and each sweep may
// end at any point: nothing goes because of what a sweep knew, but for what the commit checks.
package sweep

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Cluster is what a sweep asks, and has do things. Every call may take long, and anything may happen meanwhile. Once nobody wants the sweep any
// more all calls fail, and it ends soon.
type Cluster interface {
	Times() Times
	// Draw is a timestamp that the oracle gives now, for a read of a key.
	Draw(key kv.Key) (kv.Timestamp, *kv.Error)
	// Scan reads keys, limit at most.
	Scan(keys kv.Span, limit int) ([]kv.Row, *kv.Error)
	// Commit makes several commits at once, and says what came of each within a time.
	Commit(all [][]kv.Write, within time.Duration) []*kv.Error
	// Partition is where a key lies; 0: that is not known.
	Partition(k kv.Key) kv.PartitionID
	// Keyspaces are all that there are by the core's leader, and where their keys lie is known afterwards.
	Keyspaces() ([]kv.Keyspace, *kv.Error)
	// Leases is the keyspace kv.KeyspaceLeases. The error is NotFound if there is none.
	Leases() (kv.Keyspace, *kv.Error)
	// Revised asks that keyspace.
	Revised(leases kv.Keyspace, q *kv.Revised) (*kv.RevisedAnswer, *kv.Error)
	// Removed hears of entries whose keys are gone, as of a timestamp.
	Removed(entries []kv.Expiry, now kv.Timestamp)
	// Unreadable hears, once, of an entry that nobody can read here: its key stays.
	Unreadable(entry []byte, why *kv.Error)
}

// TimedCluster is a Cluster that can ask the core's leader for cluster time. With any other Cluster,
// and with a leader of an older release, keys expire by drawn timestamps alone.
type TimedCluster interface {
	Cluster
	// ClusterTime returns nil if the leader runs an older release.
	ClusterTime() (*kv.ClusterTime, *kv.Error)
}

// Times are all the times that a process knows.
type Times struct {
	Clock    kv.Instant   // its own
	Observed kv.Timestamp // the newest one that came from the oracle
	// Present is the oracle's time as far as the process can tell: it adds its own clock to Observed. 0: nothing was observed yet.
	Present kv.Timestamp
}
