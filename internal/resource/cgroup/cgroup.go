// Package cgroup finds how much CPU time and memory this process may use. It understands both
// versions of Linux's control groups, the limits of parent groups, and LXCFS, which shows a
// container its limits as the size of the machine. A file that is missing or malformed sets no
// limit, so other systems have none.
package cgroup

import (
	"cmp"
	"io/fs"
	"math"
	"os"
	"path"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// assumedMemory is the size in bytes of a machine that does not report its memory.
const assumedMemory = 16 << 30

// Limits reads the limits of one process. Each call reads them again, because they may change.
type Limits struct {
	root        fs.FS
	cpu, memory []string // directories of the process's group and its visible ancestors
	physical    int64    // bytes of memory according to the kernel, or 0 if unknown
	lxcfsMemory bool     // whether LXCFS serves /proc/meminfo
	lxcfsCPUs   int      // CPUs that LXCFS shows, or 0; read once, because its daemon may block
}

// Self returns the limits of this process.
func Self() *Limits { return find(os.DirFS("/"), physicalMemory()) }

func find(root fs.FS, physical int64) *Limits {
	l := &Limits{root: root, physical: physical}
	groups, mounts := l.read("/proc/self/cgroup"), parseMounts(l.read("/proc/self/mountinfo"))
	l.cpu = directories("cpu", groups, mounts)
	l.memory = directories("memory", groups, mounts)
	l.lxcfsMemory = fromLXCFS("/proc/meminfo", mounts)
	if fromLXCFS("/proc/cpuinfo", mounts) {
		l.lxcfsCPUs = strings.Count("\n"+l.read("/proc/cpuinfo"), "\nprocessor")
	}
	return l
}

// CPUs returns the number of CPUs that the process may use, which may be fractional. GOMAXPROCS is
// not enough, because Go ignores parent groups and rounds a limit up, to at least 2.
func (l *Limits) CPUs() float64 {
	return min(float64(min(runtime.GOMAXPROCS(0), runtime.NumCPU())), l.quota())
}

// Procs returns the number of CPUs by which to size a pool of workers. It is GOMAXPROCS, as Go would
// choose it if it heeded the limits of parent groups. Those are read once, like the sizes of the pools.
func Procs() int { return procs(runtime.GOMAXPROCS(0), firstQuota()) }

var firstQuota = sync.OnceValue(func() float64 { return Self().quota() })

func procs(most int, quota float64) int { return int(min(float64(most), max(math.Ceil(quota), 2))) }

// quota returns the lowest CPU limit, or infinity.
func (l *Limits) quota() float64 {
	_, lowest := l.tightest()
	return lowest
}

// Throttled returns the number of scheduling periods so far under the lowest CPU limit, and the
// number of them in which the limit was reached. Both are 0 without a limit.
func (l *Limits) Throttled() (periods, throttled int64) {
	dir, _ := l.tightest()
	if dir == "" {
		return 0, 0
	}
	stat := l.read(dir, "cpu.stat")
	return positive(field(stat, "nr_periods")), positive(field(stat, "nr_throttled"))
}

// tightest returns the lowest CPU limit, and the directory of the group that sets it, if visible.
func (l *Limits) tightest() (group string, lowest float64) {
	lowest = cmp.Or(float64(l.lxcfsCPUs), math.Inf(1))
	for _, dir := range l.cpu {
		quota, period, version2 := strings.Cut(l.read(dir, "cpu.max"), " ")
		if !version2 {
			quota, period = l.read(dir, "cpu.cfs_quota_us"), l.read(dir, "cpu.cfs_period_us")
		}
		if q, p := positive(quota), positive(period); q > 0 && p > 0 && float64(q)/float64(p) <= lowest {
			group, lowest = dir, float64(q)/float64(p)
		}
	}
	return group, lowest
}

// Memory returns the lowest memory limit in bytes, or 0 if every limit exceeds MachineMemory.
func (l *Limits) Memory() int64 {
	var lowest int64
	machine := l.MachineMemory()
	if l.lxcfsMemory && machine < l.physical {
		lowest = machine // LXC sets the limit on a parent group that the container cannot see
	}
	for _, dir := range l.memory {
		inherited := positive(field(l.read(dir, "memory.stat"), "hierarchical_memory_limit")) // includes hidden parents
		for _, n := range append(l.memoryLimits(dir), inherited) {
			// Version 1 reports "no limit" as a huge number, which the machine's size filters out.
			if n > 0 && n <= cmp.Or(lowest, machine) {
				lowest = n
			}
		}
	}
	return lowest
}

// memoryLimits returns the limits that a group itself sets, with 0 for those that it does not.
func (l *Limits) memoryLimits(dir string) []int64 {
	return []int64{
		positive(l.read(dir, "memory.max")),
		positive(l.read(dir, "memory.high")), // the kernel stalls a process that stays above it
		positive(l.read(dir, "memory.limit_in_bytes")),
	}
}

// MemoryShared reports whether a parent group sets the limit that Memory returns. The process then
// shares that memory with the parent's other groups, as it would share a machine.
func (l *Limits) MemoryShared() bool {
	limit := l.Memory()
	for _, dir := range l.memory {
		if _, err := fs.Stat(l.root, strings.TrimPrefix(dir, "/")); err == nil { // the innermost visible group
			return limit > 0 && !slices.Contains(l.memoryLimits(dir), limit)
		}
	}
	return limit > 0
}

// MachineMemory returns the memory of the machine in bytes, or that of the container under LXCFS.
func (l *Limits) MachineMemory() int64 {
	kib := min(positive(field(l.read("/proc/meminfo"), "MemTotal:")), math.MaxInt64>>10)
	return cmp.Or(kib<<10, l.physical, assumedMemory)
}

// read returns the text of the file with the given path elements, or "" if it is unreadable.
func (l *Limits) read(elements ...string) string {
	text, _ := fs.ReadFile(l.root, strings.TrimPrefix(path.Join(elements...), "/"))
	return string(text)
}

// field returns the second word of the line whose first word is name.
func field(text, name string) string {
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) > 1 && words[0] == name {
			return words[1]
		}
	}
	return ""
}

// positive parses a positive number. It returns 0 for other text, such as "max" and "-1".
func positive(text string) int64 {
	n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	if err != nil {
		return 0
	}
	return max(n, 0)
}
