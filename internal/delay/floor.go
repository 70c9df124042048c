package delay

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	// A period of a Floor ends once it has both lasted floorPeriod and seen floorSamples. A stall
	// that releases a burst of late samples therefore does not fill a period.
	floorPeriod  = 5 * time.Second
	floorSamples = 10
	// settledSamples is the number of samples after which one is likely to have met no queue.
	settledSamples = 5
)

// Floor tracks the shortest of the recent delays. Jitter, queues and busy CPUs only add to a round
// trip, so its minimum measures the path. The result falls at once, and rises after one or two
// periods. The zero value is empty.
type Floor struct {
	current, previous time.Duration // minimum of each period
	since             kv.Instant    // start of the current period
	samples           int           // in the current period
	full              bool          // a period has ended
}

// Add records a delay that ended now.
func (f *Floor) Add(now kv.Instant, d time.Duration) {
	if f.samples >= floorSamples && now >= f.since.Add(floorPeriod) {
		*f = Floor{previous: f.current, full: true}
	}
	if f.samples == 0 {
		f.current = d
		f.since = now
	}
	f.current = min(f.current, d)
	f.samples++
}

// Shortest returns the shortest recent delay, or 0 if there was none.
//
// It includes the previous period, because the current one may so far have only samples that met a
// queue.
func (f *Floor) Shortest() time.Duration {
	if f.full {
		return min(f.current, f.previous)
	}
	return f.current
}

// Settled reports whether Shortest rests on enough samples to be shown, or to move a leader.
func (f *Floor) Settled() bool { return f.full || f.samples >= settledSamples }
