package mvcc

import (
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvd-db/kvd/internal/private"
)

// privateFS is the operating system's file system, with files that only their owner can read. Pebble
// creates them with mode 666. Nobody can open a file before its mode is corrected, because the
// directory is private too.
type privateFS struct{ vfs.FS }

// Create implements vfs.FS.
func (fs privateFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	defer private.Restrict(name)
	return fs.FS.Create(name, category)
}

// Lock implements vfs.FS.
func (fs privateFS) Lock(name string) (io.Closer, error) {
	defer private.Restrict(name)
	return fs.FS.Lock(name)
}

// Unwrap implements vfs.FS.
func (fs privateFS) Unwrap() vfs.FS { return fs.FS }
