package host

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/delay"
	"github.com/kvd-db/kvd/kv"
)

// Times of the disk (L9).
const (
	syncSlow       = 300 * time.Millisecond // a small write that takes longer is logged as hanging
	probeAfter     = 500 * time.Millisecond // without any sync, one is made to see whether the disk still works
	diskWatchEvery = 50 * time.Millisecond
	fullRetry      = 100 * time.Millisecond
	reserveRetry   = 5 * time.Second
)

// What a write may take longer for its bytes: sixteen times as long as the disk has needed for as many lately.
const (
	paceSlack        = 16
	paceSlackMax     = 16 * time.Second
	paceAfter        = 10 * time.Second // so long after a write of tens of MiB, others may take as long: the engine writes the same again
	paceAfterBytes   = 16 << 20
	paceBytesMin     = 1 << 20 // shorter writes say more of the sync than of the bytes
	bytesPerSecond   = 64 << 20
	bytesPerSecondHi = 256 << 20 // a disk that was fast when nobody else used it may be slow the next time
)

// diskHealth is what is watched. All times are since the disk was started: the wall clock may step.
type diskHealth struct {
	started  time.Time
	writing  atomic.Pointer[writing] // nil: nothing is under way
	lastSync atomic.Int64            // a time.Duration
	full     atomic.Bool             // a write found no space; until the reserve is back
	fullAt   atomic.Int64            // when the last such write was: a time.Duration
	retry    time.Duration           // between attempts to make the reserve anew
	pace     float64                 // bytes a second of the larger writes lately; belongs to the writer
	large    int64                   // bytes of the newest write of tens of MiB; belongs to the writer
	largeAt  time.Duration           // when it was done
	stalled  bool                    // a write hung, and what has queued up meanwhile is written; belongs to the writer
	segment  uint64                  // the newest that the loops know of; belongs to the writer

	mu    sync.Mutex // guards meter
	meter delay.Disk
}

// times returns the figures by which the event loops compare this disk with those of other nodes.
func (h *diskHealth) times() delay.Times {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.meter.Times(kv.Instant(h.now()))
}

// writing is a write under way.
type writing struct {
	since time.Duration
	bytes int64
	slow  time.Duration // one that takes longer hangs
}

func (h *diskHealth) now() time.Duration { return time.Since(h.started) }

// begin notes a write of so many bytes, which is about to begin.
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

// patience is how long a write of so many bytes may take.
func (h *diskHealth) allowedTime(bytes int64) time.Duration {
	if h.pace == 0 {
		h.pace = bytesPerSecond
	}
	return syncSlow + min(paceSlackMax, time.Duration(paceSlack*float64(bytes)/h.pace*float64(time.Second)))
}

// end notes that a write is done; its pace counts if it has gone well. A write that hung says nothing of what others may take, nor do
// the large ones after it, which are large because it hung: the watch would not see the next time.
func (h *diskHealth) end(w *writing, synced bool) (took time.Duration) {
	h.writing.Store(nil)
	now := h.now()
	took = now - w.since
	h.mu.Lock()
	h.meter.End(kv.Instant(now), synced)
	h.mu.Unlock()
	large := w.bytes >= paceAfterBytes
	hung := took > h.allowedTime(w.bytes) // whatever large writes before it have allowed
	h.stalled = hung || h.stalled && large
	if large && !h.stalled {
		h.large, h.largeAt = w.bytes, now
	}
	if !synced {
		return took
	}
	h.lastSync.Store(int64(now))
	if w.bytes >= paceBytesMin && !h.stalled {
		const weight = 0.25 // of the newest
		h.pace += weight * (min(bytesPerSecondHi, float64(w.bytes)/max(took, time.Microsecond).Seconds()) - h.pace)
	}
	return took
}

// hanging is the write under way if it hangs, and for how long it is under way.
func (h *diskHealth) hanging() (w *writing, took time.Duration) {
	if w = h.writing.Load(); w == nil {
		return nil, 0
	}
	if took = h.now() - w.since; took <= w.slow {
		return nil, 0
	}
	return w, took
}

// watch logs writes that hang, and has an idle disk probed so that its figures stay current.
func (d *disk) watch() {
	tick := time.NewTicker(diskWatchEvery)
	defer tick.Stop()
	var hung *writing // nil: none was told of
	asked := d.health.now()
	for {
		select {
		case <-d.end:
			return
		case <-tick.C:
		}
		w, took := d.health.hanging()
		if (w != nil) != (hung != nil) {
			d.logHanging(w, hung, took)
			hung = w
		}
		now := d.health.now()
		if w == nil && now-time.Duration(d.health.lastSync.Load()) > probeAfter && now-asked > probeAfter {
			asked = now
			d.work.put(diskWork{probe: true})
		}
	}
}

// logHanging says that the write w hangs, or else that another one, hung, does no more.
func (d *disk) logHanging(w, hung *writing, took time.Duration) {
	if w != nil {
		d.logger.Warn("the disk", "hangs", true, "for", took.Round(time.Millisecond), "bytes", w.bytes, "allowed", w.slow.Round(time.Millisecond))
	} else {
		took = d.health.now() - hung.since // to within a look or two
		d.logger.Warn("the disk", "hangs", false, "after", took.Round(diskWatchEvery), "bytes", hung.bytes)
	}
}
