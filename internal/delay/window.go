// Package delay summarizes recently observed delays, so that timeouts can adapt to them. It reads
// no clock and takes no lock, so that both real and simulated nodes can use it, each passing in its
// own time.
package delay

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// WindowSeconds is the number of seconds for which a Window remembers a delay.
const WindowSeconds = 60

// Window keeps the longest delay of each recent second. The zero value is empty.
type Window struct {
	longest [WindowSeconds]time.Duration // ring buffer, indexed by second
	newest  int64                        // the second of the last Add
}

// second converts an instant to a count of seconds. It adds a large offset, so that the result is a
// valid ring buffer index even for a negative instant.
func second(now kv.Instant) int64 { return int64(now)/int64(time.Second) + 1<<40 }

// Add records a delay that ended now.
func (w *Window) Add(now kv.Instant, d time.Duration) {
	at := max(second(now), w.newest)
	// The slots of the seconds since the last Add still hold delays from an earlier minute.
	for s := max(w.newest+1, at-WindowSeconds+1); s <= at; s++ {
		w.longest[s%WindowSeconds] = 0
	}
	w.newest = at
	w.longest[at%WindowSeconds] = max(w.longest[at%WindowSeconds], d)
}

// Longest returns the nth largest of the per-second maximum delays over the given number of
// seconds, including the current one. An n above 1 therefore ignores isolated spikes.
func (w *Window) Longest(now kv.Instant, seconds, n int) time.Duration {
	var buf [WindowSeconds]time.Duration
	seen := buf[:0]
	// The loop ends at the last Add, because the slots of later seconds have not been cleared yet.
	for s := max(second(now)-int64(seconds), w.newest-WindowSeconds) + 1; s <= w.newest; s++ {
		seen = append(seen, w.longest[s%WindowSeconds])
	}
	if len(seen) < n {
		return 0
	}
	slices.Sort(seen)
	return seen[len(seen)-n]
}
