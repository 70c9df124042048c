package machine

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// clockTick is the unit of CPU times in /proc: USER_HZ is 100 on every Linux that Go runs on.
const clockTick = time.Second / 100

// Process holds fields of /proc/PID/stat.
type Process struct {
	State     string // R is running, S sleeping, T stopped, Z zombie
	Parent    int
	CPU       time.Duration // user and system time
	ReapedCPU time.Duration // CPU time of descendants that were reaped
}

// ReadProcess reads /proc/PID/stat.
func ReadProcess(pid int) (Process, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return Process{}, err
	}
	return parseProcess(string(b))
}

func parseProcess(stat string) (p Process, err error) {
	// The command name in parentheses may contain spaces and parentheses. The first field after it is
	// field 3.
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
	const ppid, utime, stime, cutime, cstime = 4 - 3, 14 - 3, 15 - 3, 16 - 3, 17 - 3
	parent, err := sumFields(fields, ppid)
	if err != nil {
		return p, err
	}
	own, err := sumFields(fields, utime, stime)
	if err != nil {
		return p, err
	}
	reaped, err := sumFields(fields, cutime, cstime)
	return Process{
		State: fields[0], Parent: int(parent), CPU: time.Duration(own) * clockTick,
		ReapedCPU: time.Duration(reaped) * clockTick,
	}, err
}

// Processes returns all processes by PID. The result is empty without /proc.
func Processes() map[int]Process {
	all := map[int]Process{}
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		if p, err := ReadProcess(pid); err == nil { // an error means that it has just exited
			all[pid] = p
		}
	}
	return all
}

// ChildrenOf returns the PIDs of a process's current children. The result is empty without /proc.
func ChildrenOf(parent int) []int {
	var children []int
	for pid, p := range Processes() {
		if p.Parent == parent {
			children = append(children, pid)
		}
	}
	return children
}

// ResidentBytes returns the resident set size of a process.
func ResidentBytes(pid int) (uint64, error) { return statusBytes(pid, "VmRSS") }

// PeakResidentBytes returns the highest resident set size of a process since it started.
func PeakResidentBytes(pid int) (uint64, error) { return statusBytes(pid, "VmHWM") }

func statusBytes(pid int, field string) (uint64, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	return parseKiB(string(status), field)
}

// sumFields returns the sum of the decimal fields at the given indexes.
func sumFields(fields []string, indexes ...int) (sum uint64, err error) {
	for _, i := range indexes {
		if i >= len(fields) {
			return 0, fmt.Errorf("field %d of %d is missing", i, len(fields))
		}
		n, err := strconv.ParseUint(fields[i], 10, 64)
		if err != nil {
			return 0, err
		}
		sum += n
	}
	return sum, nil
}
