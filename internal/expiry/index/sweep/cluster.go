// Package sweep implements the logic of key expiration: which entries of the expiry index are due,
// which keys to delete, and how to update the entries. It reads no clock and starts no goroutine.
// Package index drives it on a real cluster, and the simulator on a simulated one.
//
// A Shard remembers its progress and must be swept by one caller at a time. Several nodes may sweep
// the same shard concurrently, and a sweep may stop at any point. This is safe because every key
// deletion is conditional on the key's version, which the commit checks.
package sweep

import (
	"time"

	"github.com/kvd-db/kvd/internal/expiry/leases"
	"github.com/kvd-db/kvd/kv"
)

// Cluster is a sweep's interface to the cluster. Any call may take a long time, and the cluster may
// change arbitrarily in the meantime. Once the sweep is canceled, all calls fail, so that it ends
// quickly.
type Cluster interface {
	Times() Times
	// ClusterTime queries the core's leader.
	ClusterTime() (*kv.ClusterTime, *kv.Error)
	// Scan returns up to limit rows in the span.
	Scan(keys kv.Span, limit int) ([]kv.Row, *kv.Error)
	// Versions returns the current version of each key, which is 0 if the key is absent.
	Versions(keys []kv.Key) ([]kv.Timestamp, *kv.Error)
	// Commit runs several commits concurrently and returns the result of each, waiting no longer
	// than within.
	Commit(all [][]kv.Write, within time.Duration) []*kv.Error
	// Partition returns the partition that contains k, or 0 if it is unknown.
	Partition(k kv.Key) kv.PartitionID
	// Keyspaces returns all keyspaces according to the core's leader. It also refreshes the
	// partition map that Partition uses.
	Keyspaces() ([]kv.Keyspace, *kv.Error)
	leases.Cluster
	// ScanFinal is like Scan, with kv.ExpiryOptions.Final.
	ScanFinal(keys kv.Span, limit int) ([]kv.Row, *kv.Error)
	// EndIndex drops the index after its conversion.
	EndIndex(index kv.Keyspace) *kv.Error
	// Removed is called with the entries whose keys were deleted, and the current timestamp.
	Removed(entries []kv.Expiry, now kv.Timestamp)
	// Unreadable is called once for an entry that this binary cannot decode. The entry's key is not
	// deleted.
	Unreadable(entry []byte, why *kv.Error)
}

// Times holds a process's views of the current time.
type Times struct {
	Clock    kv.Instant   // local clock
	Observed kv.Timestamp // newest timestamp received from the oracle
	// Present estimates the oracle's current time as Observed plus the local time elapsed since. It
	// is 0 if no timestamp has been observed yet.
	Present kv.Timestamp
}
