package mvcc

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2"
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
