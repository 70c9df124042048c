package mvcc

import (
	"github.com/kvd-db/kvd/kv"
)

// Version is one version of a key.
type Version struct {
	Value     []byte // a copy; nil for a tombstone
	Timestamp kv.Timestamp
	ID        kv.TxID // ID of the writing transaction, or zero
	Tombstone bool
	Cut       bool // Value is truncated (see Newest.Beginning)
}

// The first byte of a stored value holds these flags. They are part of the on-disk format.
const (
	flagID        byte = 1 << 0 // a 16-byte transaction ID follows
	flagTombstone byte = 1 << 1 // the version is a deletion and has no value
	flagsKnown         = flagID | flagTombstone
)

const idBytes = len(kv.TxID{})

// tombstoneBytesMax is the maximum length of a stored tombstone. Anything longer is a live value,
// so counts and key-only scans do not need to fetch it.
const tombstoneBytesMax = 1 + idBytes

// storedLen returns the encoded length of a value.
func storedLen(id kv.TxID, value []byte) int {
	if id.IsZero() {
		return 1 + len(value)
	}
	return 1 + idBytes + len(value)
}

// putStored encodes a value into dst, whose length must equal storedLen.
func putStored(dst []byte, id kv.TxID, value []byte, tombstone bool) {
	var flags byte
	n := 1
	if !id.IsZero() {
		flags |= flagID
		n += copy(dst[1:], id[:])
	}
	if tombstone {
		flags |= flagTombstone
	}
	dst[0] = flags
	copy(dst[n:], value)
}

// splitStored decodes a stored value. v.Value aliases b.
func splitStored(b []byte) (v Version, err error) {
	if len(b) == 0 {
		return v, kv.Errorf(kv.Corruption, "stored value is empty; replace this replica")
	}
	flags, rest := b[0], b[1:]
	if flags&^flagsKnown != 0 {
		return v, unknownFormat("the flag byte of a stored value", flags, flagsKnown)
	}
	if flags&flagID != 0 {
		if len(rest) < idBytes {
			return v, kv.Errorf(kv.Corruption,
				"stored value is truncated after %d bytes of its transaction ID; replace this replica", len(rest))
		}
		rest = rest[copy(v.ID[:], rest):]
		if v.ID.IsZero() {
			return v, kv.Errorf(kv.Corruption, "stored value has a zero transaction ID; replace this replica")
		}
	}
	if flags&flagTombstone != 0 {
		if len(rest) != 0 {
			return v, kv.Errorf(kv.Corruption,
				"stored tombstone has an unexpected value of %d bytes; replace this replica", len(rest))
		}
		v.Tombstone = true
		return v, nil
	}
	v.Value = rest
	return v, nil
}
