package job

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

func adoptOrphans() bool { return unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == nil }

// programAttributes makes the kernel send SIGKILL to the program if the guard process dies. This
// covers the case in which the caller is killed too and cannot clean up.
func programAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}

// processes lists the process table, or nothing if /proc is missing or shows another pid namespace.
func processes() (all []process) {
	if self, _ := os.Readlink("/proc/self"); self != strconv.Itoa(os.Getpid()) {
		return nil
	}
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		stat, _ := os.ReadFile("/proc/" + e.Name() + "/stat") // the process may have exited
		if parent, ok := parentIn(stat); ok {
			all = append(all, process{pid, parent})
		}
	}
	return all
}

// parentIn returns the parent's PID from the contents of /proc/PID/stat, which are "PID (NAME)
// STATE PARENT ...". The name may contain spaces and parentheses.
func parentIn(stat []byte) (int, bool) {
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	if len(fields) < 2 {
		return 0, false
	}
	parent, err := strconv.Atoi(string(fields[1]))
	return parent, err == nil
}

// environment returns the environment of a process, or nothing if it has exited or belongs to
// another user.
func environment(pid int) []byte {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid))
	return b
}
