package mvcc

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// Deleted replicas give back their space although their files are in L0, and each is too small to be
// compacted by itself.
func TestDeletedReplicasAreReclaimed(t *testing.T) {
	e := openTest(t, Options{FS: NewMemFS(), MemTableBytes: 64 << 20})
	defer e.Close()
	before := dropReplicas(t, e)
	for range 3 { // the first call finds the store busy
		e.noteFreed(kv.Span{Start: benchKey(droppedKeys)}, GCResult{}) // passes over the neighbor must not delay it
		must(t, e.Reclaim(t.Context()))
	}
	if after := e.FileBytes(kv.Span{}); after > before/4 {
		t.Errorf("%d of %d bytes are left", after, before)
	}
	readCold(t, e, droppedKeys, coldReads[0].read)
}

func TestFailedReclaimIsRetried(t *testing.T) {
	var faults Faults
	e := openTest(t, Options{FS: faults.Filesystem(NewMemFS()), MemTableBytes: 64 << 20})
	defer e.Close()
	before := dropReplicas(t, e)
	faults.Full.Store(true)
	if errors.Join(e.Reclaim(t.Context()), e.Reclaim(t.Context()), e.Reclaim(t.Context())) == nil {
		t.Fatal("a compaction succeeded on a full disk")
	}
	faults.Full.Store(false)
	for range reclaimSkipsMax + 2 {
		must(t, e.Reclaim(t.Context()))
	}
	if after := e.FileBytes(kv.Span{}); after > before/4 {
		t.Errorf("%d of %d bytes are left", after, before)
	}
}

const droppedKeys = 7000

// dropReplicas fills eight replicas and deletes all but the last. It returns their former size on disk.
func dropReplicas(t *testing.T, e *Engine) int64 {
	const replicas, each = 8, droppedKeys / 7
	b, random, value := e.NewBatch(), rand.NewChaCha8([32]byte{}), make([]byte, 1000)
	for i := range replicas * each {
		_, _ = random.Read(value)
		must(t, b.Put(benchKey(i), 1, kv.TxID{}, value))
	}
	must(t, b.Commit())
	must(t, e.Flush())
	before := e.FileBytes(kv.Span{})
	for i := range replicas - 1 {
		b := e.NewBatch()
		must(t, b.DeleteReplica(kv.PartitionID(i+2), kv.Span{Start: benchKey(i * each), End: benchKey((i + 1) * each)}))
		must(t, b.Commit())
	}
	must(t, e.Flush())
	return before
}
