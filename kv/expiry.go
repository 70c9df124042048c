package kv

import (
	"encoding/binary"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// Expiry is one entry of the expiry index, which is stored in KeyspaceExpiry. The client writes the
// entry in the same transaction as the key, so both have the same version. When the TTL has elapsed
// or the lease has ended, the key is deleted if it still has that version. Any later write of the
// key therefore voids the entry.
//
// The index has ExpiryShards shards, each ordered by time. An entry may be in any shard.
type Expiry struct {
	Shard uint8
	// Due is the time from which the sweeper, the background job that deletes expired keys,
	// examines the entry. It is a cluster timestamp no later than the key's expiry.
	Due   Timestamp
	Lease LeaseID // if set, replaces Due and TTL: the key is deleted when the lease ends
	ID    TxID    // the writing transaction; ID and No make the entry unique
	No    uint32
	TTL   time.Duration // counted from Start, in whole milliseconds
	// Version is the version that the key must still have to be deleted. 0 means the version of the
	// index entry itself.
	Version Timestamp
	Key     Key // the key that expires
}

const (
	// ExpiryShards is the number of shards of the expiry index, and its initial number of
	// partitions.
	ExpiryShards = 16
	// ExpiryKept is a flag in Expiry.No. It marks an entry that keeps the TTL of an earlier version
	// of its key. The TTL then ends exactly at Due, however long the commit takes.
	ExpiryKept = 1 << 31
	// ExpiryDueReserved is the first Due that only nodes may write. The rows from there on name no
	// key, and serve to find the entries of a key.
	ExpiryDueReserved Timestamp = 1 << 63
)

const expiryFormat = 1

// Kinds of index entry.
const (
	expiryTimed  = 't'
	expiryLeased = 'l'
)

// ExpirySplitAt returns the initial partition boundaries of the expiry index.
func ExpirySplitAt() (keys [][]byte) {
	for i := 1; i < ExpiryShards; i++ {
		keys = append(keys, []byte{byte(i)})
	}
	return keys
}

// ExpiryDue returns the index key that separates a shard's timed entries: those due before t sort
// below it, and all others do not.
func ExpiryDue(shard uint8, t Timestamp) []byte {
	return binary.BigEndian.AppendUint64([]byte{shard, expiryTimed}, uint64(t))
}

// ExpiryLease returns the index key at which a shard's entries for lease l start. The entries for
// greater lease IDs follow.
func ExpiryLease(shard uint8, l LeaseID) []byte {
	return binary.BigEndian.AppendUint64([]byte{shard, expiryLeased}, uint64(l))
}

// expiryMarks is the prefix of the marker keys in KeyspaceLeases. Each lease that index entries
// refer to has one marker, which is attached to the lease and so is deleted when the lease ends.
const expiryMarks = "expiry/"

// ExpiryMark returns the user key in KeyspaceLeases of the marker for lease l. The marker exists
// for as long as the lease does.
func ExpiryMark(l LeaseID) []byte { return fmt.Appendf(nil, "%s%016x", expiryMarks, uint64(l)) }

// ExpiryMarks returns the range of user keys that contains all lease markers.
func ExpiryMarks() (start, end []byte) { return []byte(expiryMarks), PrefixEnd([]byte(expiryMarks)) }

// MarkedLease is the inverse of ExpiryMark. It returns 0 if the key is not a marker.
func MarkedLease(mark []byte) LeaseID {
	digits, ok := strings.CutPrefix(string(mark), expiryMarks)
	id, err := strconv.ParseUint(digits, 16, 64)
	if !ok || err != nil {
		return 0
	}
	return LeaseID(id)
}

// Encode returns the user key and the value under which the index stores the entry:
//
//	[shard]['t'][due (8)][transaction (16)][number (4)] = [format 1][TTL in ms][version][key]
//	[shard]['l'][lease (8)][transaction (16)][number (4)] = [format 1][0][version][key]
func (e *Expiry) Encode() (key, value []byte) {
	if e.Lease != 0 {
		key = ExpiryLease(e.Shard, e.Lease)
	} else {
		key = ExpiryDue(e.Shard, e.Due)
	}
	key = binary.BigEndian.AppendUint32(append(key, e.ID[:]...), e.No)
	value = binary.AppendUvarint([]byte{expiryFormat}, uint64(e.TTL.Milliseconds()))
	value = binary.AppendUvarint(value, uint64(e.Version))
	return key, AppendBytes(value, e.Key)
}

// DecodeExpiry decodes an entry written by Encode. version is the version of the index row. The
// returned Key does not alias the input.
func DecodeExpiry(key, value []byte, version Timestamp) (e Expiry, err error) {
	k := NewDecoder("expiry index key", key)
	e.Shard = k.Byte()
	switch kind := k.Byte(); kind {
	case expiryTimed:
		e.Due = Timestamp(k.Uint64())
	case expiryLeased:
		e.Lease = LeaseID(k.Uint64())
	default:
		k.Newer("kind %d", kind)
	}
	for i := range e.ID {
		e.ID[i] = k.Byte()
	}
	for range 4 {
		e.No = e.No<<8 | uint32(k.Byte())
	}
	if err := k.Finish(); err != nil {
		return e, err
	}
	v := NewDecoder("expiry index entry", value)
	v.Format(expiryFormat)
	e.TTL = time.Duration(v.Uvarint(uint64(TTLMax.Milliseconds()))) * time.Millisecond
	e.Version = Timestamp(v.Uvarint(math.MaxUint64))
	if e.Version == 0 {
		e.Version = version
	}
	e.Key = v.Bytes(KeyspacePrefixBytes + BucketBytes + KeyBytesMax)
	return e, v.Finish()
}

// End returns the time at which the key expires. It is meaningless for an entry with a lease.
func (e *Expiry) End() Timestamp { return e.Lifetime().End() }

// Lifetime returns the lifetime that the entry gives its key.
func (e *Expiry) Lifetime() Lifetime {
	if e.Lease != 0 {
		return Lifetime{Lease: e.Lease}
	}
	return Lifetime{TTL: e.TTL, Start: e.Start()}
}

// Start returns the time from which the TTL is counted.
func (e *Expiry) Start() Timestamp {
	if e.No&ExpiryKept != 0 {
		return e.Due - MakeTimestamp(e.TTL.Milliseconds(), 0)
	}
	return e.Version
}
