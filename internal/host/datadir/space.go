//go:build linux || darwin

package datadir

import "syscall"

// DiskSpace returns the bytes available to this process and the total size of the disk that holds
// dir. known is false if they cannot be determined.
func DiskSpace(dir string) (free, size int64, known bool) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return 0, 0, false
	}
	return int64(s.Bavail) * blockBytes(&s), int64(s.Blocks) * blockBytes(&s), true
}
