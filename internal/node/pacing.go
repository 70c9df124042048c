package node

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	// oracleBatchRate is the number of batches per second at which the oracle of a large cluster
	// aims while it is busy. A batch costs its event loop about 1.2 µs, and all threads of both
	// nodes together about 14 µs.
	oracleBatchRate = 20_000
	// oraclePauseMax limits the latency that pacing adds to a timestamp request.
	oraclePauseMax = 20 * time.Millisecond
	// pacingWindow is the time between adjustments. It exceeds oraclePauseMax, so that each busy
	// loop learns of one adjustment before the next.
	pacingWindow = 25 * time.Millisecond
	// pacingTick is the interval of ticks while a batch waits for the end of a pause. It is the
	// resolution of an idle Go process's timers.
	pacingTick = time.Millisecond
)

// oraclePacer limits the rate of batches that reach the oracle, by asking event loops to pause
// between them (rule B6). Without pauses, a batch rarely holds more than one request until the
// oracle is saturated.
type oraclePacer struct {
	since   kv.Instant // start of the current window
	batches int64      // in the current window
	pause   time.Duration
}

// next counts a batch, and returns the pause to send with its response.
func (p *oraclePacer) next(now kv.Instant) time.Duration {
	if elapsed := time.Duration(now - p.since); elapsed >= pacingWindow {
		// The rate is inversely proportional to the interval between a loop's batches, so scale
		// that interval by the excess. The limit of 2 keeps one burst from causing a long pause.
		const unpaced = 500 * time.Microsecond // assumed interval without a pause
		allowed := int64(elapsed / (time.Second / oracleBatchRate))
		interval := (p.pause + unpaced) * time.Duration(min(p.batches, 2*allowed)) / time.Duration(allowed)
		*p = oraclePacer{since: now, pause: min(max(interval-unpaced, 0), oraclePauseMax)}
	}
	p.batches++
	return p.pause
}
