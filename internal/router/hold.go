package router

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// These constants control when and how often open read timestamps are reported to the cluster as GC
// holds (rule J4). Most timestamps are released earlier and cost only a table entry.
const (
	// A timestamp is reported once it has been open for HoldAfter, or is HoldAge old in cluster
	// time, which may run faster than this process's clock.
	HoldAfter      = 10 * time.Second
	HoldAge        = time.Minute
	HoldEvery      = 5 * time.Second
	holdCheckEvery = time.Second
	// holdRenewTimeout limits one renewal. After a timeout, the renewal is retried at another node.
	holdRenewTimeout = 5 * time.Second
	// holdReleaseTimeout is how long Close waits for a release. Without one, the hold only lasts longer.
	holdReleaseTimeout = 500 * time.Millisecond
)

// Hold protects a timestamp that is read repeatedly from garbage collection, until Release is
// called.
type Hold struct {
	router *Router
	at     kv.Timestamp
	since  time.Time
	lost   bool // the cluster can no longer hold this timestamp
	late   bool // see kv.Hold.Late
}

// openHolds is the set of unreleased holds. It reports the oldest one to the core.
type openHolds struct {
	router *Router

	mu    sync.Mutex
	open  map[*Hold]struct{}
	timer *time.Timer
	armed bool
	asked renewal

	holder, sequence uint64       // see kv.Hold; holder is 0 while the core has no hold to release
	held             kv.Timestamp // as last acknowledged; 0 if none is
	oldest           kv.Timestamp // new holds below this timestamp are not worth a request
}

// renewal describes the most recent hold request to the core.
type renewal struct {
	inFlight bool
	at       kv.Timestamp
	when     time.Time
	observed kv.Timestamp // the router's estimate of the present when the request was sent
}

// Hold protects the versions needed to read at a timestamp from garbage collection, up to the
// cluster's maximum hold duration. The cluster is notified only if the hold stays open for long.
// Hold does not block.
func (r *Router) Hold(at kv.Timestamp) *Hold {
	return r.hold(at, r.Present().UnixMillis()-at.UnixMillis() > kv.RetentionMin.Milliseconds())
}

// ResumeHold is like Hold, for a timestamp that another process may have held until it abandoned it.
func (r *Router) ResumeHold(at kv.Timestamp) *Hold { return r.hold(at, false) }

func (r *Router) hold(at kv.Timestamp, late bool) *Hold {
	h := &Hold{router: r, at: at, since: time.Now(), late: late}
	x := &r.holds
	x.mu.Lock()
	defer x.mu.Unlock()
	h.lost = at < x.oldest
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

// Abandon is like Release, but the cluster keeps the hold for as long as that of a silent client. Another
// process can then resume the work.
func (h *Hold) Abandon() {
	if h == nil {
		return
	}
	x := &h.router.holds
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.open, h)
	x.holder = 0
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
	case x.armed || len(x.open) == 0 && x.holder == 0 || x.router.stop.Err() != nil:
		return
	case x.timer == nil:
		x.timer = time.AfterFunc(holdCheckEvery, x.check)
	default:
		x.timer.Reset(holdCheckEvery)
	}
	x.armed = true
}

// check renews the hold on the oldest timestamp if a renewal is due, or releases it.
func (x *openHolds) check() {
	r := x.router
	observed := r.Present() // holds also age while no timestamps arrive
	now := time.Now()
	x.mu.Lock()
	x.armed = false
	q := x.lowest(now, observed)
	due := (q.Timestamp != 0 || x.holder != 0) && x.due(q.Timestamp, now, observed)
	if due {
		x.asked = renewal{inFlight: true, at: q.Timestamp, when: now, observed: observed}
		x.number(&q)
	}
	x.arm()
	x.mu.Unlock()
	if !due {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.closed {
		r.running.Go(func() { x.send(q, holdRenewTimeout) })
	}
}

// lowest returns the request for the oldest timestamp that must be reported. That is 0 if there is none.
// x.mu must be held.
func (x *openHolds) lowest(now time.Time, observed kv.Timestamp) (q kv.Hold) {
	for h := range x.open {
		old := now.Sub(h.since) >= HoldAfter || observed.UnixMillis()-h.at.UnixMillis() >= HoldAge.Milliseconds()
		if old && !h.lost && (q.Timestamp == 0 || h.at < q.Timestamp) {
			// A feed that is behind replaces its hold as it advances.
			q = kv.Hold{Timestamp: h.at, Late: h.late && (x.held == 0 || h.at < x.held)}
		}
	}
	return q
}

// number gives a request its holder and sequence. A release is sent only once. x.mu must be held.
func (x *openHolds) number(q *kv.Hold) {
	x.sequence++
	if x.holder == 0 {
		x.holder = rand.Uint64()
	}
	q.Holder = x.holder
	q.Sequence = x.sequence
	if q.Timestamp == 0 {
		x.holder = 0
		x.held = 0
	}
}

// due reports whether a renewal should be sent now. x.mu must be held.
//
// A first hold, an older one and a release (at is 0) are sent at once. A hold that has only
// advanced can wait for the next renewal, because the one at the core still covers it. The last
// term brings that renewal forward if cluster time has run ahead of this process's clock.
func (x *openHolds) due(at kv.Timestamp, now time.Time, observed kv.Timestamp) bool {
	a := &x.asked
	return !a.inFlight &&
		(at < a.at || a.at == 0 || now.Sub(a.when) >= HoldEvery ||
			observed.UnixMillis()-a.observed.UnixMillis() >= HoldAge.Milliseconds())
}

// send sends a request to the core. A failed renewal is retried by the next check.
func (x *openHolds) send(q kv.Hold, timeout time.Duration) {
	r, at := x.router, q.Timestamp
	ctx, cancel := context.WithTimeout(r.stop, timeout)
	defer cancel()
	if local := r.config.Local; local != nil {
		q.Owner = fmt.Sprintf("(a call at node %d)", local.Info().ID)
	}
	a, err := r.Admin(ctx, "", &kv.AdminRequest{Hold: &q})
	if at != 0 { // a failed release leaves no snapshot unprotected
		r.ReportRetry("protecting open snapshots from garbage collection", err)
	}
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
		// If the ceiling overtakes one hold after another, give up the next few seconds as well. Otherwise
		// every request could be refused, and the younger holds would never be reported.
		margin := kv.MakeTimestamp(2*HoldEvery.Milliseconds(), 0)
		if x.held == 0 && x.oldest != 0 && at < a.Hold.Oldest && a.Hold.Oldest < at+margin {
			x.oldest = max(x.oldest, a.Hold.Oldest+margin)
		}
		x.oldest = max(x.oldest, a.Hold.Oldest)
		if at >= a.Hold.Oldest {
			x.held = at
		}
		for h := range x.open {
			h.lost = h.lost || h.at < a.Hold.Oldest
		}
	}
}

// release tells the core if all holds have ended since the last check, which a short-lived process does
// not wait for.
func (x *openHolds) release() {
	var q kv.Hold
	x.mu.Lock()
	if x.holder != 0 && len(x.open) == 0 {
		x.number(&q)
	}
	x.mu.Unlock()
	if q.Holder != 0 {
		x.send(q, holdReleaseTimeout)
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
