package durable

import (
	"cmp"
	"os"

	"golang.org/x/sys/unix"
)

// SyncTree makes all files and directories below root durable. It syncs the whole file system,
// which costs one journal commit instead of one for each file.
func SyncTree(root string) error {
	f, err := os.Open(root)
	if err != nil {
		return err
	}
	return cmp.Or(os.NewSyscallError("syncfs", unix.Syncfs(int(f.Fd()))), f.Close())
}
