package main

import (
	"bytes"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// threadSlice returns the time slice of this process's threads, or 0 if it cannot be changed. Linux
// supports that since 6.12, without privileges.
func threadSlice() time.Duration {
	// A seccomp filter, such as systemd's SystemCallFilter, may kill the process for the attempt.
	if status, _ := os.ReadFile("/proc/self/status"); !bytes.Contains(status, []byte("\nSeccomp:\t0\n")) {
		return 0
	}
	a, err := unix.SchedGetAttr(0, 0)
	if err != nil || a.Policy != unix.SCHED_NORMAL {
		return 0
	}
	return time.Duration(a.Runtime)
}

// setThreadSlice changes the time slice of all threads. New threads inherit it. Errors are ignored,
// because a thread may have ended, and the slice affects only latency.
func setThreadSlice(slice time.Duration) {
	threads, _ := os.ReadDir("/proc/self/task")
	for _, thread := range threads {
		id, _ := strconv.Atoi(thread.Name())
		if a, err := unix.SchedGetAttr(id, 0); err == nil && a.Policy == unix.SCHED_NORMAL {
			a.Runtime = uint64(slice)
			_ = unix.SchedSetAttr(id, a, 0)
		}
	}
}
