package mvcc

import (
	"bytes"
	"math"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/kvd-db/kvd/kv"
)

// Every data block, index block and sstable has two block properties, each an interval of
// timestamps. Their names and meanings are part of the on-disk format.
const (
	// propertyVersion is the interval [oldest, newest+1) of the version timestamps in a block. It
	// lets a search for versions newer than a timestamp skip other blocks.
	propertyVersion = "kvd.version"
	// propertyShadowed is the interval [s, infinity), where s is the lowest timestamp at which a
	// version in the block was overwritten. It lets garbage collection skip blocks without garbage.
	propertyShadowed = "kvd.shadowed"
)

var blockProperties = []func() pebble.BlockPropertyCollector{
	func() pebble.BlockPropertyCollector {
		return sstable.NewBlockIntervalCollector(propertyVersion, versionMapper{}, nil)
	},
	func() pebble.BlockPropertyCollector {
		return sstable.NewBlockIntervalCollector(propertyShadowed, &shadowMapper{}, nil)
	},
}

// newerThan returns a filter for blocks that may contain a version newer than after.
func newerThan(after kv.Timestamp) pebble.BlockPropertyFilter {
	return versionsBetween(after, MaxTimestamp-1)
}

// versionsBetween returns a filter for blocks that may contain a version in (after, upTo].
func versionsBetween(after, upTo kv.Timestamp) pebble.BlockPropertyFilter {
	return sstable.NewBlockIntervalFilter(propertyVersion, uint64(after)+1, uint64(upTo)+1, nil)
}

// shadowedBy returns a filter for blocks that may contain a version overwritten at or below g.
func shadowedBy(g kv.Timestamp) pebble.BlockPropertyFilter {
	return sstable.NewBlockIntervalFilter(propertyShadowed, 0, uint64(g)+1, nil)
}

type noRangeKeys struct{}

// MapRangeKeys returns an empty interval, because the store never writes range keys.
func (noRangeKeys) MapRangeKeys(sstable.Span) (sstable.BlockInterval, error) {
	return sstable.BlockInterval{}, nil
}

// versionMapper computes propertyVersion. It includes Pebble's point deletions of versions, because
// a deleted version would reappear if the block with its deletion were skipped.
type versionMapper struct{ noRangeKeys }

// MapPointKey returns the interval that contains only the timestamp of a data key.
func (versionMapper) MapPointKey(k pebble.InternalKey, _ []byte) (sstable.BlockInterval, error) {
	_, ts, ok := versionOf(k)
	if !ok {
		return sstable.BlockInterval{}, nil
	}
	return sstable.BlockInterval{Lower: uint64(ts), Upper: uint64(ts) + 1}, nil
}

// versionOf returns the prefix and timestamp of a data key. ok is false for other kinds of keys.
func versionOf(k pebble.InternalKey) (prefix []byte, ts kv.Timestamp, ok bool) {
	u := k.UserKey
	if len(u) == 0 || u[0] != kindData {
		return nil, 0, false
	}
	_, ts, err := splitDataKey(u)
	if err != nil {
		return nil, 0, false // ignore the malformed key here; reading it returns an error
	}
	return u[:len(u)-versionSuffixBytes], ts, true
}

// shadowMapper computes propertyShadowed. It receives the keys of one sstable in order.
type shadowMapper struct {
	noRangeKeys
	prefix []byte       // prefix of the previous version
	last   kv.Timestamp // timestamp of the previous version
}

// MapPointKey returns the interval of GC thresholds at which a version is garbage, based only on
// the keys in this sstable.
func (m *shadowMapper) MapPointKey(k pebble.InternalKey, _ []byte) (sstable.BlockInterval, error) {
	prefix, ts, ok := versionOf(k)
	if !ok {
		return sstable.BlockInterval{}, nil
	}
	newer := m.last
	m.last = ts
	if !bytes.Equal(prefix, m.prefix) {
		m.prefix = append(m.prefix[:0], prefix...)
		return sstable.BlockInterval{}, nil
	}
	if ts == newer {
		return sstable.BlockInterval{}, nil // a duplicate or deletion of the same version
	}
	return sstable.BlockInterval{Lower: uint64(newer), Upper: math.MaxUint64}, nil
}
