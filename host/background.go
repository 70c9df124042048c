package host

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/pace"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// background throttles the engine's flushes and compactions.
type background struct {
	now         func() kv.Instant
	flushes     restStats
	compactions restStats
}

// restStats holds the throttling state that is shared by all engine flushes, or by all compactions.
type restStats struct {
	share atomic.Uint64 // float64 bits of the latest CPU share; the next file starts with it
	total atomic.Int64  // total time paused, as a time.Duration
}

func newBackground(now func() kv.Instant) *background {
	b := &background{now: now}
	for _, r := range []*restStats{&b.flushes, &b.compactions} {
		r.share.Store(math.Float64bits(1))
	}
	return b
}

// pace returns the function that throttles the work on one file. It implements mvcc.Options.Pace.
func (b *background) pace(w mvcc.Background) func() {
	r := &b.compactions
	if w.Flush {
		r = &b.flushes
	}
	p := pace.New(b.now, pace.Sleeper(w.Ended))
	p.Least, p.Share = w.Share, math.Float64frombits(r.share.Load())
	p.Begin(b.now())
	return func() {
		slept := p.Slept
		p.Pause()
		r.share.Store(math.Float64bits(p.Share))
		r.total.Add(int64(p.Slept - slept))
	}
}

// seconds returns the total time for which throttling has paused this kind of background work.
func (r *restStats) seconds() float64 { return time.Duration(r.total.Load()).Seconds() }
