package mvcc

import (
	"github.com/kvd-db/kvd/internal/codec"
	"github.com/kvd-db/kvd/kv"
)

// Version is one version of a key.
type Version struct {
	Value     []byte // a copy; nil for a tombstone
	Timestamp kv.Timestamp
	ID        kv.TxID     // ID of the writing transaction, or zero
	Life      kv.Lifetime // as it was written; see Lifetime
	Tombstone bool
	Expired   bool // the tombstone ends a lifetime
	Cut       bool // Value is truncated (see Newest.Beginning)
}

// Lifetime returns the version's lifetime with an explicit Start.
func (v *Version) Lifetime() kv.Lifetime { return v.Life.Of(v.Timestamp) }

// Row returns the version as a row of key k, which has the lifetime if that is wanted.
func (v *Version) Row(k kv.Key, lifetime bool) kv.Row {
	row := kv.Row{Key: k, Value: v.Value, Version: v.Timestamp}
	if lifetime && !v.Life.IsZero() {
		row.Life = &kv.RowLifetime{Lifetime: v.Lifetime()}
	}
	return row
}

// The first byte of a stored value holds these flags. They are part of the on-disk format.
const (
	flagID        byte = 1 << 0 // a 16-byte transaction ID follows
	flagTombstone byte = 1 << 1 // the version is a deletion and has no value
	flagLifetime  byte = 1 << 2 // a kv.Lifetime precedes the value; since cluster version 13
	flagExpired   byte = 1 << 3 // see Version.Expired; since cluster version 13
	flagsKnown         = flagID | flagTombstone | flagLifetime | flagExpired
)

const idBytes = len(kv.TxID{})

// tombstoneBytesMax is the maximum length of a stored tombstone. Anything longer is a live value,
// so counts and key-only scans do not need to fetch it.
const tombstoneBytesMax = 1 + idBytes

// storedLen returns the encoded length of a version.
func storedLen(v *Version) int {
	n := 1 + len(v.Value)
	if !v.ID.IsZero() {
		n += idBytes
	}
	if !v.Life.IsZero() {
		n += v.Life.EncodedLen()
	}
	return n
}

// putStored encodes a version into dst, whose length must equal storedLen.
func putStored(dst []byte, v *Version) {
	var flags byte
	head := dst[:1]
	if !v.ID.IsZero() {
		flags |= flagID
		head = append(head, v.ID[:]...)
	}
	if !v.Life.IsZero() {
		flags |= flagLifetime
		head = kv.AppendLifetime(head, v.Life)
	}
	if v.Tombstone {
		flags |= flagTombstone
	}
	if v.Expired {
		flags |= flagExpired
	}
	dst[0] = flags
	copy(dst[len(head):], v.Value)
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
		v.Expired = flags&flagExpired != 0
	}
	if flags&flagExpired != 0 && !v.Tombstone {
		return v, kv.Errorf(kv.Corruption, "stored value is marked as an expiry, but is no tombstone; replace this replica")
	}
	if flags&flagLifetime != 0 {
		c := codec.NewReader(rest)
		v.Life = kv.ReadLifetime(&c)
		if c.Failed() || v.Life.IsZero() {
			return v, kv.Errorf(kv.Corruption, "stored value has an invalid lifetime; replace this replica")
		}
		rest = c.Rest()
	}
	if v.Tombstone {
		return v, nil
	}
	v.Value = rest
	return v, nil
}
