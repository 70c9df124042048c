package mvcc

import (
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/kv"
)

// TestMemTablesLeaveTheBlockCache checks that blocks stay cached although the memtables are larger
// than the blocks' share of the cache.
func TestMemTablesLeaveTheBlockCache(t *testing.T) {
	e := openTest(t, Options{FS: NewMemFS(), CacheBytes: 16 << 20, MemTableBytes: 16 << 20, tune: func(p *pebble.Options) {
		p.DisableAutomaticCompactions = true // a compaction would replace the cached blocks
	}})
	defer e.Close()
	const keys, valueBytes = 1000, 1 << 10
	// Pebble's memtables start small, and grow each time that one fills up.
	for i := range 4 * e.opts.MemTableBytes / valueBytes {
		put(t, e, fmt.Sprintf("key%06d", i), 1, make([]byte, valueBytes))
	}
	must(t, e.Flush())
	scan := func() (cached, total uint64) {
		it, err := e.db.NewIter(nil)
		must(t, err)
		defer it.Close()
		for ok, n := it.First(), 0; ok && n < keys; n++ {
			ok = it.Next()
		}
		s := it.Stats().InternalStats
		return s.BlockBytesInCache, s.BlockBytes
	}
	scan()
	if cached, total := scan(); total == 0 || cached < total {
		t.Errorf("a repeated scan found %d of %d bytes in the block cache", cached, total)
	}
}

// TestVersionsHaveTheirOwnTables checks that a flush of newer keys does not overlap the older ones.
func TestVersionsHaveTheirOwnTables(t *testing.T) {
	e := openTest(t, Options{FS: NewMemFS(), tune: func(p *pebble.Options) { p.DisableAutomaticCompactions = true }})
	defer e.Close()
	for _, key := range []string{"", "a", "b"} {
		b := e.NewBatch()
		must(t, b.SetApplied(1, 2, 3))
		must(t, b.Put(kv.Key(key), 1, kv.TxID{}, nil))
		must(t, b.set(appendPrefix(nil, kindRow, []byte(key)), nil))
		must(t, b.Commit())
		must(t, e.Flush())
	}
	levels, err := e.db.SSTables()
	must(t, err)
	withVersions := 0
	for _, table := range slices.Concat(levels...) {
		first, last := table.Smallest.UserKey[0], table.Largest.UserKey[0]
		if first == kindData && last == kindData {
			withVersions++
		} else if first <= kindData && last >= kindData {
			t.Errorf("an sstable reaches from %x to %x", table.Smallest.UserKey, table.Largest.UserKey)
		}
	}
	if withVersions != 3 {
		t.Errorf("%d sstables have only versions", withVersions)
	}
}
