package host

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const usageEvery = 500 * time.Millisecond

// usage measures CPU utilization as seen by one event loop. A loop can use only one CPU, so the
// result is the larger of the process's utilization and the fraction of time that the loop was
// busy.
type usage struct {
	at    kv.Instant    // time of the last measurement
	cpu   time.Duration // CPU time of the process at that time
	awake time.Duration // time the loop worked from the last measurement until it last woke
	woke  time.Time     // when the loop last woke up
	limit string        // path of the cgroup's CPU limit file
}

func newUsage() usage {
	groups, _ := os.ReadFile("/proc/self/cgroup") // Linux only; other systems have no limit
	return usage{limit: cgroupLimit(string(groups))}
}

// cgroupLimit returns the path of the cpu.max file, given the contents of /proc/self/cgroup. Cgroup
// version 2 lists a single group, with ID 0. In a container that group is usually "/", which holds
// the container's own limit.
func cgroupLimit(groups string) string {
	for line := range strings.Lines(groups) {
		if group, ok := strings.CutPrefix(line, "0::"); ok {
			return filepath.Join("/sys/fs/cgroup", strings.TrimSpace(group), "cpu.max")
		}
	}
	return ""
}

// cpus returns the number of CPUs that the process may use, which may be fractional. GOMAXPROCS is
// not enough, because Go rounds a cgroup limit up, to at least 2: a saturated node limited to one
// CPU would look half idle. The limit is read each time because it may change.
func (u *usage) cpus() float64 {
	cpus := float64(min(runtime.GOMAXPROCS(0), runtime.NumCPU()))
	text, err := os.ReadFile(u.limit)
	if err != nil {
		return cpus
	}
	var quota, period float64 // in microseconds; the quota is "max" if there is no limit
	if n, _ := fmt.Sscan(string(text), &quota, &period); n == 2 && quota > 0 && period > 0 {
		return min(cpus, quota/period)
	}
	return cpus
}

// wake records that the loop has started working, and sleep that it is about to block. A loop that
// always has work calls neither, so it pays for no clock readings.
func (u *usage) wake() { u.woke = time.Now() }

func (u *usage) sleep() { u.awake += time.Since(u.woke) }

// measure returns the utilization since the last measurement, in thousandths. ok is false for the
// first measurement and if less than usageEvery has passed.
func (u *usage) measure(now kv.Instant) (share int, ok bool) {
	span := time.Duration(now - u.at)
	if span < usageEvery {
		return 0, false
	}
	var r syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &r) != nil {
		return 0, false
	}
	cpu := time.Duration(r.Utime.Nano() + r.Stime.Nano())
	u.sleep() // count the busy time up to now
	u.wake()
	process := time.Duration(float64(cpu-u.cpu) / u.cpus())
	first := u.at == 0
	share = int(1000 * max(process, u.awake) / span)
	u.at, u.cpu, u.awake = now, cpu, 0
	return share, !first
}
