package mvcc

import (
	"cmp"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Faults injects disk faults into a store, for simulators and tests. Faults affect only sstables
// and blob files. The manifest is exempt, because a real store waits for space to write it (see
// fullDiskFS) and exits on any other manifest error.
type Faults struct {
	Full   atomic.Bool // creating or writing a file fails with ENOSPC
	Broken atomic.Bool // creating, writing or syncing a file fails with EIO
	TooFew atomic.Bool // opening or creating a file fails with EMFILE

	mu  sync.Mutex
	bad map[string]int64 // number of the unreadable sector, by file path
}

const sectorBytes = 512

// Spoil permanently makes the sector that contains offset at unreadable in an sstable or blob file.
func (f *Faults) Spoil(path string, at int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.bad == nil {
		f.bad = map[string]int64{}
	}
	f.bad[path] = at / sectorBytes
}

// read returns the injected error for reading n bytes at offset at, or nil.
func (f *Faults) read(path string, at int64, n int) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if bad, is := f.bad[path]; is && at < (bad+1)*sectorBytes && at+int64(n) > bad*sectorBytes {
		return syscall.EIO
	}
	return nil
}

// open returns the injected error for opening or creating a file, or nil.
func (f *Faults) open(name string) error {
	if f.TooFew.Load() && (isTable(name) || isBlob(name)) {
		return syscall.EMFILE
	}
	return nil
}

// Filesystem wraps fs so that it injects these faults.
func (f *Faults) Filesystem(fs FS) FS { return faultFS{fs, f} }

// now returns the injected error for writing to a file, or nil.
func (f *Faults) now(name string) error {
	switch {
	case !isTable(name) && !isBlob(name):
		return nil
	case f.Broken.Load():
		return syscall.EIO
	case f.Full.Load():
		return syscall.ENOSPC
	}
	return nil
}

type faultFS struct {
	vfs.FS
	faults *Faults
}

func (fs faultFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := cmp.Or(fs.faults.open(name), fs.faults.now(name)); err != nil {
		return nil, err
	}
	f, err := fs.FS.Create(name, category)
	if err != nil {
		return nil, err
	}
	return faultFile{f, name, fs.faults}, nil
}

// Open opens a file for reading.
func (fs faultFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if err := fs.faults.open(name); err != nil {
		return nil, err
	}
	f, err := fs.FS.Open(name, opts...)
	if err != nil {
		return nil, err
	}
	return faultFile{f, name, fs.faults}, nil
}

func (fs faultFS) Link(from, to string) error {
	if err := fs.faults.now(to); err != nil {
		return err
	}
	return fs.FS.Link(from, to)
}

// Unwrap returns the underlying filesystem.
func (fs faultFS) Unwrap() vfs.FS { return fs.FS }

type faultFile struct {
	vfs.File
	name   string
	faults *Faults
}

func (f faultFile) Write(p []byte) (int, error) {
	if err := f.faults.now(f.name); err != nil {
		return 0, err
	}
	return f.File.Write(p)
}

// ReadAt fails if the range includes an unreadable sector.
func (f faultFile) ReadAt(p []byte, off int64) (int, error) {
	if err := f.faults.read(f.name, off, len(p)); err != nil {
		return 0, err
	}
	return f.File.ReadAt(p, off)
}

func (f faultFile) Sync() error {
	if err := f.faults.now(f.name); err != nil {
		return err
	}
	return f.File.Sync()
}

func (f faultFile) SyncData() error {
	if err := f.faults.now(f.name); err != nil {
		return err
	}
	return f.File.SyncData()
}

// Table describes an sstable of a store.
type Table struct {
	Path  string
	Bytes int64
}

// Tables returns the store's live sstables, ordered by level. The directory may also contain
// obsolete sstables, which Pebble deletes asynchronously.
func (e *Engine) Tables() ([]Table, error) {
	levels, err := e.db.SSTables()
	if err != nil {
		return nil, wrapError("listing sstables", err)
	}
	var all []Table
	for _, level := range levels {
		for i := range level {
			t := Table{Path: e.tablePath(&level[i])}
			i, err := e.opts.FS.Stat(t.Path)
			if err != nil {
				return nil, wrapError("reading the size of "+t.Path, err)
			}
			t.Bytes = i.Size()
			all = append(all, t)
		}
	}
	return all, nil
}

func (e *Engine) tablePath(x *pebble.SSTableInfo) string {
	return e.opts.FS.PathJoin(e.opts.Dir, fmt.Sprintf("%s.sst", x.BackingSSTNum))
}

// FlipBit flips one bit of a file and syncs the file, to simulate corruption.
func FlipBit(fs *MemFS, path string, bit int64) error {
	f, err := fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return wrapError("opening "+path, err)
	}
	defer f.Close()
	var b [1]byte
	if _, err := f.ReadAt(b[:], bit/8); err != nil {
		return wrapError("reading "+path, err)
	}
	b[0] ^= 1 << (bit % 8)
	if _, err := f.WriteAt(b[:], bit/8); err != nil {
		return wrapError("writing "+path, err)
	}
	return wrapError("syncing "+path, f.Sync())
}
