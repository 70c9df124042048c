package wal

import (
	"errors"
	"syscall"

	"github.com/kvd-db/kvd/kv"
)

// FS is the filesystem interface that a log uses. OSFS is the real filesystem, and MemFS is an
// in-memory filesystem that can simulate crashes.
type FS interface {
	// Create creates a file, or truncates it if it exists.
	Create(path string) (File, error)
	// Open opens a file for reading and writing.
	Open(path string) (File, error)
	// List returns the names of the files in a directory, sorted.
	List(dir string) ([]string, error)
	// Rename renames a file, replacing any existing target. It is durable after SyncDir.
	Rename(from, to string) error
	// Remove deletes a file. It is durable after SyncDir.
	Remove(path string) error
	// SyncDir makes the entries of a directory durable.
	SyncDir(dir string) error
}

// File is an open file of an FS. ReadAt may be called concurrently with any method except Close.
type File interface {
	ReadAt(p []byte, off int64) (int, error)
	WriteAt(p []byte, off int64) (int, error)
	Size() (int64, error)
	// Sync makes the content durable (fdatasync).
	Sync() error
	// Evict drops a synced file from the page cache, so that the next read goes to the device.
	// After a failed sync, the cache may hold data that the device does not.
	Evict() error
	Close() error
}

// writeBacker is a File that can hand its dirty pages to the device without the cost of a sync.
type writeBacker interface{ WriteBack() error }

// writeError converts the error of a write that left the log unchanged into a kv.Error.
func writeError(what string, err error) error {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return kv.Errorf(kv.DiskFull, "%s: %v", what, err).
			WithRemedy(": free some space (the log's reserve file can be released), then retry")
	}
	return kv.Errorf(kv.Internal, "%s: %v", what, err)
}
