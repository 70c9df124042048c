//go:build unix && !linux

package durable

import (
	"os"

	"golang.org/x/sys/unix"
)

// SyncTree makes all files and directories below root durable. It syncs all file systems, which is
// cheaper than syncing each file.
func SyncTree(root string) error {
	if err := unix.Sync(); err != nil {
		return os.NewSyscallError("sync", err)
	}
	return SyncDir(root) // on macOS this also flushes the cache of the drive
}
