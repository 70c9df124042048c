package router

import (
	"context"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// These constants control when and how often open read timestamps are reported to the cluster as GC
// holds (docs/adr/0015). Most timestamps are released earlier and cost only a table entry.
const (
	// A timestamp is reported once it has been open for HoldAfter, or is HoldAge old in cluster
	// time, which may run faster than this process's clock.
	HoldAfter      = 10 * time.Second
	HoldAge        = time.Minute
	HoldEvery      = 5 * time.Second
	holdCheckEvery = time.Second
	// holdRenewTimeout limits one renewal. After a timeout, the renewal is retried at another node.
	holdRenewTimeout = 5 * time.Second
)

// Hold protects a timestamp that is read repeatedly from garbage collection, until Release is
// called.
type Hold struct {
	router *Router
	at     kv.Timestamp
	since  time.Time
	lost   bool // the cluster can no longer hold this timestamp
}

// openHolds is the set of unreleased holds. It reports the oldest one to the core.
type openHolds struct {
	router *Router

	mu    sync.Mutex
	open  map[*Hold]struct{}
	timer *time.Timer
	armed bool
	asked renewal
}

// renewal describes the most recent hold request to the core.
type renewal struct {
	inFlight bool
	at       kv.Timestamp
	when     time.Time
	observed kv.Timestamp // the router's newest known timestamp when the request was sent
}

// Hold protects the versions needed to read at a timestamp from garbage collection, up to the
// cluster's maximum hold duration. The cluster is notified only if the hold stays open for long.
// Hold does not block.
func (r *Router) Hold(at kv.Timestamp) *Hold {
	h := &Hold{router: r, at: at, since: time.Now()}
	x := &r.holds
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.open == nil {
		x.open = map[*Hold]struct{}{}
	}
	x.open[h] = struct{}{}
	x.arm()
	return h
}

// Release ends the hold. It is a no-op on a nil or already released hold.
func (h *Hold) Release() {
	if h == nil {
		return
	}
	x := &h.router.holds
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.open, h)
}

// Holds returns the number of open holds.
func (r *Router) Holds() int {
	r.holds.mu.Lock()
	defer r.holds.mu.Unlock()
	return len(r.holds.open)
}

// arm schedules the next check. x.mu must be held.
func (x *openHolds) arm() {
	switch {
	case x.armed || len(x.open) == 0 || x.router.stop.Err() != nil:
		return
	case x.timer == nil:
		x.timer = time.AfterFunc(holdCheckEvery, x.check)
	default:
		x.timer.Reset(holdCheckEvery)
	}
	x.armed = true
}

// check renews the hold on the oldest timestamp if a renewal is due.
func (x *openHolds) check() {
	r := x.router
	observed, _ := r.Observed()
	now := time.Now()
	x.mu.Lock()
	x.armed = false
	at := x.lowest(now, observed)
	due := at != 0 && x.due(at, now, observed)
	if due {
		x.asked = renewal{inFlight: true, at: at, when: now, observed: observed}
	}
	x.arm()
	x.mu.Unlock()
	if !due {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.closed {
		r.running.Go(func() { x.renew(at) })
	}
}

// lowest returns the oldest timestamp that must be reported, or 0 if there is none. x.mu must be
// held.
func (x *openHolds) lowest(now time.Time, observed kv.Timestamp) (at kv.Timestamp) {
	for h := range x.open {
		old := now.Sub(h.since) >= HoldAfter || observed.UnixMillis()-h.at.UnixMillis() >= HoldAge.Milliseconds()
		if old && !h.lost && (at == 0 || h.at < at) {
			at = h.at
		}
	}
	return at
}

// due reports whether a renewal should be sent now. x.mu must be held.
func (x *openHolds) due(at kv.Timestamp, now time.Time, observed kv.Timestamp) bool {
	a := &x.asked
	return !a.inFlight &&
		(at < a.at || now.Sub(a.when) >= HoldEvery || observed.UnixMillis()-a.observed.UnixMillis() >= HoldAge.Milliseconds())
}

// renew sends the hold to the core. A failed renewal is retried by the next check.
func (x *openHolds) renew(at kv.Timestamp) {
	r := x.router
	ctx, cancel := context.WithTimeout(r.stop, holdRenewTimeout)
	defer cancel()
	a, err := r.Admin(ctx, "", &kv.AdminRequest{Hold: &kv.Hold{Timestamp: at}})
	r.ReportRetry("protecting open snapshots from garbage collection", err)
	x.mu.Lock()
	defer x.mu.Unlock()
	x.asked.inFlight = false
	switch {
	case err != nil && err.Kind == kv.Future: // a future timestamp cannot be read
		for h := range x.open {
			h.lost = h.lost || h.at == at
		}
	case err != nil || a.Hold == nil:
		x.asked.when = time.Time{}
	default:
		for h := range x.open {
			h.lost = h.lost || h.at < a.Hold.Oldest
		}
	}
}

// close stops the periodic check.
func (x *openHolds) close() {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.timer != nil {
		x.timer.Stop()
	}
}
