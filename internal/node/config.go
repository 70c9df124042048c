package node

import (
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition"
	"github.com/kvd-db/kvd/replication"
)

// RequestID identifies a request and its response. The host assigns it and must not set the
// InboundRequest bit.
type RequestID = partition.RequestID

// Identity holds the persistent identity of a node's store and says which of the node's event loops
// a Node is. A loop owns the replicas of the partitions that PartitionID.Loop assigns to it.
type Identity struct {
	Loop, Loops int // index of this loop and number of loops; Loops 0 means 1
	Cluster     uint64
	Node        kv.NodeID
	Incarnation uint64 // incremented and synced at every start, before New
	Fresh       bool   // the store is new or the node has no port, so it may vote at once (L6)
	Info        kv.NodeInfo
	Founders    []kv.NodeInfo // the cluster's founding nodes; stored permanently, on founders only
	Peers       []kv.NodeInfo // nodes known at the last shutdown; superseded by the registry
	Supported   kv.Version    // newest version that this binary supports; 0 means kv.VersionNewest
	VersionMax  kv.Version    // version at which the operator holds the cluster (V8); 0 if none
	Versions
}

// Boot is the state recovered from disk at startup (rule 52).
type Boot struct {
	Log      *wal.Recovered
	Replicas []mvcc.ReplicaState // replica states as flushed by the engine
	System   func(yield func(key string, value []byte) bool)
	// Outdated names the replicas that the directory held when it was found to be an old copy. They
	// and their predecessors are damaged (rule L96).
	Outdated map[kv.PartitionID]kv.ReplicaID
}

// Config is the configuration of a node.
type Config struct {
	Replication replication.Params
	Leases      bool   // --read-mode=lease: trust the clocks instead of confirming each read (L20)
	Seed        uint64 // seed of the node's random source
	Partition   partition.Options
	// RemoteRequestsMax limits the requests of each priority that a loop has in progress to other
	// partitions, and those from them. 0 means outboundMax and inboundMax.
	RemoteRequestsMax int
	// RecentBytesMax limits the recent changes that a revisioned keyspace keeps in memory for its
	// watchers. 0 means revision.RecentBytesMaxDefault.
	RecentBytesMax int
	// RangeKeysMax limits the number of range keys that the event loop processes for one
	// transaction of a revisioned keyspace. See revision.Options.RangeKeysMax.
	RangeKeysMax int
	// ReceiptWindow is how long the outcome of a write to a revisioned keyspace is retained. 0
	// means kv.ReceiptWindow.
	ReceiptWindow time.Duration
	// ScheduleBytesMax is partition.Expiries.BytesMax. 0 means scheduleBytesDefault.
	ScheduleBytesMax int
	Flow             replication.Flow
	Core             core.Options
	// LogKeepBytes is the amount of log data that triggers an engine flush, after which the log can
	// be truncated.
	LogKeepBytes    int64
	LogSegmentBytes int64  // size of a log segment; 0 means wal.SegmentBytesDefault
	DataDir         string // data directory, used only in error messages
	// Retention is how long old versions are kept in keyspaces that have no retention setting. 0
	// means RetentionDefault.
	Retention time.Duration
	// RetainInterval is the interval between checks for old versions to collect. 0 means
	// RetainIntervalDefault.
	RetainInterval time.Duration
	// EstimateAbove is the number of versions above which a replica's size is estimated while it is
	// being written, instead of counted again and again. 0 means 100,000.
	EstimateAbove int64
	// ReadEntry reads an old entry from the log; it is normally wal.Log.Read. It serves lagging
	// followers and is the only blocking read in the event loop.
	ReadEntry func(p wal.Position, e *wal.Entry) error
	// EntryCacheBytes limits the cache of recent log entries that all groups share.
	EntryCacheBytes int64
	// Replicas is the number of voters that data partitions get, if there are enough nodes, in a
	// cluster that this node founds. It must be odd. 0 means 3.
	Replicas int
}
