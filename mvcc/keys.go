package mvcc

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// MaxTimestamp is the read timestamp that selects the newest version. No version has this
// timestamp.
const MaxTimestamp = kv.Timestamp(math.MaxUint64)

// The first byte of an engine key is its kind. These values are stored on disk.
const (
	kindReplica byte = 0x01 // replica state, by partition
	kindSystem  byte = 0x02 // small unversioned records
	kindData    byte = 0x03 // versions, by full key
	kindLock    byte = 0x04 // locks, by full key
	kindRecord  byte = 0x05 // transaction records, by the full key of the transaction's first write
	kindRow     byte = 0x06 // unversioned rows, by full key

	kindHead       byte = 0x07 // the first bytes of long versions, by full key
	kindChangeList byte = 0x08 // the keys that revisions changed, by keyspace and revision
	kindLifetime   byte = 0x09 // the versions that expire, by full key
)

// spanKinds lists, in key order, the kinds that are keyed by full key. A partition owns the keys of
// all these kinds within its span.
var spanKinds = [...]byte{kindData, kindLock, kindRecord, kindRow}

const sentinel byte = 0x00

// Suffix lengths in bytes, including the trailing length byte. They are part of the on-disk format.
const (
	versionSuffixBytes = 8 + 1
	recordSuffixBytes  = 16 + 1
	lockSuffixBytes    = 1 + 16 + 1
)

// fullKeyBytesMax is the maximum length of a full key: a user key plus the longest prefix.
const fullKeyBytesMax = kv.KeyBytesMax + kv.KeyspacePrefixBytes + kv.BucketBytes

// valueBytesMax is the maximum length of a value: a user value plus the short header that
// revisioned keyspaces prepend.
const valueBytesMax = kv.ValueBytesMax + 64

// appendPrefix appends the engine key prefix (the part without a suffix) for the full key k.
func appendPrefix(dst []byte, kind byte, k []byte) []byte {
	dst = append(slices.Grow(dst, len(k)+2), kind)
	dst = append(dst, k...)
	return append(dst, sentinel)
}

func appendVersion(dst []byte, ts kv.Timestamp) []byte {
	dst = binary.BigEndian.AppendUint64(dst, ^uint64(ts))
	return append(dst, versionSuffixBytes)
}

// appendDataKey appends the engine key of one version.
func appendDataKey(dst []byte, k kv.Key, ts kv.Timestamp) []byte {
	return appendVersion(appendPrefix(dst, kindData, k), ts)
}

// splitDataKey decodes the engine key of a version. The returned full key aliases ek.
func splitDataKey(ek []byte) (kv.Key, kv.Timestamp, error) {
	n := len(ek) - versionSuffixBytes
	if n < 2 || ek[0] != kindData || ek[len(ek)-1] != versionSuffixBytes || ek[n-1] != sentinel {
		return nil, 0, kv.Errorf(kv.Corruption, "engine key %x is not a valid version key; replace this replica", ek)
	}
	return kv.Key(ek[1 : n-1]), kv.Timestamp(^binary.BigEndian.Uint64(ek[n:])), nil
}

// samePrefix reports whether the engine key ek has the given prefix, ignoring its suffix.
func samePrefix(ek, prefix []byte) bool {
	return bytes.Equal(ek[:splitKey(ek)], prefix)
}

// spanBounds returns the engine key range [lo, hi) that covers the span s within one kind.
func spanBounds(kind byte, s kv.Span) (lo, hi []byte) {
	lo = appendPrefix(make([]byte, 0, len(s.Start)+2), kind, s.Start)
	if len(s.End) == 0 {
		return lo, appendPrefix(nil, kind+1, nil)
	}
	return lo, appendPrefix(make([]byte, 0, len(s.End)+2), kind, s.End)
}

// A replica's state consists of three records, identified by the byte after the partition ID. These
// values are stored on disk.
const (
	stateRecord   byte = 0x01 // fields that change rarely
	stateApplied  byte = 0x02 // applied index and term, written on every apply
	stateCounters byte = 0x03
)

const stateKeyBytes = 1 + 8 + 1 + 1

func appendStateKey(dst []byte, p kv.PartitionID, sub byte) []byte {
	dst = append(dst, kindReplica)
	dst = binary.BigEndian.AppendUint64(dst, uint64(p))
	return append(dst, sub, sentinel)
}

func splitStateKey(ek []byte) (p kv.PartitionID, sub byte, err error) {
	if len(ek) != stateKeyBytes || ek[0] != kindReplica || ek[stateKeyBytes-1] != sentinel {
		return 0, 0, kv.Errorf(kv.Corruption, "engine key %x is not a valid replica state key; replace this store", ek)
	}
	return kv.PartitionID(binary.BigEndian.Uint64(ek[1:])), ek[9], nil
}

// stateBounds returns the engine key range [lo, hi) of one replica's state.
func stateBounds(p kv.PartitionID) (lo, hi []byte) {
	return appendStateKey(nil, p, 0x00), appendStateKey(nil, p, 0xff)
}

func appendSystemKey(dst []byte, key string) []byte {
	dst = append(dst, kindSystem)
	dst = append(dst, key...)
	return append(dst, sentinel)
}

func splitSystemKey(ek []byte) (string, error) {
	if len(ek) < 2 || ek[0] != kindSystem || ek[len(ek)-1] != sentinel {
		return "", kv.Errorf(kv.Corruption, "engine key %x is not a valid system record key; replace this store", ek)
	}
	return string(ek[1 : len(ek)-1]), nil
}

// systemBounds returns the engine key range [lo, hi) of the system records whose keys start with
// prefix.
func systemBounds(prefix string) (lo, hi []byte) {
	lo = appendSystemKey(nil, prefix)
	end := kv.PrefixEnd([]byte(prefix))
	if end == nil {
		return lo, appendPrefix(nil, kindSystem+1, nil)
	}
	return lo, appendSystemKey(nil, string(end))
}
