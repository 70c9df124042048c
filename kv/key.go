package kv

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// Key is a full key: [keyspace ID, 4 bytes][bucket, 2 bytes, hash keyspaces only][user key].
type Key []byte

// Lengths of the prefixes of a full key, in bytes.
const (
	KeyspacePrefixBytes = 4
	BucketBytes         = 2
)

// MakeKey returns the full key for a user key in a range or revisioned keyspace.
func MakeKey(ks KeyspaceID, user []byte) Key {
	k := make(Key, 0, KeyspacePrefixBytes+len(user))
	k = binary.BigEndian.AppendUint32(k, uint32(ks))
	return append(k, user...)
}

// MakeHashKey returns the full key for a user key in bucket b of a hash keyspace.
func MakeHashKey(ks KeyspaceID, b uint16, user []byte) Key {
	k := make(Key, 0, KeyspacePrefixBytes+BucketBytes+len(user))
	k = binary.BigEndian.AppendUint32(k, uint32(ks))
	k = binary.BigEndian.AppendUint16(k, b)
	return append(k, user...)
}

// Bucket returns the bucket (0 to n-1) of a user key in a hash keyspace with n partitions: its
// xxHash64, with seed 0, modulo n.
func Bucket(user []byte, n int) uint16 { return uint16(xxhash.Sum64(user) % uint64(n)) }

// Keyspace returns the ID of the key's keyspace, or 0 if the key is too short.
func (k Key) Keyspace() KeyspaceID {
	if len(k) < KeyspacePrefixBytes {
		return 0
	}
	return KeyspaceID(binary.BigEndian.Uint32(k))
}

// Next returns the smallest key greater than k.
func (k Key) Next() Key { return append(slices.Clone(k), 0) }

// PrefixEnd returns the smallest key greater than all keys with prefix p, or nil if there is none.
func PrefixEnd(p []byte) []byte {
	for i := len(p) - 1; i >= 0; i-- {
		if p[i] != 0xff {
			e := slices.Clone(p[:i+1])
			e[i]++
			return e
		}
	}
	return nil
}

// Span is the key range [Start, End). An empty End means no upper bound.
type Span struct{ Start, End Key }

// Contains reports whether k lies in the span.
func (s Span) Contains(k Key) bool {
	return bytes.Compare(k, s.Start) >= 0 && (len(s.End) == 0 || bytes.Compare(k, s.End) < 0)
}

// ContainsSpan reports whether o lies entirely within the span.
func (s Span) ContainsSpan(o Span) bool {
	if bytes.Compare(o.Start, s.Start) < 0 {
		return false
	}
	return len(s.End) == 0 || len(o.End) != 0 && bytes.Compare(o.End, s.End) <= 0
}

// Overlaps reports whether the two spans have a key in common.
func (s Span) Overlaps(o Span) bool {
	return (len(s.End) == 0 || bytes.Compare(o.Start, s.End) < 0) &&
		(len(o.End) == 0 || bytes.Compare(s.Start, o.End) < 0)
}

// IsEmpty reports whether the span contains no keys.
func (s Span) IsEmpty() bool { return len(s.End) != 0 && bytes.Compare(s.Start, s.End) >= 0 }

// Clamp returns the intersection of s and o, which may be empty.
func (s Span) Clamp(o Span) Span {
	if bytes.Compare(o.Start, s.Start) < 0 {
		o.Start = s.Start
	}
	if len(s.End) != 0 && (len(o.End) == 0 || bytes.Compare(o.End, s.End) > 0) {
		o.End = s.End
	}
	return o
}
