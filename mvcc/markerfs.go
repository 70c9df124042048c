package mvcc

import (
	"errors"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// markerFS orders the steps by which Pebble switches to a new manifest. Pebble creates the manifest,
// creates a marker that names it, removes the old marker, and only then syncs the directory (v2.1.7,
// pebble#5825). On a filesystem that reorders these, a power loss could leave a marker without its
// manifest, or no marker.
type markerFS struct{ vfs.FS }

// Create makes the directory durable before it creates a marker, and the marker before it returns.
func (fs markerFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if !strings.HasPrefix(fs.PathBase(name), "marker.") {
		return fs.FS.Create(name, category)
	}
	dir, err := fs.OpenDir(fs.PathDir(name))
	if err != nil {
		return nil, err
	}
	defer func() { _ = dir.Close() }() // nothing is written through it
	if err := dir.Sync(); err != nil {
		return nil, err
	}
	f, err := fs.FS.Create(name, category)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(f.Sync(), dir.Sync()); err != nil {
		_ = f.Close() // the earlier error matters more than that of Close
		return nil, err
	}
	return f, nil
}

// Unwrap returns the underlying filesystem.
func (fs markerFS) Unwrap() vfs.FS { return fs.FS }
