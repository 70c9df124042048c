package mvcc

import (
	"regexp"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// trackedFS tells Options.Track which of the store's files must exist. It is used by pointer, because
// Pebble compares filesystems.
type trackedFS struct {
	vfs.FS
	dir   string
	track func(path string, needed bool)
}

// trackFiles reports the existing files of a store, and returns a filesystem that reports changes.
func trackFiles(o *Options) (vfs.FS, error) {
	if o.Track == nil {
		return o.FS, nil
	}
	fs := &trackedFS{o.FS, o.FS.PathJoin(o.Dir), o.Track}
	names, err := fs.List(o.Dir)
	for _, name := range names {
		fs.report(fs.PathJoin(o.Dir, name), true)
	}
	return fs, wrapError("listing "+o.Dir, err)
}

// storeFile matches the names of the files that Open needs.
var storeFile = regexp.MustCompile(`^(\d+\.(sst|blob)|MANIFEST-\d+|marker\..*\d|KVD-FORMAT)$`)

func (fs *trackedFS) report(path string, needed bool) {
	if fs.PathDir(path) == fs.dir && storeFile.MatchString(fs.PathBase(path)) {
		fs.track(path, needed)
	}
}

// Create implements vfs.FS.
func (fs *trackedFS) Create(path string, category vfs.DiskWriteCategory) (vfs.File, error) {
	fs.report(path, false)
	f, err := fs.FS.Create(path, category)
	fs.report(path, err == nil)
	return f, err
}

// Link implements vfs.FS.
func (fs *trackedFS) Link(from, to string) error {
	err := fs.FS.Link(from, to)
	fs.report(to, err == nil)
	return err
}

// Rename implements vfs.FS.
func (fs *trackedFS) Rename(from, to string) error {
	fs.report(from, false)
	fs.report(to, false)
	err := fs.FS.Rename(from, to)
	fs.report(to, err == nil)
	return err
}

// Remove implements vfs.FS.
func (fs *trackedFS) Remove(path string) error {
	fs.report(path, false)
	return fs.FS.Remove(path)
}

// Unwrap returns the underlying filesystem.
func (fs *trackedFS) Unwrap() vfs.FS { return fs.FS }
