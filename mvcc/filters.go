package mvcc

import (
	"sync"
	"sync/atomic"

	"github.com/kvd-db/kvd/kv"
)

// keyCounts estimates the number of keys in the store from its replicas' counters. It affects only the
// cost of reads, so it may include batches that are not committed.
type keyCounts struct {
	mu          sync.Mutex
	byPartition map[kv.PartitionID]int64
	sum         atomic.Int64
}

// set records a replica's counters. Garbage counts too, because deleted keys are in the filters.
func (k *keyCounts) set(p kv.PartitionID, c Counters) {
	k.mu.Lock()
	defer k.mu.Unlock()
	n := c.Keys + c.Garbage
	k.sum.Add(n - k.byPartition[p])
	if n == 0 {
		delete(k.byPartition, p)
	} else {
		k.byPartition[p] = n
	}
}

// filtersFit reports whether the bloom filters of all keys take at most a quarter of the block cache. Only
// then do lookups use the filters of the lowest level, which has most keys. A cached filter saves an absent
// key its data block, but one that must be loaded costs as much as dozens of data blocks.
func (e *Engine) filtersFit() bool {
	return e.keys.sum.Load()*bloomBitsPerKey/8 <= e.opts.blockCacheBytes()/4
}
