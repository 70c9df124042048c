//go:build linux || darwin

package datadir

import "syscall"

// DiskSpace is how many bytes of the disk with a folder are free for this process, and how many it has, if that is known.
func DiskSpace(dir string) (free, size int64, known bool) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return 0, 0, false
	}
	return int64(s.Bavail) * int64(s.Bsize), int64(s.Blocks) * int64(s.Bsize), true
}
