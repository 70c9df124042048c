package ycsb

import (
	"strconv"
	"sync"
	"sync/atomic"
)

// Records tracks which records exist, both loaded and inserted. A record becomes readable once all
// inserts up to its number have settled, so that "latest" never chooses a record whose insert is in
// flight.
type Records struct {
	loaded uint64
	next   atomic.Uint64 // the number of the next insert
	limit  atomic.Uint64 // all lower numbers have settled
	failed atomic.Int64  // len(lost), readable without the lock

	mu      sync.Mutex
	settled map[uint64]struct{} // settled out of order, at or above limit
	lost    map[uint64]struct{} // inserts that failed or whose outcome is unknown
}

// NewRecords returns a Records that contains the records 0..loaded-1.
func NewRecords(loaded uint64) *Records {
	r := &Records{loaded: loaded, settled: map[uint64]struct{}{}, lost: map[uint64]struct{}{}}
	r.next.Store(loaded)
	r.limit.Store(loaded)
	return r
}

// Insert allocates the number of a new record. The caller must pass it to Settle.
func (r *Records) Insert() uint64 { return r.next.Add(1) - 1 }

// Settle records the outcome of an insert. Unless the insert is known to have succeeded, its record
// never becomes readable.
func (r *Records) Settle(n uint64, inserted bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !inserted {
		r.lost[n] = struct{}{}
		r.failed.Add(1)
	}
	r.settled[n] = struct{}{}
	limit := r.limit.Load()
	for {
		if _, ok := r.settled[limit]; !ok {
			break
		}
		delete(r.settled, limit)
		limit++
	}
	r.limit.Store(limit)
}

// Limit returns the number below which all records have settled.
func (r *Records) Limit() uint64 { return r.limit.Load() }

// Readable reports whether record n is known to exist.
func (r *Records) Readable(n uint64) bool {
	if n >= r.Limit() {
		return false
	}
	if n < r.loaded || r.failed.Load() == 0 {
		return true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	_, lost := r.lost[n]
	return !lost
}

// Order determines how record numbers map to keys.
type Order uint8

// The orders.
const (
	// Hashed scatters consecutive records over the keyspace. A key is "user" followed by the decimal
	// Hash of the number. This is YCSB's default.
	Hashed Order = iota
	// Ordered preserves numeric order. A key is "user" followed by twelve digits.
	Ordered
)

// KeyPrefix is the prefix of all record keys.
const KeyPrefix = "user"

// AppendKey appends the key of record n to dst.
func AppendKey(dst []byte, n uint64, order Order) []byte {
	dst = append(dst, KeyPrefix...)
	if order == Hashed {
		return strconv.AppendUint(dst, Hash(n), 10)
	}
	start := len(dst)
	dst = strconv.AppendUint(dst, n, 10)
	for len(dst)-start < orderedDigits {
		dst = append(dst[:start], append([]byte{'0'}, dst[start:]...)...)
	}
	return dst
}

// orderedDigits is the width of the number in an Ordered key, so up to 10^12 records sort
// correctly.
const orderedDigits = 12
