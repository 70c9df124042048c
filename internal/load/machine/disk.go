package machine

import (
	"os"
	"path/filepath"
	"strings"
)

// sectorBytes is the sector unit of /sys/block, regardless of the device's actual sector size.
const sectorBytes = 512

// DiskPath returns the path of a block device's statistics file, or "" if there is none. device is
// a device name or a directory on the device.
func DiskPath(device string) string {
	if device == "" {
		return ""
	}
	path := pathByDirectory(device)
	if path == "" {
		path = filepath.Join("/sys/class/block", filepath.Base(device), "stat")
	}
	if _, err := os.Stat(path); err != nil {
		return ""
	}
	return path
}

// DiskCounters returns the bytes written to a block device and the number of flushes. path comes
// from DiskPath.
func DiskCounters(path string) (written, flushes uint64, err error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return 0, 0, err
	}
	fields := strings.Fields(string(b))
	const sectorsWritten, flushRequests = 6, 15
	if written, err = sumFields(fields, sectorsWritten); err != nil {
		return 0, 0, err
	}
	if len(fields) > flushRequests { // kernels before 5.5 do not count flushes
		flushes, err = sumFields(fields, flushRequests)
	}
	return written * sectorBytes, flushes, err
}

// DiskRead returns the bytes read from a block device. path comes from DiskPath.
func DiskRead(path string) (uint64, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	const sectorsRead = 2
	sectors, err := sumFields(strings.Fields(string(b)), sectorsRead)
	return sectors * sectorBytes, err
}
