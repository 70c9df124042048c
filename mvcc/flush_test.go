package mvcc

import (
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvd-db/kvd/kv"
)

// TestFlushesOnAFullDiskDoNotPileUp: each one fails, whoever asks, and takes no memtable of its own. A store on such a disk can be closed.
func TestFlushesOnAFullDiskDoNotPileUp(t *testing.T) {
	disk := &Faults{}
	e := openTest(t, Options{FS: disk.Filesystem(NewMemFS()), MemTableBytes: 256 << 10})
	put(t, e, "a", 1, []byte("value"))
	disk.Full.Store(true)
	if err := e.Flush(); kv.KindOf(err) != kv.DiskFull {
		t.Fatalf("flush on a full disk: %v", err)
	}
	before := e.MemTableBytes()
	var group sync.WaitGroup
	for range 3 * memTablesQueuedMax {
		group.Go(func() {
			if err := e.Flush(); kv.KindOf(err) != kv.DiskFull {
				t.Errorf("flush on a full disk: %v", err)
			}
		})
		must(t, e.FlushAsync())
	}
	group.Wait()
	if after := e.MemTableBytes(); after != before {
		t.Errorf("the memtables have grown from %d to %d bytes", before, after)
	}
	disk.Full.Store(false)
	for e.Flush() != nil { // an attempt may have met the full disk and not ended yet
	}
	if n, err := e.FlushedApplied(4); n != 0 || err != nil {
		t.Error(n, err)
	}
	disk.Full.Store(true)
	put(t, e, "b", 2, nil)
	if err := e.Close(); kv.KindOf(err) != kv.DiskFull {
		t.Errorf("closed on a full disk: %v", err)
	}
}

// TestWritesGiveUpOnAFullDisk that is behind already: Pebble would hold them up, and whoever closes the store.
func TestWritesGiveUpOnAFullDisk(t *testing.T) {
	disk := &Faults{}
	e := openTest(t, Options{FS: disk.Filesystem(NewMemFS()), MemTableBytes: 256 << 10})
	disk.Full.Store(true)
	for i := 0; ; i++ {
		b := e.NewBatch()
		must(t, b.Put(kv.Key{byte(i >> 8), byte(i)}, 1, kv.TxID{1}, make([]byte, 16<<10)))
		err := b.Commit()
		if err == nil {
			continue
		}
		if kv.KindOf(err) != kv.DiskFull {
			t.Errorf("commit %d on a full disk: %v", i, err)
		}
		b.Discard()
		break
	}
	must(t, e.Abandon())
}

// TestAFlushOfNothingGoesWell: nobody could write any more if the failure before it stayed.
func TestAFlushOfNothingGoesWell(t *testing.T) {
	e := openTest(t, Options{FS: NewMemFS()})
	e.health.flushFailed(wrapError("flushing", syscall.ENOSPC))
	must(t, e.Flush())
	must(t, e.FlushFailed())
	must(t, e.Close())
}

// TestAQuotaIsAFullDisk, and nothing else is that free space would not help.
func TestAQuotaIsAFullDisk(t *testing.T) {
	for err, want := range map[error]kv.Kind{
		syscall.ENOSPC: kv.DiskFull, syscall.EDQUOT: kv.DiskFull, syscall.EFBIG: kv.Internal, syscall.EROFS: kv.Internal,
	} {
		if got := kv.KindOf(wrapError("writing", err)); got != want {
			t.Errorf("%v is %v, want %v", err, got, want)
		}
	}
}

// narrowFS has no room for the list of tables.
type narrowFS struct {
	vfs.FS
	full *atomic.Bool
}

func (fs narrowFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, c)
	if err != nil || !(fullDiskFS{FS: fs.FS}).isManifest(name) {
		return f, err
	}
	return narrowFile{f, fs.full}, nil
}

type narrowFile struct {
	vfs.File
	full *atomic.Bool
}

func (f narrowFile) Write(p []byte) (int, error) {
	if f.full.Load() {
		return 0, syscall.EDQUOT
	}
	return f.File.Write(p)
}

// TestClosedWhileTheManifestWaits for space: that is no reason to stay.
func TestClosedWhileTheManifestWaits(t *testing.T) {
	full := &atomic.Bool{}
	e := openTest(t, Options{FS: narrowFS{NewMemFS(), full}})
	put(t, e, "a", 1, []byte("value"))
	full.Store(true)
	must(t, e.FlushAsync())
	if err := e.Abandon(); kv.KindOf(err) != kv.DiskFull {
		t.Errorf("closed without room for the list of tables: %v", err)
	}
	full.Store(false)
	must(t, <-e.closed) // what was left behind ends
}

// TestAManifestThatWaitsFailsTheFlush: nobody waits for it, not even who closes the store, and all is well again when it is written.
func TestAManifestThatWaitsFailsTheFlush(t *testing.T) {
	full := &atomic.Bool{}
	e := openTest(t, Options{FS: narrowFS{NewMemFS(), full}, MemTableBytes: 256 << 10})
	put(t, e, "a", 1, []byte("value"))
	full.Store(true)
	for range 3 { // each one while the same write waits
		if err := e.Flush(); kv.KindOf(err) != kv.DiskFull {
			t.Fatalf("flush without room for the list of tables: %v", err)
		}
	}
	if kv.KindOf(e.Health()) != kv.DiskFull || kv.KindOf(e.FlushFailed()) != kv.DiskFull {
		t.Errorf("the store is %v, its flush %v", e.Health(), e.FlushFailed())
	}
	b := e.NewBatch()
	must(t, b.Put(kv.Key("b"), 2, kv.TxID{1}, nil))
	if err := b.Commit(); kv.KindOf(err) != kv.DiskFull {
		t.Errorf("commit without room for the list of tables: %v", err)
	}
	if n := e.Metrics().Flushes; n != 0 {
		t.Errorf("%d flushes are done", n)
	}
	if err := e.waitForCapacity(e.opts.MemTableBytes, nil); err != nil && kv.KindOf(err) != kv.DiskFull {
		t.Errorf("waiting for room: %v", err)
	}
	full.Store(false)
	for e.Flush() != nil { // the write that waits tries again some time later
	}
	must(t, e.Health())
	must(t, b.Commit())
	full.Store(true)
	if err := e.Close(); kv.KindOf(err) != kv.DiskFull {
		t.Errorf("closed without room for the list of tables: %v", err)
	}
	full.Store(false)
	must(t, <-e.closed) // what was left behind ends
}

// TestOnlyTheWaitIsForgotten when the list of tables is written: a flush that has failed for another reason still has.
func TestOnlyTheWaitIsForgotten(t *testing.T) {
	h := newHealth()
	left := 1
	must(t, h.retryWhileFull(func() error {
		if left--; left == 0 {
			return syscall.ENOSPC
		}
		h.flushFailed(wrapError("flushing", syscall.EIO))
		return nil
	}))
	if kv.KindOf(h.flushError()) != kv.Internal || h.current() != nil {
		t.Errorf("the flush is %v, the store %v", h.flushError(), h.current())
	}
}
