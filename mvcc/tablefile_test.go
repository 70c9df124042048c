package mvcc

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// countedFile counts its writes, and fails them while it is full.
type countedFile struct {
	vfs.File
	writes int
	full   bool
}

func (f *countedFile) Write(p []byte) (int, error) {
	if f.full {
		return 0, syscall.ENOSPC
	}
	f.writes++
	return f.File.Write(p)
}

func TestTablesAreWrittenInLargePieces(t *testing.T) {
	name := filepath.Join(t.TempDir(), "1.sst")
	created, err := vfs.Default.Create(name, vfs.WriteCategoryUnspecified)
	must(t, err)
	counted := &countedFile{File: created}
	f, block := bufferTable(counted, name), make([]byte, 8000)
	for range 100 {
		_, err := f.Write(block)
		must(t, err)
	}
	must(t, f.Sync())
	if info, err := os.Stat(name); err != nil || info.Size() != 800_000 || counted.writes > 4 {
		t.Errorf("after a sync, the file has had %d writes: %+v, %v", counted.writes, info, err)
	}
	_, err = f.Write(block)
	must(t, err)
	counted.full = true
	first := f.SyncData()
	counted.full = false
	for _, err := range []error{first, f.Sync(), f.Close()} {
		if !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("after a failed write, a sync or Close returns %v", err)
		}
	}
}
