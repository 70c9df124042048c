//go:build !linux && !darwin

package datadir

// DiskSpace reports that the disk space is unknown on this platform.
func DiskSpace(string) (free, size int64, known bool) { return 0, 0, false }
