package kv

import (
	"bytes"
	"sort"
)

// LeaseScope describes a caller that may write only part of a revisioned keyspace. The node that
// authenticated the caller adds it to the request, because only the leader knows which keys are
// attached to a lease.
//
// The caller may revoke its own lease only if it may write all attached keys. On the same condition
// it may use an imported lease in any way. It may not use other users' leases at all.
type LeaseScope struct {
	// Owner holds the upper 32 bits that the IDs of the caller's own leases share.
	Owner LeaseID
	// Writable are the user keys that the caller may write. The spans are sorted and disjoint.
	Writable []Span
	// Marks allows the caller to also write the marker keys (see ExpiryMark) of its own leases.
	Marks bool
	// Shared selects etcd's rule instead: leases have no owner, and the caller may use any lease
	// whose keys are all within Writable. To list the leases, Writable holds the keys that the
	// caller may read, and must cover the keys of every lease.
	Shared bool
}

// Owns reports whether lease l belongs to the caller.
func (s *LeaseScope) Owns(l LeaseID) bool { return !s.Shared && l>>32 == s.Owner>>32 }

// Covers reports whether the caller may write a user key that is attached to lease l.
func (s *LeaseScope) Covers(l LeaseID, key []byte) bool {
	return s.CoversBetween(key, key) || s.Marks && s.Owns(l) && bytes.Equal(key, ExpiryMark(l))
}

// CoversBetween reports whether Writable contains all user keys from first to last, inclusive.
func (s *LeaseScope) CoversBetween(first, last []byte) bool {
	after := sort.Search(len(s.Writable), func(i int) bool { return bytes.Compare(s.Writable[i].Start, first) > 0 })
	return after > 0 && s.Writable[after-1].Contains(last)
}
