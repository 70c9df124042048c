package node

import (
	"time"

	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition"
	"github.com/kvd-db/kvd/replication"
	"github.com/kvd-db/kvd/wal"
)

// RequestID is given by the world to each request that it hands in; answers carry it. The bit InboundRequest
// is never set in it.
type RequestID = partition.RequestID

// Identity is what the store of a node says about itself, and which of the node's loops this
// Node is: each owns the replicas of the partitions whose PartitionID.Loop it is.
type Identity struct {
	Loop, Loops int // 0 of 0 is 0 of 1
	Cluster     uint64
	Node        kv.NodeID
	Incarnation uint64 // bumped and synced at every start, before New
	Fresh       bool   // this very process created the store: nothing was ever promised from it (L6)
	Info        kv.NodeInfo
	Founders    []kv.NodeInfo // of the cluster, on its founders only: kept in the store for ever
	Peers       []kv.NodeInfo // the nodes known at the last stop; the registry is newer once it is here
	Speaks      kv.Version    // the newest that the program speaks; 0 = kv.VersionNewest
	Versions
}

// Boot is what was found on the disk (rule 52).
type Boot struct {
	Log      *wal.Recovered
	Replicas []mvcc.ReplicaState // as flushed
	System   func(yield func(key string, value []byte) bool)
}

// Config is the configuration of a node.
type Config struct {
	Replication replication.Params
	QuorumReads bool   // --read-mode=quorum: no lease serves a read
	Seed        uint64 // of the node's random source
	Partition   partition.Options
	// RecentBytesMax bounds the newest changes of a revisioned keyspace that are in memory for those who follow it; 0 = revision.RecentBytesMaxDefault.
	RecentBytesMax int
	// RangeKeysMax is revision.Options.RangeKeysMax.
	RangeKeysMax int
	// ReceiptWindow is how long the outcome of a write to a revisioned keyspace is kept; 0 = kv.ReceiptWindow.
	ReceiptWindow time.Duration
	Flow          replication.Flow
	Core          core.Options
	// LogKeepBytes is how much log may stand before groups that hold it back are flushed or rewritten forward.
	LogKeepBytes    int64
	LogSegmentBytes int64  // size of the log's segments; 0 = wal.SegmentBytesDefault
	DataDir         string // how errors name the disk
	// Retention is how long the old versions of keyspaces are kept that do not say how long; 0 = RetentionDefault.
	Retention time.Duration
	// RetainInterval is how often it is looked whether some can go; 0 = RetainIntervalDefault.
	RetainInterval time.Duration
	// ReadEntry reads an old log entry back: wal.Log.Read. It is the one blocking read that the loop does, for followers that lag.
	ReadEntry func(p wal.Position, e *wal.Entry) error
	// EntryCacheBytes bounds the cache of the newest log entries of all groups.
	EntryCacheBytes int64
}
