package machine

import (
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"
	"time"
)

// Hardware describes the machine on which a measurement ran.
type Hardware struct {
	CPUs        int    `json:"cpus"`
	CPUModel    string `json:"cpu_model,omitempty"`
	MemoryBytes uint64 `json:"memory_bytes,omitempty"`
	Kernel      string `json:"kernel,omitempty"`
}

// ReadHardware reads the description from /proc. Unavailable fields are left empty.
func ReadHardware() Hardware {
	cpuinfo, _ := os.ReadFile("/proc/cpuinfo")
	meminfo, _ := os.ReadFile("/proc/meminfo")
	kernel, _ := os.ReadFile("/proc/sys/kernel/osrelease")
	memory, _ := parseKiB(string(meminfo), "MemTotal")
	return Hardware{
		CPUs: runtime.NumCPU(), CPUModel: parseField(string(cpuinfo), "model name"),
		MemoryBytes: memory, Kernel: strings.TrimSpace(string(kernel)),
	}
}

// CPUTime returns the machine's busy and total CPU time, summed over all CPUs.
func CPUTime() (busy, total time.Duration, err error) {
	b, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0, 0, err
	}
	line, _, _ := strings.Cut(string(b), "\n")
	fields := strings.Fields(line)
	// cpu user nice system idle iowait irq softirq steal (guest times are part of user)
	if len(fields) < 9 || fields[0] != "cpu" {
		return 0, 0, fmt.Errorf("/proc/stat: unexpected first line %q", line)
	}
	whole, err := sumFields(fields, 1, 2, 3, 4, 5, 6, 7, 8)
	if err != nil {
		return 0, 0, err
	}
	idle, err := sumFields(fields, 4, 5)
	return time.Duration(whole-idle) * clockTick, time.Duration(whole) * clockTick, err
}

// parseKiB reads a field like "VmRSS:  1234 kB", in bytes.
func parseKiB(text, name string) (uint64, error) {
	value := parseField(text, name)
	number, unit, _ := strings.Cut(value, " ")
	if unit != "kB" {
		return 0, fmt.Errorf("%s is %q, which is no number of kB", name, value)
	}
	n, err := strconv.ParseUint(number, 10, 64)
	return n << 10, err
}

// parseField returns the value of the first line of the form "name : value", or "" if there is
// none.
func parseField(text, name string) string {
	for line := range strings.Lines(text) {
		if key, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(key) == name {
			return strings.TrimSpace(value)
		}
	}
	return ""
}
