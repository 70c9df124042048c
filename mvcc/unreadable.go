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

// checkedFS reports read errors on sstables and blob files as corruption, like a checksum mismatch.
// Pebble would treat them as ordinary errors.
//
// checkedFS also verifies the checksums of blob files. It passes their corruption to Pebble as an
// ordinary error, because Pebble terminates the process when it tries to report a corrupt blob file
// (v2.1.7, event.go: reportCorruption cannot identify a blob file that is being opened or
// rewritten).
type checkedFS struct {
	vfs.FS
	health *health
}

// unreadable is the error for a file that cannot be read.
type unreadable struct {
	path string
	err  error
}

func (u *unreadable) Error() string { return u.path + ": " + u.err.Error() }

// Is makes Pebble treat an unreadable sstable as corrupt.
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
			_ = f.Close() // the earlier error matters more than that of Close
		}
	}
	if err == nil {
		return f, nil
	}
	if isTable(path) && errors.Is(err, os.ErrNotExist) {
		return nil, err // Pebble decides whether a missing sstable is an error
	}
	return nil, f.asCorruption(err)
}

// Unwrap returns the underlying filesystem.
func (fs checkedFS) Unwrap() vfs.FS { return fs.FS }

type checkedFile struct {
	vfs.File
	path   string
	health *health
	size   int64 // set only for blob files
}

// openBlob records the size of a blob file and validates its footer.
func (f *checkedFile) openBlob() error {
	i, err := f.File.Stat()
	if err != nil {
		return err
	}
	f.size = i.Size()
	r, err := sstable.NewSimpleReadable(f.File)
	if err == nil {
		// The reader holds no resource other than f.
		_, err = blob.NewFileReader(context.Background(), r, blob.FileReaderOptions{})
	}
	return err
}

// ReadAt reads exactly len(p) bytes or returns an error.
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
		f.health.failedReads.Add(1)
		err = f.asCorruption(err)
	}
	return n, err
}

// checkBlobBlock verifies a blob file block against the checksum in its trailer. It relies on
// Pebble reading one block per call (v2.1.7, sstable/block/block.go: doRead).
func checkBlobBlock(p []byte, off int64) error {
	if len(p) < block.TrailerLen {
		return errors.New("block is too short to have a checksum")
	}
	h := block.Handle{Offset: uint64(off), Length: uint64(len(p) - block.TrailerLen)}
	return block.ValidateChecksum(block.ChecksumTypeCRC32c, p, h)
}

// checkBlobs returns an error if blob files are missing. On open, Pebble checks only for missing
// sstables, and it would terminate the process on the first read of a missing value. The check
// compares file counts, so an obsolete file can mask a missing one.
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
		return kv.Errorf(kv.Corruption,
			"expected %d blob files in store %s but found only %d; restore the missing files, or replace the replicas on this store",
			live, e.opts.Dir, there)
	}
	return nil
}

// asCorruption converts a read error into a corruption error, unless the error is unrelated to the
// data on disk.
func (f checkedFile) asCorruption(err error) error {
	if resourceShortage(err) || errors.Is(err, os.ErrPermission) || errors.Is(err, os.ErrClosed) {
		return err
	}
	bad := &unreadable{f.path, err}
	if isBlob(f.path) {
		f.health.report(wrapError("reading a value", bad)) // Pebble reports sstable corruption itself
	}
	return bad
}
