package load

import (
	"context"
	"errors"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// Record is a key with its value and version.
type Record struct {
	Key   []byte
	Value []byte
	// Version changes with every write of the key; 0 stands for "absent".
	Version uint64
}

// Target is a store under load. Its methods are called from many goroutines. Reads must
// see every write that was acknowledged before they began (see Description.StaleReads).
type Target interface {
	// Get reads a key. It returns ErrNotFound if the key is absent.
	Get(ctx context.Context, key []byte) (Record, error)
	// Put writes a key.
	Put(ctx context.Context, key, value []byte) error
	// Scan reads up to limit records in [start, end), in key order. A nil end is unbounded.
	Scan(ctx context.Context, start, end []byte, limit int) ([]Record, error)
	// CompareAndSet writes a key if it has the given version, and otherwise returns ErrConflict.
	CompareAndSet(ctx context.Context, key []byte, version uint64, value []byte) error
}

// These errors are normal results of a Target, not failures of the store.
var (
	ErrNotFound = errors.New("bench: no such key")
	ErrConflict = errors.New("bench: the version has changed")
)

// Transactor is a Target with strictly serializable multi-key transactions.
type Transactor interface {
	// Update runs fn in a transaction and commits its writes. It retries conflicts until ctx ends.
	// After ErrConflict or an error returned by fn, nothing was written. After any other error, the
	// outcome is unknown.
	Update(ctx context.Context, fn func(ctx context.Context, tx Tx) error) (Attempts, error)
	// View reads keys in one snapshot, which is staleBy old, or current if staleBy is 0. It returns
	// one Record per key, in order, with Version 0 for an absent key. at increases with the
	// snapshot's time, and is comparable only with other results of View.
	View(ctx context.Context, keys [][]byte, staleBy time.Duration) (at uint64, found []Record, err error)
}

// Tx is one attempt of a transaction. It is not safe for concurrent use.
type Tx interface {
	// GetMany reads keys as View does, and sees the transaction's own writes.
	GetMany(ctx context.Context, keys ...[]byte) ([]Record, error)
	// Put writes a key if the transaction commits. It copies key and value.
	Put(key, value []byte)
}

// Transferer is a Transactor that can move an amount between two decimal balances without the caller
// reading them.
type Transferer interface {
	// Transfer moves the amount atomically if from holds at least that much, and otherwise changes
	// nothing and reports success.
	Transfer(ctx context.Context, from, to []byte, amount int64) (Attempts, error)
}

// Native is a Target that exposes kvd's client, on which the order-entry workload is written.
type Native interface {
	// Client returns the client of the target's keyspace, or nil if there is none.
	Client() *client.Client
}

// Attempts counts the attempts of one transaction.
type Attempts struct {
	Made    int // all attempts
	Aborted int // attempts aborted by a conflict
}

// Partitioner is a Target that can map keys to partitions.
type Partitioner interface {
	// Partition returns the partition number of a key. The mapping must not change.
	Partition(key []byte) int
}

// Counter is a Target that can count keys without transferring them.
type Counter interface {
	// Count returns the number of keys in [start, end).
	Count(ctx context.Context, start, end []byte) (int64, error)
}

// Wrapper is a Target that wraps another Target, and inherits its transactions and partitions.
type Wrapper interface {
	Unwrap() Target
}

// transactorOf returns the Transactor of t, or an error if t does not support transactions.
func transactorOf(t Target) (Transactor, error) {
	if x, ok := as[Transactor](t); ok {
		return x, nil
	}
	return nil, kv.Errorf(kv.Invalid, "%s does not support transactions: choose another workload", describe(t).Name)
}

// as finds an optional interface on t, or on a target that t wraps.
func as[T any](t Target) (T, bool) {
	for {
		if x, ok := t.(T); ok {
			return x, true
		}
		w, ok := t.(Wrapper)
		if !ok {
			var none T
			return none, false
		}
		t = w.Unwrap()
	}
}

// Describer is a Target that provides a description for the result.
type Describer interface {
	Describe() Description
}

// Description identifies a Target and its configuration.
type Description struct {
	Name       string            `json:"name"`
	Facts      map[string]string `json:"facts,omitempty"`       // addresses, keyspace, replicas, durability ...
	StaleReads bool              `json:"stale_reads,omitempty"` // reads may miss acknowledged writes
}

// Classifier is a Target that names its own kinds of error, for the counts in the result.
type Classifier interface {
	ErrorKind(err error) string
}

// ErrorKind returns the kind under which an error of a target is counted.
func ErrorKind(t Target, err error) string {
	if c, ok := t.(Classifier); ok {
		if kind := c.ErrorKind(err); kind != "" {
			return kind
		}
	}
	switch {
	case errors.Is(err, ErrConflict):
		return "conflict"
	case errors.Is(err, ErrNotFound):
		return "not found"
	case errors.Is(err, context.DeadlineExceeded):
		return "timeout"
	case errors.Is(err, context.Canceled):
		return "canceled"
	}
	var e *kv.Error
	if errors.As(err, &e) {
		return e.Kind.String()
	}
	return "other"
}

func describe(t Target) Description {
	if d, ok := t.(Describer); ok {
		return d.Describe()
	}
	return Description{Name: "unnamed"}
}
