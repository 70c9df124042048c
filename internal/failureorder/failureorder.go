// Package failureorder decides which failure a commit reports if several of its writes fail because
// of stored values (rule C8 of docs/design/transactions.md). The order depends neither on the
// partitions of a keyspace nor on its scheme.
package failureorder

import (
	"cmp"

	"github.com/kvd-db/kvd/kv"
)

// Class is the reason for which a write fails. A lower class takes precedence.
type Class uint8

// The classes, in order of precedence.
const (
	Condition Class = iota // a check fails, or the key's presence, version or value is not the expected one
	Bound                  // the value is outside the bounds of an addition
	Sum                    // the value is not an integer, or the sum overflows
)

// Rank is the position of a failure in the order.
type Rank struct {
	Class Class
	Key   kv.Key // a full key
}

// OfExpectation returns the rank that a write has if its expectation is not met.
func OfExpectation(w *kv.Write) Rank {
	if w.Expect.Kind == kv.ExpectBetween {
		return Rank{Bound, w.Key}
	}
	return Rank{Condition, w.Key}
}

// OfCheck returns the rank that a check has if it fails.
func OfCheck(m kv.ReadMark) Rank { return Rank{Condition, m.Key} }

// Of returns the rank of err, with which a write has failed.
func Of(w *kv.Write, err *kv.Error) Rank {
	if err.Kind == kv.Expectation {
		return OfExpectation(w)
	}
	return Rank{Sum, w.Key}
}

// Precedes reports whether a failure of rank r is reported instead of one of rank o.
func (r Rank) Precedes(o Rank) bool {
	return cmp.Or(cmp.Compare(r.Class, o.Class), CompareKeys(r.Key, o.Key)) < 0
}

// CompareKeys orders full keys by keyspace, then by length, and then by their bytes from last to
// first. Key order would depend on the buckets of a hash keyspace, and a leader does not know
// whether a key has one. Here, two user keys differ before the comparison reaches their buckets.
func CompareKeys(a, b kv.Key) int {
	order := cmp.Or(cmp.Compare(a.Keyspace(), b.Keyspace()), cmp.Compare(len(a), len(b)))
	for i := len(a) - 1; order == 0 && i >= 0; i-- {
		order = cmp.Compare(a[i], b[i])
	}
	return order
}
