package mvcc

import (
	"context"
	"errors"
	"os"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/blob"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvd-db/kvd/kv"
)

// checkedFS reads the store's tables and blob files. What the disk cannot read is damage, like a block with a wrong
// checksum. Pebble would take it for an ordinary error.
//
// Blob files are checked here. Pebble gets their damage as an unknown error, since it ends the process when it is to report
// damage of a blob file (v2.1.7, event.go: reportCorruption knows no blob file while one is opened or rewritten).
type checkedFS struct {
	vfs.FS
	health *health
}

// unreadable is the error of a file that cannot be read.
type unreadable struct {
	path string
	err  error
}

func (u *unreadable) Error() string { return u.path + ": " + u.err.Error() }

// Is makes Pebble take an unreadable table for a damaged one.
func (u *unreadable) Is(target error) bool {
	return target == pebble.ErrCorruption && !isBlob(u.path)
}

func isTable(path string) bool { return strings.HasSuffix(path, ".sst") }
func isBlob(path string) bool  { return strings.HasSuffix(path, ".blob") }

// Open opens a file for reading.
func (fs checkedFS) Open(path string, opts ...vfs.OpenOption) (vfs.File, error) {
	if !isTable(path) && !isBlob(path) {
		return fs.FS.Open(path, opts...)
	}
	f := checkedFile{path: path, health: fs.health}
	err := fs.health.retryOnShortage(func() (err error) {
		f.File, err = fs.FS.Open(path, opts...)
		return err
	})
	if err == nil && isBlob(path) {
		if err = f.openBlob(); err != nil {
			_ = f.Close() // its error says less
		}
	}
	if err == nil {
		return f, nil
	}
	if isTable(path) && errors.Is(err, os.ErrNotExist) {
		return nil, err // Pebble knows whether it must be there
	}
	return nil, f.asCorruption(err)
}

// Unwrap is the filesystem below.
func (fs checkedFS) Unwrap() vfs.FS { return fs.FS }

type checkedFile struct {
	vfs.File
	path   string
	health *health
	size   int64 // of a blob file
}

// openBlob reads the end of a blob file, which says where all else is.
func (f *checkedFile) openBlob() error {
	i, err := f.File.Stat()
	if err != nil {
		return err
	}
	f.size = i.Size()
	r, err := sstable.NewSimpleReadable(f.File)
	if err == nil {
		_, err = blob.NewFileReader(context.Background(), r, blob.FileReaderOptions{}) // has nothing to close but f
	}
	return err
}

// ReadAt reads len(p) bytes, or fails.
func (f checkedFile) ReadAt(p []byte, off int64) (n int, err error) {
	if n, err = f.File.ReadAt(p, off); resourceShortage(err) {
		err = f.health.retryOnShortage(func() (err error) {
			n, err = f.File.ReadAt(p, off)
			return err
		})
	}
	if err == nil && f.size > off+int64(len(p)) {
		err = checkBlobBlock(p, off)
	}
	if err != nil {
		err = f.asCorruption(err)
	}
	return n, err
}

// checkBlobBlock checks a block of a blob file with its trailer: Pebble reads one at a time (v2.1.7, sstable/block/block.go: doRead).
func checkBlobBlock(p []byte, off int64) error {
	if len(p) < block.TrailerLen {
		return errors.New("a block has no checksum")
	}
	h := block.Handle{Offset: uint64(off), Length: uint64(len(p) - block.TrailerLen)}
	return block.ValidateChecksum(block.ChecksumTypeCRC32c, p, h)
}

// checkBlobs insists that no blob file is gone. Pebble looks for tables only when it opens a store, and would end the process at the first value
// that it misses. A file that nobody needs any more may hide one that is gone.
func (e *Engine) checkBlobs() error {
	names, err := e.opts.FS.List(e.opts.Dir)
	if err != nil {
		return wrapError("listing "+e.opts.Dir, err)
	}
	there := uint64(0)
	for _, name := range names {
		if isBlob(name) {
			there++
		}
	}
	if live := e.db.Metrics().BlobFiles.LiveCount; there < live {
		return kv.Errorf(kv.Corruption, "of the %d blob files of the store %s only %d are there: bring the others back, or replace the replicas on this store", live, e.opts.Dir, there)
	}
	return nil
}

// damageOf turns an error of reading into damage, unless the error says nothing about the data on the disk.
func (f checkedFile) asCorruption(err error) error {
	if resourceShortage(err) || errors.Is(err, os.ErrPermission) || errors.Is(err, os.ErrClosed) {
		return err
	}
	bad := &unreadable{f.path, err}
	if isBlob(f.path) {
		f.health.report(wrapError("reading a value", bad)) // damage of tables is reported by Pebble
	}
	return bad
}
