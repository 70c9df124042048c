// Package store defines the interface through which kvcli accesses a cluster, and implements it
// with package client.
//
//	commands, transfer, bench ──► Store ◄── Client (package client)
//	                                   ◄── storetest.Fake (tests)
//
// Invariants:
//   - Every error is or wraps a *kv.Error, whose Kind determines the exit code.
//   - A missing key is reported as kv.NotFound, with the key in the error.
//   - The caller owns the values that a Store returns.
//
// The package does not retry and prints nothing.
package store

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// Pair is one version of one key.
type Pair struct {
	Key, Value []byte
	Version    kv.Timestamp
}

// Buffered is the Version of a transaction's own uncommitted writes.
const Buffered = client.Buffered

// Commit describes an acknowledged write. Inside an uncommitted transaction, Version is Buffered.
type Commit struct {
	Version kv.Timestamp
	ID      kv.TxID
	Stats   Stats
}

// Stats describes the size of a committed transaction.
type Stats struct {
	Reads, Writes, Partitions int // point reads, written keys, and the partitions involved
	OnePhase                  bool
}

// Bound selects the timestamp of a read. The zero value selects the newest state.
type Bound struct {
	At       kv.Timestamp  // exactly at this timestamp
	StaleBy  time.Duration // exactly this long ago
	MaxStale time.Duration // at most this long ago
	Peek     bool          // in a transaction: the commit does not check that the data is unchanged
}

// Range selects the keys in [Start, End) and how to scan them. An empty End means no upper bound.
type Range struct {
	Start, End []byte
	Limit      int // 0 means no limit
	Reverse    bool
	KeysOnly   bool
	Bound      Bound
}

// Lifetime specifies how long a key lives before it expires.
type Lifetime struct {
	TTL   time.Duration
	Keep  bool          // as client.KeepTTL
	Lease *client.Lease // optional
}

func (l Lifetime) options() (opts []client.WriteOption) {
	if l.Keep {
		opts = append(opts, client.KeepTTL())
	}
	if l.Lease != nil {
		opts = append(opts, client.WithLease(l.Lease))
	}
	if l.TTL != 0 || opts == nil {
		opts = append(opts, client.WithTTL(l.TTL))
	}
	return opts
}

// Exporter reads keys with the metadata needed to import them again.
type Exporter interface {
	// Export is like Scan, but also returns expiry times. It uses only Start, End and Bound of r.
	Export(ctx context.Context, r Range, o ExportOptions) iter.Seq2[Lasting, error]
}

// ExportOptions configures an export.
type ExportOptions struct {
	WithoutExpiry bool   // do not read expiry times
	Alive         func() // called on progress, even before the first key
}

// Store provides access to one keyspace and to the administration of its cluster.
type Store interface {
	Data
	Exporter
	Outcomes
	Transactions
	Updater
	Watcher
	Admin
	Placer
	Policy
	Coordination
	Historian
	// In returns a Store for another keyspace that shares this Store's connections.
	In(keyspace string) Store
	Close() error
}

// Data reads and writes keys in a keyspace. It is safe for concurrent use.
type Data interface {
	Get(ctx context.Context, key []byte, b Bound) (Pair, error)
	Scan(ctx context.Context, r Range) iter.Seq2[Pair, error]
	Count(ctx context.Context, r Range) (int64, error)
	Put(ctx context.Context, key, value []byte) (Commit, error)
	PutFor(ctx context.Context, key, value []byte, l Lifetime) (Commit, error)
	// Delete removes the keys atomically. At least one key is required.
	Delete(ctx context.Context, keys ...[]byte) (Commit, error)
	CompareAndSet(ctx context.Context, key []byte, want kv.Expect, value []byte) (Commit, error)
	Add(ctx context.Context, key []byte, delta int64) (int64, Commit, error)
}

// Outcomes looks up the outcome of writes whose response was lost.
type Outcomes interface {
	// Outcome reports whether a write made through this Store committed. A committed or aborted
	// outcome is final.
	Outcome(ctx context.Context, id kv.TxID) (kv.Outcome, error)
	// OutcomeOf is like Outcome, but takes the Token of an AmbiguousError from any process.
	OutcomeOf(ctx context.Context, token string) (kv.Outcome, error)
}

// Admin inspects and administers the cluster.
type Admin interface {
	CreateKeyspace(ctx context.Context, q kv.CreateKeyspace) error
	DropKeyspace(ctx context.Context, name string) error
	SetKeyspace(ctx context.Context, q kv.SetKeyspace) error
	// Topology returns the partition map of one keyspace, or of all keyspaces if the name is empty.
	Topology(ctx context.Context, keyspace string) (*kv.Topology, error)
	Status(ctx context.Context) (*kv.Status, error)
	// Local returns the nodes' own view of the cluster. It works when the core has no leader.
	Local(ctx context.Context) (*Local, error)
	// Slow is like Local, but includes each node's slow requests.
	Slow(ctx context.Context) (*Local, error)
	// NodeStatus returns a node's report about itself.
	NodeStatus(ctx context.Context, n kv.NodeID) (*kv.NodeStatus, error)
	Check(ctx context.Context, p kv.PartitionID) (*kv.CheckAnswer, error)
	// Transactions returns the cross-partition transactions known to a partition's leader.
	Transactions(ctx context.Context, p kv.PartitionID) (*kv.TransactionsAnswer, error)
	// MoveLeader transfers a partition's leadership to the given node, or to any other voter if
	// that is 0.
	MoveLeader(ctx context.Context, p kv.PartitionID, to kv.NodeID) error
}

// Local is the cluster's state as individual nodes report it.
type Local = client.Local

// NotFound returns the error for a missing key.
func NotFound(key []byte) error {
	return &kv.Error{Kind: kv.NotFound, Message: "key not found", Key: key}
}

// IsMissingKey reports whether err means a missing key, as opposed to a missing keyspace.
func IsMissingKey(err error) bool {
	var e *kv.Error
	return errors.As(err, &e) && e.Kind == kv.NotFound && e.Key != nil
}

// AmbiguousError reports a write that may or may not have been applied.
type AmbiguousError struct {
	Cause *kv.Error // has the Kind Ambiguous and the write's ID
	Token string    // can be passed to OutcomeOf in any process
}

func (e *AmbiguousError) Error() string { return e.Cause.Error() }

// Unwrap returns the underlying error.
func (e *AmbiguousError) Unwrap() error { return e.Cause }
