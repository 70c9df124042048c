package mvcc

import (
	"context"
	"errors"
	"io/fs"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/kvd-db/kvd/kv"
)

// tableListsMax limits the attempts of checkExcise when listed sstables are deleted concurrently.
const tableListsMax = 16

// checkExcise verifies that the sstables that straddle a bound of r are readable at that bound.
// Pebble reads them to determine which keys remain after an excise, and it mistakes an unreadable
// block for the end of the sstable (v2.1.7, excise.go ignores the errors of point iterators). Other
// replicas would silently lose their data in that sstable.
//
// A compaction may delete an sstable after it was listed. In that case checkExcise lists the
// sstables again.
func (e *Engine) checkExcise(r pebble.KeyRange) error {
	for tries := 1; ; tries++ {
		err := e.checkTables(r)
		if tries == tableListsMax || !errors.Is(err, fs.ErrNotExist) {
			return wrapError("checking for corruption before ingesting a snapshot", err)
		}
	}
}

// checkTables makes one attempt for checkExcise. If an sstable was deleted, it returns
// fs.ErrNotExist without converting it to a kv.Error.
func (e *Engine) checkTables(r pebble.KeyRange) error {
	levels, err := e.db.SSTables()
	if err != nil {
		return wrapError("listing sstables", err)
	}
	for _, level := range levels {
		for i := range level {
			x := &level[i]
			left := compareKeys(x.Smallest.UserKey, r.Start) < 0 && compareKeys(x.Largest.UserKey, r.Start) >= 0
			right := compareKeys(x.Smallest.UserKey, r.End) < 0 && compareKeys(x.Largest.UserKey, r.End) >= 0
			if !left && !right {
				continue
			}
			if err := e.checkEnds(e.tablePath(x), r, left, right); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkEnds reads the blocks of one sstable that Pebble will read during the excise.
func (e *Engine) checkEnds(path string, r pebble.KeyRange, left, right bool) error {
	f, err := e.pebble.FS.Open(path) // this filesystem reports read errors as corruption
	if errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err != nil {
		return wrapError("opening "+path, err)
	}
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		_ = f.Close() // the earlier error matters more than that of Close
		return wrapError("opening "+path, err)
	}
	t, err := sstable.NewReader(context.Background(), readable, e.pebble.MakeReaderOptions())
	if err != nil {
		_ = readable.Close()
		return wrapError("reading "+path, err)
	}
	defer t.Close()
	it, err := t.NewIter(sstable.NoTransforms, nil, nil, sstable.DebugHandlesBlobContext)
	if err != nil {
		return wrapError("reading "+path, err)
	}
	defer it.Close()
	if left {
		entry := it.SeekLT(r.Start, 0)
		if entry == nil && it.Error() != nil {
			return damagedEnd(path, it.Error())
		}
	}
	if right {
		entry := it.SeekGE(r.End, 0)
		if entry == nil && it.Error() != nil {
			return damagedEnd(path, it.Error())
		}
	}
	return nil
}

func damagedEnd(path string, err error) error {
	err = wrapError("reading "+path, err)
	if kv.KindOf(err) != kv.Corruption {
		return err
	}
	return kv.Errorf(kv.Corruption,
		"cannot ingest a snapshot because an sstable shared with other replicas is damaged: %v", err)
}
