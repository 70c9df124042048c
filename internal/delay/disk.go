package delay

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Times describes how long a disk has lately needed for its writes.
type Times struct {
	// Median is the median of the last few syncs.
	Median time.Duration
	// Pending is the age of the write in flight, or 0.
	Pending time.Duration
	// Recent is the longest write of the last two or three seconds, including the one in flight. It
	// predicts how long a vote or a commit has to wait right now.
	Recent time.Duration
	// Worst is the longest write that this disk must be expected to repeat. An isolated stall counts
	// for ten seconds, and one that has recurred counts for a minute.
	Worst time.Duration
}

const (
	medianOf        = 9
	recentSeconds   = 3
	isolatedSeconds = 10
	// stallMin keeps ordinary writes out of the window, which then costs nothing on a fast disk.
	stallMin = 20 * time.Millisecond
)

// Disk measures the writes of one log, of which one is in flight at a time. The zero value is ready
// for use.
type Disk struct {
	syncs   [medianOf]time.Duration // ring
	next    int                     // index in syncs
	stalls  Window
	writing bool
	from    kv.Instant // when the allowance of the write in flight ends
}

// Begin records the start of a write. The allowance is the time that the write may take for its
// size alone; it does not count as delay.
func (d *Disk) Begin(now kv.Instant, allowance time.Duration) {
	d.writing, d.from = true, now.Add(allowance)
}

// End records the end of the write in flight.
func (d *Disk) End(now kv.Instant, synced bool) {
	took := d.pending(now)
	d.writing = false
	if took >= stallMin {
		d.stalls.Add(now, took)
	}
	if synced {
		d.syncs[d.next], d.next = took, (d.next+1)%medianOf
	}
}

func (d *Disk) pending(now kv.Instant) time.Duration {
	if !d.writing {
		return 0
	}
	return time.Duration(max(now-d.from, 0))
}

// Times returns the current figures.
func (d *Disk) Times(now kv.Instant) Times {
	syncs := d.syncs
	slices.Sort(syncs[:])
	t := Times{Median: syncs[medianOf/2], Pending: d.pending(now)}
	t.Recent = max(t.Median, t.Pending, d.stalls.Longest(now, recentSeconds, 1))
	t.Worst = max(t.Recent, d.stalls.Longest(now, isolatedSeconds, 1), d.stalls.Longest(now, WindowSeconds, 2))
	return t
}
