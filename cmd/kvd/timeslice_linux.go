package main

import (
	"bytes"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// threadSlice returns the time slice of this process's threads, which is 0 before Linux 6.12. It
// returns false if their scheduling must not be changed.
func threadSlice() (time.Duration, bool) {
	// A seccomp filter, such as systemd's SystemCallFilter, may kill the process for the attempt.
	if status, _ := os.ReadFile("/proc/self/status"); !bytes.Contains(status, []byte("\nSeccomp:\t0\n")) {
		return 0, false
	}
	a, err := unix.SchedGetAttr(os.Getpid(), 0)
	if err != nil || a.Policy != unix.SCHED_NORMAL {
		return 0, false
	}
	return time.Duration(a.Runtime), true
}

// scheduleThreads sets the time slice of all threads. If quietMonitor is set, the runtime's monitor
// thread does not preempt other threads when it wakes. A new thread inherits both from its creator,
// which may be the monitor. Errors are ignored, because a thread may have ended, and the settings
// affect only speed.
func scheduleThreads(slice time.Duration, quietMonitor bool) {
	for i, id := range threadIDs() {
		a, err := unix.SchedGetAttr(id, 0)
		if err != nil || a.Policy != unix.SCHED_NORMAL && a.Policy != unix.SCHED_BATCH {
			continue
		}
		a.Policy, a.Runtime = unix.SCHED_NORMAL, uint64(slice)
		if quietMonitor && i == monitorThread {
			a.Policy = unix.SCHED_BATCH
		}
		_ = unix.SchedSetAttr(id, a, 0)
	}
}

// monitorThread is the index of the runtime's monitor (sysmon) in threadIDs. It is the first thread
// that the runtime starts.
const monitorThread = 1

// threadIDs returns the process's threads in the order of their creation.
func threadIDs() (ids []int) {
	dir, err := os.Open("/proc/self/task")
	if err != nil {
		return nil
	}
	defer func() { _ = dir.Close() }() // only read
	names, _ := dir.Readdirnames(0)
	for _, name := range names {
		if id, err := strconv.Atoi(name); err == nil {
			ids = append(ids, id)
		}
	}
	return ids
}
