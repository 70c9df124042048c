package load

import (
	"runtime/metrics"
	"syscall"
	"time"

	"github.com/kvd-db/kvd/internal/load/machine"
	"github.com/kvd-db/kvd/kv"
)

// Usage is a sample of cumulative resource counters. The difference between two samples is the
// usage in that interval.
type Usage struct {
	At            time.Time
	ServerCPU     time.Duration // user and system time of the watched processes and their children
	OwnCPU        time.Duration // CPU time of this process
	CarrierCPU    time.Duration // CPU time of Observe.Carriers
	MachineBusy   time.Duration // summed over all CPUs and processes
	MachineTotal  time.Duration
	DeviceBytes   uint64 // written
	DeviceFlushes uint64
	ServerPIDs    int  // watched processes that could be read
	HasDevice     bool // DeviceBytes and DeviceFlushes are known
}

// Resources holds the resource usage of a run, per operation where applicable.
type Resources struct {
	ServerCPUSeconds    float64 `json:"server_cpu_s,omitempty"`
	ServerCPUMicrosOp   float64 `json:"server_cpu_us_per_op,omitempty"`
	ClientCPUMicrosOp   float64 `json:"client_cpu_us_per_op,omitempty"`
	DeviceBytes         uint64  `json:"device_bytes,omitempty"`
	DeviceBytesPerOp    float64 `json:"device_bytes_per_op,omitempty"`
	DeviceFlushesPerOp  float64 `json:"device_flushes_per_op,omitempty"`
	MachineBusyPercent  float64 `json:"machine_busy_percent,omitempty"`
	OthersPercent       float64 `json:"others_percent"` // machine CPU, excluding servers, carriers and this process
	ServerPIDsAtEnd     int     `json:"server_pids,omitempty"`
	ServerPIDsWereAlike bool    `json:"server_pids_unchanged"`
}

// Check fails if a process or the device cannot be observed, which a run would report only at its end.
func (o Observe) Check() error {
	for _, pid := range o.PIDs {
		if _, err := machine.ReadProcess(pid); err != nil {
			return kv.Errorf(kv.Invalid, "the CPU time of process %d cannot be read: name processes that run on this machine, under Linux", pid)
		}
	}
	if o.Device != "" && machine.DiskPath(o.Device) == "" {
		return kv.Errorf(kv.Invalid, "device %q has no counters: name a block device in /sys/class/block, or a directory on one", o.Device)
	}
	return nil
}

// usageMeter samples Usage for the processes and device in Observe.
type usageMeter struct {
	pids     []int
	carriers []int
	device   string // path of the device's counters; "" if it is not watched
}

func newUsageMeter(o Observe) *usageMeter {
	return &usageMeter{pids: o.PIDs, carriers: o.Carriers, device: machine.DiskPath(o.Device)}
}

// read takes a sample. It returns nil if /proc is unavailable, as on systems other than Linux.
func (m *usageMeter) read() *Usage {
	u := &Usage{At: time.Now()}
	var err error
	if u.MachineBusy, u.MachineTotal, err = machine.CPUTime(); err != nil {
		return nil
	}
	var own syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &own) == nil {
		u.OwnCPU = time.Duration(own.Utime.Nano() + own.Stime.Nano())
	}
	if len(m.pids) > 0 {
		u.ServerCPU, u.ServerPIDs = serverCPU(m.pids)
	}
	if len(m.carriers) > 0 {
		u.CarrierCPU, _ = serverCPU(m.carriers)
	}
	if m.device != "" {
		u.DeviceBytes, u.DeviceFlushes, err = machine.DiskCounters(m.device)
		u.HasDevice = err == nil
	}
	return u
}

// serverCPU returns the CPU time of the given processes, and how many of them could be read. It
// includes descendants, because servers such as PostgreSQL fork. Children that have exited also
// count, because their parent inherits their CPU time.
func serverCPU(pids []int) (cpu time.Duration, count int) {
	all, children := machine.Processes(), map[int][]int{}
	for pid, p := range all {
		children[p.Parent] = append(children[p.Parent], pid)
	}
	counted := map[int]bool{} // a process may be listed twice, or together with its parent
	for _, pid := range pids {
		if _, ok := all[pid]; ok {
			count++
		}
		for family := []int{pid}; len(family) > 0; {
			if p := all[family[0]]; !counted[family[0]] {
				cpu += p.CPU + p.ReapedCPU
			}
			counted[family[0]] = true
			family = append(family[1:], children[family[0]]...)
		}
	}
	return cpu, count
}

// usageSpan holds the Usage at the start and end of the measurement.
type usageSpan struct {
	begun           bool
	first, last     *Usage // nil if unavailable
	firstGC, lastGC time.Duration
}

func (s *usageSpan) begin(m *usageMeter) {
	s.begun = true
	s.first = m.read()
	s.firstGC = gcPauseTotal()
}

func (s *usageSpan) end(m *usageMeter) {
	if s.begun {
		s.last = m.read()
		s.lastGC = gcPauseTotal()
	}
}

func (s *usageSpan) gcPause() time.Duration { return max(0, s.lastGC-s.firstGC) }

func (s *usageSpan) ownCPU() time.Duration {
	if s.first == nil || s.last == nil {
		return 0
	}
	return s.last.OwnCPU - s.first.OwnCPU
}

// resources returns nil if a sample is missing. It leaves out the servers' CPU time if one of them
// has ended, and the figures per operation if there was no operation.
func (s *usageSpan) resources(ops int64) *Resources {
	if s.first == nil || s.last == nil {
		return nil
	}
	a, b := s.first, s.last
	perOp := func(x float64) float64 {
		if ops == 0 {
			return 0
		}
		return x / float64(ops)
	}
	server, own := max(0, b.ServerCPU-a.ServerCPU), b.OwnCPU-a.OwnCPU
	r := &Resources{ServerPIDsAtEnd: b.ServerPIDs, ServerPIDsWereAlike: a.ServerPIDs == b.ServerPIDs}
	r.ClientCPUMicrosOp = perOp(own.Seconds() * 1e6)
	if b.ServerPIDs > 0 && r.ServerPIDsWereAlike {
		r.ServerCPUSeconds = server.Seconds()
		r.ServerCPUMicrosOp = perOp(server.Seconds() * 1e6)
	}
	if a.HasDevice && b.HasDevice {
		r.DeviceBytes = b.DeviceBytes - a.DeviceBytes
		r.DeviceBytesPerOp = perOp(float64(r.DeviceBytes))
		r.DeviceFlushesPerOp = perOp(float64(b.DeviceFlushes - a.DeviceFlushes))
	}
	if whole := b.MachineTotal - a.MachineTotal; whole > 0 {
		busy, carriers := b.MachineBusy-a.MachineBusy, b.CarrierCPU-a.CarrierCPU
		r.MachineBusyPercent = 100 * float64(busy) / float64(whole)
		r.OthersPercent = max(0, 100*float64(busy-server-own-carriers)/float64(whole))
	}
	return r
}

// gcPauseTotal estimates this process's total garbage collection pause time from the bucket
// midpoints of the runtime's histogram.
func gcPauseTotal() time.Duration {
	s := []metrics.Sample{{Name: "/sched/pauses/total/gc:seconds"}}
	metrics.Read(s)
	if s[0].Value.Kind() != metrics.KindFloat64Histogram {
		return 0
	}
	h := s[0].Value.Float64Histogram()
	sum := 0.0
	for i, n := range h.Counts {
		low, high := h.Buckets[i], h.Buckets[i+1]
		if n > 0 && low >= 0 && high < 1e6 {
			sum += float64(n) * (low + high) / 2
		}
	}
	return time.Duration(sum * float64(time.Second))
}
