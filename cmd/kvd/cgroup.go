package main

import (
	"io/fs"
	"path"
	"strconv"
	"strings"
)

// cgroupLimit returns the lowest memory limit of this process's control group and its ancestors, or
// 0 if no limit is below the machine's memory. root is the root file system.
func cgroupLimit(root fs.FS) int64 {
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // missing on systems without cgroups
	machine := machineMemory(root)
	lowest := machine
	for line := range strings.Lines(string(groups)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) != 3 {
			continue
		}
		mount, file := "sys/fs/cgroup", "memory.max"
		if strings.Contains(fields[1], "memory") { // cgroup v1
			mount, file = "sys/fs/cgroup/memory", "memory.limit_in_bytes"
		} else if fields[1] != "" {
			continue
		}
		// A container may see its own group mounted as the root, so missing directories are
		// skipped.
		for dir := path.Clean("/" + fields[2]); ; dir = path.Dir(dir) {
			text, _ := fs.ReadFile(root, path.Join(mount, dir, file))
			if n, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil && n > 0 {
				lowest = min(lowest, n)
			}
			if dir == "/" {
				break
			}
		}
	}
	if lowest == machine {
		return 0
	}
	return lowest
}

// machineMemoryUnknown is the memory size assumed on systems without /proc.
const machineMemoryUnknown = 16 << 30

// machineMemory returns the machine's physical memory in bytes.
func machineMemory(root fs.FS) int64 {
	text, _ := fs.ReadFile(root, "proc/meminfo")
	if fields := strings.Fields(string(text)); len(fields) > 1 && fields[0] == "MemTotal:" {
		if kib, err := strconv.ParseInt(fields[1], 10, 64); err == nil {
			return kib << 10
		}
	}
	return machineMemoryUnknown
}
