// Package durable makes files and their directory entries survive a power failure. Syncing a file
// does not sync its entry, which belongs to the parent directory.
package durable

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
)

// SyncDir syncs a directory, which makes its entries durable. It returns nil if syncing is
// impossible: on a file system that cannot sync directories, or for a directory that this user may
// write but not read.
func SyncDir(dir string) error {
	if runtime.GOOS == "windows" { // it flushes only handles that are open for writing
		_, err := os.Stat(dir)
		return err
	}
	f, err := os.Open(dir)
	if err == nil {
		err = cmp.Or(f.Sync(), f.Close())
	}
	if errors.Is(err, syscall.EACCES) || errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}

// Rename renames a file within its directory and makes the new name durable.
func Rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(to))
}

// MkdirAll is like os.MkdirAll, but also syncs the parent of each directory that it creates.
func MkdirAll(path string, perm fs.FileMode) error {
	path = filepath.Clean(path) // filepath.Abs would apply ".." to $PWD, which may be a symbolic link
	parent := filepath.Join(path, "..")
	err := os.Mkdir(path, perm)
	if errors.Is(err, fs.ErrNotExist) && parent != path {
		if err = MkdirAll(parent, perm); err != nil {
			return err
		}
		err = os.Mkdir(path, perm)
	}
	if err == nil {
		return SyncDir(parent)
	}
	if info, statErr := os.Stat(path); statErr != nil || !info.IsDir() {
		return err
	}
	// The directory already exists, but an earlier run may have crashed before syncing its parent.
	// Errors are ignored, because the parent may be on an unrelated file system.
	_ = SyncDir(parent)
	return nil
}
