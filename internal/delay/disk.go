package delay

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Times summarizes the recent write latencies of a disk.
type Times struct {
	// Median is the median duration of the last few synced writes.
	Median time.Duration
	// Pending is how long the write in flight has taken beyond the allowance for its size, or 0.
	Pending time.Duration
	// Recent is the longest write latency of the last two or three seconds, including the write in
	// flight. It predicts how long a Raft vote or commit currently waits for the disk.
	Recent time.Duration
	// Worst is the longest write latency that is likely to recur. A single stall is remembered for
	// ten seconds, and a repeated one for a minute.
	Worst time.Duration
}

const (
	medianOf        = 9
	recentSeconds   = 3
	isolatedSeconds = 10
	// stallMin is the shortest write latency that is recorded in Disk.stalls. A fast disk therefore
	// spends no time on updating that window.
	stallMin = 20 * time.Millisecond
)

// Disk measures the write latency of one log, which has at most one write in flight. The zero value
// is ready to use.
type Disk struct {
	syncs   [medianOf]time.Duration // ring buffer of the latest sync latencies
	next    int                     // index in syncs to overwrite next
	stalls  Window
	writing bool
	from    kv.Instant // when the write in flight starts to count as delayed
}

// Begin records the start of a write. allowance is the time that a write of this size is expected
// to take; it is subtracted from the measured latency.
func (d *Disk) Begin(now kv.Instant, allowance time.Duration) {
	d.writing = true
	d.from = now.Add(allowance)
}

// End records the end of the write in flight.
func (d *Disk) End(now kv.Instant, synced bool) {
	took := d.pending(now)
	d.writing = false
	if took >= stallMin {
		d.stalls.Add(now, took)
	}
	if synced {
		d.syncs[d.next] = took
		d.next = (d.next + 1) % medianOf
	}
}

func (d *Disk) pending(now kv.Instant) time.Duration {
	if !d.writing {
		return 0
	}
	return time.Duration(max(now-d.from, 0))
}

// Times returns the disk's latency statistics as of now.
func (d *Disk) Times(now kv.Instant) Times {
	syncs := d.syncs
	slices.Sort(syncs[:])
	t := Times{Median: syncs[medianOf/2], Pending: d.pending(now)}
	t.Recent = max(t.Median, t.Pending, d.stalls.Longest(now, recentSeconds, 1))
	// Over the whole minute, only the second longest stall counts, so one alone is forgotten
	// sooner.
	t.Worst = max(t.Recent, d.stalls.Longest(now, isolatedSeconds, 1), d.stalls.Longest(now, WindowSeconds, 2))
	return t
}
