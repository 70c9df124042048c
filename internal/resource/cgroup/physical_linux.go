package cgroup

import "syscall"

// physicalMemory returns the machine's memory in bytes, or 0. LXCFS does not affect a system call.
func physicalMemory() int64 {
	var info syscall.Sysinfo_t
	if syscall.Sysinfo(&info) != nil {
		return 0
	}
	return int64(info.Totalram) * int64(info.Unit)
}
