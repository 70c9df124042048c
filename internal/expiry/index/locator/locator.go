// Package locator builds and finds the entries of the expiry index that belong to a key. The index is
// ordered by time, so each shard also holds a locator for each of its entries, at an address that is
// computed from the key and its version:
//
//	client ──► entry ──change feed──► Update ──► locator, and the shard's mark
//	Find ──► shards whose mark has passed the version: read the locators
//	     └─► other shards: read the changes at that version, which their leaders have in memory
//
// The mark is the timestamp up to which the locators reflect the shard's entries (rule T10 of
// docs/design/expiry.md). Clients write only entries, so it makes no difference which release wrote
// a key, or whether a restore did.
//
// Locators and marks are encoded as entries that are never due and name no key. Programs of earlier
// releases that read the whole index therefore ignore them.
//
// The package reads no clock and starts no goroutine. Package lookup drives it on a
// real cluster, and the simulator on a simulated one.
package locator

import (
	"crypto/sha256"
	"math"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Reader reads the expiry index. A timestamp of 0 reads the newest state.
type Reader interface {
	// Get returns the value of each key, which is nil if it is absent, and the read timestamp.
	Get(keys []kv.Key, at kv.Timestamp) ([][]byte, kv.Timestamp, *kv.Error)
	// Rows returns up to limit rows in the span.
	Rows(keys kv.Span, at kv.Timestamp, limit int) ([]kv.Row, *kv.Error)
	// Changes returns the oldest changes in the spans, in timestamp order, and the timestamp up to
	// which they are complete. They include at least one whole transaction, if there is any.
	Changes(spans []kv.Span, f kv.Feed, upTo kv.Timestamp) ([]kv.Changed, kv.Timestamp, *kv.Error)
}

// pageRows is the number of rows in one scan or commit.
const pageRows = 512

// shard computes the addresses within one shard of the index.
type shard struct {
	index kv.Keyspace
	no    uint8
}

func (s shard) at(due kv.Timestamp) kv.Key { return s.index.FullKey(kv.ExpiryDue(s.no, due)) }

// entries returns the span of the shard's entries, with and without a lease.
func (s shard) entries() kv.Span {
	return kv.Span{Start: s.index.FullKey(kv.ExpiryLease(s.no, 0)), End: s.at(kv.ExpiryDueReserved)}
}

func (s shard) locators() kv.Span {
	return kv.Span{Start: s.at(kv.ExpiryDueReserved), End: s.at(math.MaxUint64)}
}

// mark returns the row that sets the shard's mark. In place of a TTL, its value has the low bits of
// the timestamp at which the update began, so that no two updates write the same value.
func (s shard) mark(upTo, began kv.Timestamp) (kv.Key, []byte) {
	writer := time.Duration(began%(1<<40)) * time.Millisecond
	key, value := (&kv.Expiry{Shard: s.no, Due: math.MaxUint64, Version: upTo, TTL: writer}).Encode()
	return s.index.FullKey(key), value
}

// The kinds of locator. One version of a key can have both.
const (
	timed = iota
	leased
)

// locator returns the row that describes an entry. Its value has the entry's TTL and, in place of
// a version, the start of that TTL or the lease.
func (s shard) locator(e *kv.Expiry) (kv.Key, []byte) {
	hash := sha256.Sum256(e.Key)
	l := kv.Expiry{
		Shard: s.no, Due: kv.ExpiryDueReserved + e.Version, ID: kv.TxID(hash[:]),
		No: timed, TTL: e.TTL, Version: e.Start(),
	}
	if e.Lease != 0 {
		l.No = leased
		l.Version = kv.Timestamp(e.Lease)
	}
	key, value := l.Encode()
	return s.index.FullKey(key), value
}

// decode decodes any row of the index. It returns false for one that the sweeper skips as well.
func (s shard) decode(row *kv.Row) (kv.Expiry, bool) {
	e, err := kv.DecodeExpiry(s.index.UserKey(row.Key), row.Value, row.Version)
	return e, err == nil && e.Version < kv.ExpiryDueReserved
}

// own decodes the value of a locator or a mark. The result is zero if the row is absent.
func (s shard) own(key kv.Key, value []byte) kv.Expiry {
	e, err := kv.DecodeExpiry(s.index.UserKey(key), value, 0)
	if err != nil || len(e.Key) > 0 {
		return kv.Expiry{}
	}
	return e
}

// pages calls fn with each page of the rows in a span.
func pages(r Reader, keys kv.Span, at kv.Timestamp, fn func([]kv.Row) *kv.Error) *kv.Error {
	for {
		rows, err := r.Rows(keys, at, pageRows)
		if err == nil {
			err = fn(rows)
		}
		if err != nil || len(rows) < pageRows {
			return err
		}
		keys.Start = rows[len(rows)-1].Key.Next()
	}
}
