package overload

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	// lagMax is how long a request may be delayed by long iterations of its event loop. It keeps the
	// loop responsive for heartbeats and other keyspaces, however long the deadlines are.
	lagMax = 400 * time.Millisecond
	// latencyMin keeps a request that is almost out of time from making its lane look congested.
	latencyMin = 50 * time.Millisecond
	// congestionLasts is how long a window counts as congested after a late response.
	congestionLasts = 5 * time.Second
)

// window is the cost that a lane may have in flight (rule M10).
type window struct {
	size           float64
	latency        time.Duration // moving average
	congestedUntil kv.Instant
}

// adapt resizes the window after a request has ended. By Little's law, latency is proportional to the
// work in flight once the node is saturated. Each request thus tells which size would have just met
// its limit, and moves the window toward that size by its share of the work.
func (w *window) adapt(now kv.Instant, t *Ticket, lag time.Duration) {
	latency := time.Duration(now - t.started)
	// A stall says nothing about the next request, so one response can at most double the average.
	w.latency += (min(latency, 9*w.latency+time.Millisecond) - w.latency) / 8
	pressure := max(float64(latency)/float64(t.latencyMax()), float64(lag)/float64(lagMax))
	if t.Failed {
		pressure = 2
	}
	target := float64(t.beside) / min(max(pressure, 0.5), 2)
	if pressure > 1 {
		w.congestedUntil = now.Add(congestionLasts)
	}
	// A light load says nothing about a larger window, and neither does a late request about a smaller.
	if pressure > 1 == (target < w.size) {
		w.size += (target - w.size) * float64(t.cost) / float64(t.beside)
	}
}

// latencyMax returns the latency beyond which a request's response is late.
func (t *Ticket) latencyMax() time.Duration {
	left := time.Duration(t.deadline - t.started)
	limit := left * 2 / 5
	switch {
	case t.key.kind == calls: // each has a goroutine, and must leave room for the wait in its partition's lane
		limit = left / 4
	case t.precedence != kv.Continuing:
	case t.key.kind == scans: // the page needs no other node, and many may share the deadline
		limit = left / 20
	case t.key.kind == writes: // no further step follows
		limit = left * 2 / 3
	}
	return max(limit, latencyMin)
}
