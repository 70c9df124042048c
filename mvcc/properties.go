package mvcc

import (
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/kvd-db/kvd/kv"
)

// propertyVersion is the interval [oldest, newest+1) of the version timestamps in a data block, an
// index block or an sstable. It lets a search for versions newer than a timestamp skip other blocks.
// Its name and meaning are part of the on-disk format.
const propertyVersion = "kvd.version"

var blockProperties = []func() pebble.BlockPropertyCollector{
	func() pebble.BlockPropertyCollector {
		return sstable.NewBlockIntervalCollector(propertyVersion, versionMapper{}, nil)
	},
	func() pebble.BlockPropertyCollector {
		return sstable.NewBlockIntervalCollector(propertyMark, markMapper{}, nil)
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
	if len(k.UserKey) == 0 || k.UserKey[0] != kindData {
		return sstable.BlockInterval{}, nil
	}
	_, ts, err := splitDataKey(k.UserKey)
	if err != nil {
		return sstable.BlockInterval{}, nil // ignore the malformed key here; reading it returns an error
	}
	return sstable.BlockInterval{Lower: uint64(ts), Upper: uint64(ts) + 1}, nil
}
