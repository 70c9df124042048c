package core

import (
	"cmp"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Limits of the core. A request that exceeds one fails with kind Limit, or with Unavailable if the
// condition is temporary.
const (
	NodesMax              = 4096    // registry entries, including replaced nodes
	KeyspacesMax          = 4096    // including keyspaces that are being dropped
	PartitionsMax         = 100_000 // in the whole cluster
	SplitAtBytesMax       = 1 << 20 // total size of the split keys of one CreateKeyspace
	CoreVotersMax         = 5
	AdminWaitingMax       = 1024    // pending admin requests
	TimestampWaitersMax   = 4096    // timestamp requests waiting for the oracle's bound to be raised
	TimestampsPerGrantMax = 1 << 18 // timestamps in one grant
	CommandBytesMax       = 16 << 20
	ordersPerTickMax      = 512 // about 10,000 per second at a tick of 50 ms
	unhealthyNamesMax     = 20  // messages per problem category in a Status
)

// HoldMaxDefault is the default for Options.HoldMax.
const HoldMaxDefault = 24 * time.Hour

// DeadAfterDefault is the default for Options.DeadAfter.
const DeadAfterDefault = 5 * time.Minute

// PartitionBytesDefault is the default for Options.PartitionBytes.
const PartitionBytesDefault = 512 << 20

// PartitionBytesEverywhereDefault is the default for Options.PartitionBytesEverywhere. A node with
// partitions of this size is still replaced under full write load (TestSaturation).
const PartitionBytesEverywhereDefault = 4 << 30

// DefaultKeyspace is the name of the keyspace that is created with the cluster. It uses the range
// scheme and starts with one partition.
const DefaultKeyspace = "default"

// SystemName is the name of the system partition. No keyspace may use it.
const SystemName = "system"

// Options configures a Machine. The zero value selects all defaults.
type Options struct {
	// Self is the node on which the machine runs. The status reports it as the core's leader. The
	// node sets this field.
	Self kv.NodeID
	// SuspectAfter is how long a node may go without reporting before it is suspected. The default
	// is 3 s.
	SuspectAfter time.Duration
	// DeadAfter is how long a node may go without reporting before its replicas are replaced. The
	// default is 5 min, and the minimum is SuspectAfter.
	DeadAfter time.Duration
	// ReplacedKeep is how long a replaced node that no longer reports stays in the registry. It
	// also stays while any partition refers to it. The default is 24 h.
	ReplacedKeep time.Duration
	// OrderRetry is the interval at which an incomplete order is repeated. The default is 500 ms.
	OrderRetry time.Duration
	// PlanEvery is the interval at which repairs and rebalancing are planned. The default is 1 s.
	PlanEvery time.Duration
	// OperatorMax is how long an operator may run without progress, such as a change of its
	// partition's descriptor, before it is abandoned. The default is 10 min, because a snapshot may
	// be large.
	OperatorMax time.Duration
	// OperatorPause is the backoff for a partition after a failed operator. It doubles with each
	// consecutive failure. The default is 10 s.
	OperatorPause time.Duration
	// RepairsMax limits the number of concurrent repairs, and separately the number of concurrent
	// moves off leaving nodes. The default is one per node, but at least 4.
	RepairsMax int
	// LeaderMovesMax limits the leader moves for balance, both concurrently and per PlanEvery. The
	// default is the same as for RepairsMax, but rises to as much as 32 in a cluster with many
	// partitions. A negative value disables leader balancing, and the moves between regions.
	LeaderMovesMax int
	// Spread balances leaders by count, instead of gathering them on nodes with low timestamp
	// latency. Overloaded nodes still shed leaders.
	Spread bool
	// PreferLeaders lists the locality prefixes in which leaders belong, best first, in the form of
	// placement.ParsePreferences.
	PreferLeaders string
	// Leases makes placement assume that reads and timestamps do not wait for a majority.
	Leases bool
	// LoadMovesMax limits the leader moves for load, both concurrently and per PlanEvery. The
	// default is the same as for RepairsMax.
	LoadMovesMax int
	// DrainMovesMax limits the number of concurrent leader moves off draining nodes. The default is
	// 32.
	DrainMovesMax int
	// ClockJumpMax is the largest forward jump of the wall clocks that cluster time follows
	// immediately. Such a jump counts as elapsed time, so keys and holds expire. A larger jump is
	// followed after it has lasted five minutes, and expires nothing. The default is
	// kv.ClockDriftMax; tests raise it to skip time.
	ClockJumpMax time.Duration
	// ClockSynchronized, if set, reports whether a time service vouches for this node's wall clock. The
	// leader then accepts a long outage immediately (rule T15).
	ClockSynchronized func() bool
	// HoldMax is how long an open snapshot can protect the versions that it reads from garbage
	// collection. The default is 24 h.
	HoldMax time.Duration
	// PartitionBytes is the size above which a partition is split. The default is
	// PartitionBytesDefault. A negative value disables automatic splits, both by size and by load.
	PartitionBytes int64
	// PartitionBytesEverywhere is the size up to which a split is postponed while every node stores
	// the partition. The default is PartitionBytesEverywhereDefault if PartitionBytes is 0, and
	// otherwise not to postpone splits.
	PartitionBytesEverywhere int64
	// MergeAfter is how long small neighbors must be idle before they merge. The default is 10 min.
	// A negative value disables automatic merges.
	MergeAfter time.Duration
	// ReplicaMovesMax limits the number of concurrent replica moves for balance. The default is two
	// per node. A negative value disables these moves.
	ReplicaMovesMax int
	// CompareEvery is the interval at which the replicas of each partition are compared. The
	// default is 24 h. A negative value disables the comparisons.
	CompareEvery time.Duration
	// NoEarlierClients declares that all clients end with this process. Its first leadership then
	// need not wait for them to renew their holds.
	NoEarlierClients bool
	// Secret is a random value, from which the leader derives the keys that sign etcd's tokens. It is
	// not stored, and may differ between nodes.
	Secret [32]byte

	// ownClockOnly takes this node's wall clock for the majority's, in tests that model no other clocks.
	ownClockOnly bool
}

func (o Options) withDefaults() Options {
	durations := []struct {
		p *time.Duration
		d time.Duration
	}{
		{&o.SuspectAfter, 3 * time.Second},
		{&o.DeadAfter, DeadAfterDefault},
		{&o.ReplacedKeep, 24 * time.Hour},
		{&o.OrderRetry, 500 * time.Millisecond},
		{&o.PlanEvery, time.Second},
		{&o.OperatorMax, 10 * time.Minute},
		{&o.OperatorPause, 10 * time.Second},
		{&o.ClockJumpMax, kv.ClockDriftMax},
		{&o.HoldMax, HoldMaxDefault},
	}
	for _, x := range durations {
		if *x.p <= 0 {
			*x.p = x.d
		}
	}
	o.DeadAfter = max(o.DeadAfter, o.SuspectAfter)
	// For these two, 0 selects a default in plans.limits.
	o.RepairsMax = max(o.RepairsMax, 0)
	o.LoadMovesMax = max(o.LoadMovesMax, 0)
	if o.DrainMovesMax <= 0 {
		o.DrainMovesMax = 32
	}
	if o.CompareEvery == 0 {
		o.CompareEvery = 24 * time.Hour
	}
	if o.MergeAfter == 0 {
		o.MergeAfter = 10 * time.Minute
	}
	if o.PartitionBytes == 0 {
		o.PartitionBytes = PartitionBytesDefault
		o.PartitionBytesEverywhere = cmp.Or(o.PartitionBytesEverywhere, PartitionBytesEverywhereDefault)
	}
	return o
}
