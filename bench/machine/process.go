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

// Process is what /proc/PID/stat says of a process.
type Process struct {
	State     string // a letter: R runs, S sleeps, T is suspended, Z has ended
	Parent    int
	CPU       time.Duration // user and system time
	ReapedCPU time.Duration // that of the children that have ended, and of theirs
}

// ReadProcess reads what is known of a process.
func ReadProcess(pid int) (Process, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return Process{}, err
	}
	return parseProcess(string(b))
}

func parseProcess(stat string) (p Process, err error) {
	// The name in parentheses may hold anything, also spaces and parentheses; the first field after it is the third of all.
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
	return Process{State: fields[0], Parent: int(parent), CPU: time.Duration(own) * clockTick, ReapedCPU: time.Duration(reaped) * clockTick}, err
}

// Processes are all that are there, by their numbers; none without /proc.
func Processes() map[int]Process {
	all := map[int]Process{}
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		if p, err := ReadProcess(pid); err == nil { // else it has just ended
			all[pid] = p
		}
	}
	return all
}

// ChildrenOf are the processes that a process has started and that are there; none without /proc.
func ChildrenOf(parent int) []int {
	var children []int
	for pid, p := range Processes() {
		if p.Parent == parent {
			children = append(children, pid)
		}
	}
	return children
}

// ResidentBytes is how much memory a process holds.
func ResidentBytes(pid int) (uint64, error) { return statusBytes(pid, "VmRSS") }

// PeakResidentBytes is the most memory that a process has held since it started.
func PeakResidentBytes(pid int) (uint64, error) { return statusBytes(pid, "VmHWM") }

func statusBytes(pid int, field string) (uint64, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	return parseKiB(string(status), field)
}

// sumFields adds up fields that are numbers.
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
