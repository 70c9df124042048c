package host

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/delay"
	"github.com/kvd-db/kvd/internal/logging"
	"github.com/kvd-db/kvd/internal/resource/cadence"
	"github.com/kvd-db/kvd/kv"
)

// Thresholds and intervals for detecting a stalled or full disk, whose node must transfer its
// leaderships (L9).
const (
	syncSlow       = 300 * time.Millisecond // a small write that takes longer is logged as stalled
	probeAfter     = 500 * time.Millisecond // time without a sync after which the disk is probed
	diskWatchEvery = 50 * time.Millisecond
	diskWatchIdle  = 250 * time.Millisecond // below syncSlow, so a write is seen before it is stalled
	fullRetry      = 100 * time.Millisecond
	reserveRetry   = 5 * time.Second
)

// A large write gets extra time before it counts as stalled: paceSlack times as long as its size
// takes at the disk's recent throughput, up to paceSlackMax.
const (
	paceSlack    = 16
	paceSlackMax = 16 * time.Second
	// For paceAfter after a write of at least paceAfterBytes, other writes get as much time as that
	// write before they count as stalled, because the engine then writes the same data again.
	paceAfter        = 10 * time.Second
	paceAfterBytes   = 16 << 20
	paceBytesMin     = 1 << 20 // smaller writes measure sync latency, not throughput
	bytesPerSecond   = 64 << 20
	bytesPerSecondHi = 256 << 20 // cap on the estimate: a fast disk may be slower under load
)

// diskHealth tracks the latency and state of the log's disk. All times are relative to started,
// because the wall clock may jump.
type diskHealth struct {
	started  time.Time
	writing  atomic.Pointer[writing] // write in progress, or nil
	lastSync atomic.Int64            // time of the last successful sync, as a time.Duration
	full     atomic.Bool             // set when the disk fills up, until the reserve file is recreated
	fullAt   atomic.Int64            // when a write last found the disk full, as a time.Duration
	retry    time.Duration           // interval between attempts to recreate the reserve file
	pace     float64                 // recent throughput in bytes per second; writer only
	syncTime time.Duration           // moving average of small synced writes; owned by the writer
	large    int64                   // size of the latest large write; writer only
	largeAt  time.Duration           // when the latest large write completed
	stalled  bool                    // still writing the backlog of a stall; writer only
	segment  uint64                  // newest segment reported to the loops; writer only

	mu    sync.Mutex // guards meter
	meter delay.Disk
}

// times returns the figures by which the event loops compare this disk with those of other nodes.
func (h *diskHealth) times() delay.Times {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.meter.Times(kv.Instant(h.now()))
}

// writing describes a write in progress.
type writing struct {
	since time.Duration
	bytes int64
	slow  time.Duration // duration after which the write counts as stalled
}

func (h *diskHealth) now() time.Duration { return time.Since(h.started) }

// begin records the start of a write of the given size.
func (h *diskHealth) begin(bytes int64) *writing {
	w := &writing{since: h.now(), bytes: bytes}
	if h.large > 0 && w.since-h.largeAt < paceAfter {
		w.slow = h.allowedTime(max(bytes, h.large))
	} else {
		w.slow = h.allowedTime(bytes)
	}
	h.writing.Store(w)
	h.mu.Lock()
	h.meter.Begin(kv.Instant(w.since), w.slow-syncSlow)
	h.mu.Unlock()
	return w
}

// allowedTime returns how long a write of the given size may take before it counts as stalled.
func (h *diskHealth) allowedTime(bytes int64) time.Duration {
	if h.pace == 0 {
		h.pace = bytesPerSecond
	}
	return syncSlow + min(paceSlackMax, time.Duration(paceSlack*float64(bytes)/h.pace*float64(time.Second)))
}

// end records the completion of a write and returns its duration. Only a successful sync updates
// the throughput estimate. A stalled write, and the large writes that drain its backlog, do not
// extend the time allowed for later writes; otherwise the next stall would go unnoticed.
func (h *diskHealth) end(w *writing, synced bool) (took time.Duration) {
	h.writing.Store(nil)
	now := h.now()
	took = now - w.since
	h.mu.Lock()
	h.meter.End(kv.Instant(now), synced)
	h.mu.Unlock()
	large := w.bytes >= paceAfterBytes
	hung := took > h.allowedTime(w.bytes) // without the extra time granted after a large write
	h.stalled = hung || h.stalled && large
	if large && !h.stalled {
		h.large = w.bytes
		h.largeAt = now
	}
	if !synced {
		return took
	}
	h.lastSync.Store(int64(now))
	if w.bytes < paceBytesMin {
		h.syncTime += (took - h.syncTime) / 4
	}
	if w.bytes >= paceBytesMin && !h.stalled {
		const weight = 0.25 // weight of the newest sample
		h.pace += weight * (min(bytesPerSecondHi, float64(w.bytes)/max(took, time.Microsecond).Seconds()) - h.pace)
	}
	return took
}

// hanging returns the write in progress and its duration so far if it is stalled, and nil
// otherwise.
func (h *diskHealth) hanging() (w *writing, took time.Duration) {
	w = h.writing.Load()
	if w == nil {
		return nil, 0
	}
	took = h.now() - w.since
	if took <= w.slow {
		return nil, 0
	}
	return w, took
}

// watchPause returns the time until the disk must be checked again.
func (h *diskHealth) watchPause(now time.Duration) time.Duration {
	untilProbe := time.Duration(h.lastSync.Load()) + probeAfter - now
	if h.writing.Load() != nil || untilProbe < 0 {
		return diskWatchEvery
	}
	// The core writes about once per probeAfter. The extra time lets that write replace the probe.
	return min(cadence.Until(diskWatchIdle), untilProbe+diskWatchEvery)
}

// watch logs stalled writes, and probes an idle disk so that its latency figures stay current.
func (d *disk) watch() {
	var hung *writing             // stalled write that was logged, or nil
	log := logging.Rare(d.logger) // a disk that stays slow stalls again and again
	asked := d.health.now()
	for {
		if d.lull.portless {
			d.lull.wait(d.end, diskWatchEvery)
		}
		select {
		case <-d.end:
			return
		case <-time.After(d.health.watchPause(d.health.now())):
		}
		w, took := d.health.hanging()
		if (w != nil) != (hung != nil) {
			d.logHanging(log, w, hung, took)
			hung = w
		}
		now := d.health.now()
		if w == nil && now-time.Duration(d.health.lastSync.Load()) > probeAfter && now-asked > probeAfter {
			asked = now
			d.work.put(diskWork{probe: true})
		}
	}
}

// logHanging logs that w is stalled or, if w is nil, that the stall of hung has ended.
func (d *disk) logHanging(log hclog.Logger, w, hung *writing, took time.Duration) {
	if w != nil {
		log.Warn("disk write stalled", "hangs", true, "for", took.Round(time.Millisecond), "bytes", w.bytes, "allowed",
			w.slow.Round(time.Millisecond))
	} else {
		took = d.health.now() - hung.since // accurate to one or two watch intervals
		log.Warn("disk write no longer stalled",
			"hangs", false, "after", took.Round(diskWatchEvery), "bytes", hung.bytes)
	}
}
