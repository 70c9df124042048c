package transfer

import (
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	// A batch is complete at batchItems or batchBytes. Larger commits would delay the other clients of
	// their partition for longer.
	batchItems = 1000
	batchBytes = 512 << 10
	// batchEvery is the interval at which incomplete batches are sent. A slow source, such as a pipe, and
	// the items that wait for a key or for the budget are delayed by at most this long.
	batchEvery = 200 * time.Millisecond
	// batchedItemsMax bounds the number of items in memory, because the budget counts only their keys and
	// values. It is twice what the default number of workers has in flight.
	batchedItemsMax = 2 * workersDefault * batchItems
)

// batcher groups jobs by their partitions, so that a batch commits in one phase whatever the order of the
// source. If a partition has split meanwhile, its batch is only slower.
type batcher struct {
	partition func(key []byte) kv.PartitionID
	out       chan<- []job
	stop      func()

	mu   sync.Mutex
	open map[kv.PartitionID]*openBatch
}

type openBatch struct {
	jobs  []job
	bytes int64
}

func startBatcher(partition func(key []byte) kv.PartitionID, out chan<- []job) *batcher {
	b := &batcher{partition: partition, out: out, open: map[kv.PartitionID]*openBatch{}}
	b.stop = every(batchEvery, b.flush)
	return b
}

// add sends the job's batch if that is now complete, and then blocks while all workers are busy.
func (b *batcher) add(j job) {
	if complete := b.extend(b.partition(j.item.Key), j); complete != nil {
		b.out <- complete
	}
}

func (b *batcher) extend(p kv.PartitionID, j job) (complete []job) {
	b.mu.Lock()
	defer b.mu.Unlock()
	x := b.open[p]
	if x == nil {
		x = &openBatch{}
		b.open[p] = x
	}
	x.jobs = append(x.jobs, j)
	x.bytes = x.bytes + j.held
	if len(x.jobs) < batchItems && x.bytes < batchBytes {
		return nil
	}
	delete(b.open, p)
	return x.jobs
}

// flush sends the incomplete batches. It does so without the lock, because a send blocks while all
// workers are busy. Batches may overtake each other, since no two hold the same key (see order).
func (b *batcher) flush() {
	b.mu.Lock()
	open := b.open
	b.open = map[kv.PartitionID]*openBatch{}
	b.mu.Unlock()
	for _, x := range open {
		b.out <- x.jobs
	}
}

// close sends the remaining batches.
func (b *batcher) close() {
	b.stop()
	b.flush()
}
