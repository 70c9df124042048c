package cgroup

import "golang.org/x/sys/unix"

// physicalMemory returns the machine's memory in bytes, or 0.
func physicalMemory() int64 {
	bytes, err := unix.SysctlUint64("hw.memsize")
	if err != nil {
		return 0
	}
	return int64(bytes)
}
