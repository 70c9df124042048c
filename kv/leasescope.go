package kv

import (
	"bytes"
	"sort"
)

// VersionLeaseScopes is the first version in which nodes forward a LeaseScope with a request.
const VersionLeaseScopes = 9

// LeaseScope describes a caller who may write only part of a revisioned keyspace. The node that has
// authenticated the caller adds it to the request, because only the leader knows the keys of a lease.
//
// The caller may revoke its own lease only if it may write all attached keys. It may use an imported
// lease in any way on the same condition, and other users' leases not at all.
type LeaseScope struct {
	// Owner is the upper half of the IDs of the caller's own leases.
	Owner LeaseID
	// Writable are the user keys that the caller may write. The spans are sorted and disjoint.
	Writable []Span
	// Marks says that the caller may also write the ExpiryMark of its own leases.
	Marks bool
}

// Owns reports whether a lease is the caller's own.
func (s *LeaseScope) Owns(l LeaseID) bool { return l>>32 == s.Owner>>32 }

// Covers reports whether the caller may write a user key that is attached to a lease.
func (s *LeaseScope) Covers(l LeaseID, key []byte) bool {
	after := sort.Search(len(s.Writable), func(i int) bool { return bytes.Compare(s.Writable[i].Start, key) > 0 })
	return after > 0 && s.Writable[after-1].Contains(key) || s.Marks && s.Owns(l) && bytes.Equal(key, ExpiryMark(l))
}
