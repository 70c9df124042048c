//go:build !linux

package durable

import (
	"os"

	"golang.org/x/sys/unix"
)

// SyncTree writes out all file systems, which is cheaper than a sync for each file below root.
func SyncTree(root string) error {
	if err := unix.Sync(); err != nil {
		return os.NewSyscallError("sync", err)
	}
	return SyncDir(root) // on macOS this also flushes the cache of the drive
}
