// Either tag enables Pebble's assertions, which panic at the fault that this test provokes.
// make test-long runs the test without them.

//go:build !invariants && !race

package mvcc

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvd-db/kvd/kv"
)

// The keys of one table lie inside its own range deletion, as those of an ingested snapshot do, and a
// newer table has a later key. Whichever read fails, a short scan must not skip to that key.
func TestUnreadableBlockInsideARangeDeletion(t *testing.T) {
	const keys, versions = 8, 12
	mem, rng := NewMemFS(), rand.NewChaCha8([32]byte{})
	e := openTest(t, Options{FS: mem, Deterministic: true, BlockBytes: 1 << 10})
	span := kv.Span{Start: kv.Key("a"), End: kv.Key("z")}
	lo, hi := spanBounds(kindData, span)
	must(t, e.db.DeleteRange(lo, hi, pebble.NoSync))
	var want []string
	for i := range keys {
		want = append(want, fmt.Sprint("key", i))
		for ts := range kv.Timestamp(versions) {
			value := make([]byte, 100)
			_, _ = rng.Read(value) // never fails
			put(t, e, want[i], ts+1, value)
		}
	}
	must(t, e.Flush())
	for i := range keys {
		put(t, e, fmt.Sprint("later", i), 1, []byte("value"))
	}
	must(t, e.Close())

	t.Run("I/O error", func(t *testing.T) { scanDespiteFaults(t, mem, span, want, syscall.EIO) })
	t.Run("checksum", func(t *testing.T) { scanDespiteFaults(t, mem, span, want, nil) })
}

// scanDespiteFaults scans for len(want) keys repeatedly, and lets the faults begin one read later each time.
func scanDespiteFaults(t *testing.T, mem *MemFS, span kv.Span, want []string, fault error) {
	keys, failures := len(want), 0
	for healthy := 0; ; healthy++ {
		fs := &lateFaults{FS: CrashClone(mem), healthy: -1, err: fault}
		e := openTest(t, Options{FS: fs, Deterministic: true})
		r, err := e.NewReader()
		must(t, err)
		fs.healthy = healthy
		rows, _, _, err := r.Scan(ScanArgs{Span: span, Timestamp: MaxTimestamp, Keys: keys})
		var got []string
		for _, row := range rows {
			got = append(got, string(row.Key))
		}
		if err != nil {
			failures++
		} else if !slices.Equal(got, want) {
			t.Errorf("after %d healthy reads, the scan returned %q without an error", healthy, got)
		}
		unused := fs.healthy > 0
		fs.healthy = -1
		r.Close()
		_ = e.Close() // it may report the damage
		if unused {
			break
		}
	}
	if failures < keys/2 {
		t.Errorf("only %d scans failed", failures)
	}
}

// lateFaults fails all reads of tables after a number of healthy ones, unless that is negative.
type lateFaults struct {
	vfs.FS
	healthy int
	err     error // nil returns zeros instead
}

func (fs *lateFaults) Open(path string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(path, opts...)
	if err != nil || !isTable(path) {
		return f, err
	}
	return lateFaultFile{f, fs}, nil
}

type lateFaultFile struct {
	vfs.File
	fs *lateFaults
}

func (f lateFaultFile) ReadAt(p []byte, off int64) (int, error) {
	if f.fs.healthy == 0 {
		clear(p)
		return len(p), f.fs.err
	}
	if f.fs.healthy > 0 {
		f.fs.healthy--
	}
	return f.File.ReadAt(p, off)
}
