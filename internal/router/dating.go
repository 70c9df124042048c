package router

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

const (
	// redateEvery is how often a client with stale reads obtains a timestamp of known age. It keeps the
	// allowance for clock drift at about 100 ms.
	redateEvery = 10 * time.Second
	// redateIdle is the time without such an attempt after which a read may wait for the next one. A
	// client that keeps reading while it is cut off thus never waits.
	redateIdle = time.Minute
)

// dating holds what the router knows about the age of its timestamps. It is guarded by Router.mu.
type dating struct {
	routing.Dating
	inFlight chan struct{} // closed when the attempt in flight ends; nil if there is none
	tried    time.Time     // when the last request for such a timestamp, or for the map, ended
}

var monotonicOrigin = time.Now()

func momentOf(t time.Time) routing.Moment {
	return routing.Moment{Monotonic: kv.Instant(t.Sub(monotonicOrigin)), WallMillis: t.UnixMilli()}
}

// TimestampFunc obtains a new timestamp from the oracle.
type TimestampFunc func(context.Context) (kv.Timestamp, *kv.Error)

// PresentFor estimates cluster time for a read that may be stale by d (rule T13). If the estimate rests
// on an old timestamp, it obtains another in the background, from draw or with the map of the keyspace.
// It waits for that only if the estimate is too vague for d.
func (r *Router) PresentFor(ctx context.Context, d time.Duration, keyspace string, draw TimestampFunc) routing.Present {
	r.mu.Lock()
	p := r.dated()
	idle := time.Since(r.dating.tried)
	if (!p.Dated || p.Age > redateEvery) && idle > redateEvery && r.dating.inFlight == nil && !r.closed {
		r.dating.inFlight = make(chan struct{})
		r.running.Go(func() { r.redate(keyspace, draw) })
	}
	done := r.dating.inFlight
	r.mu.Unlock()
	if vague := !p.Dated || p.Drift() > d/10; !vague || done == nil || idle < redateIdle {
		return p
	}
	remaining := kv.RequestTimeoutDefault
	if end, ok := ctx.Deadline(); ok {
		remaining = time.Until(end)
	}
	ctx, cancel := context.WithTimeout(ctx, remaining/2) // the read needs time too
	defer cancel()
	select {
	case <-done:
	case <-ctx.Done():
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.dated()
}

// FreshPresent is like PresentFor, but always obtains a new timestamp.
func (r *Router) FreshPresent(ctx context.Context, draw TimestampFunc) (routing.Present, *kv.Error) {
	asked := time.Now()
	t, err := draw(ctx)
	if err != nil {
		return routing.Present{}, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.noteDrawn(kv.Drawn{Timestamp: t}, asked)
	return r.dated(), nil
}

// redate obtains a timestamp of known age. If the oracle is out of reach, a node reports the age of its
// last timestamp with the map. If that fails too, the previous timestamp stays in use.
func (r *Router) redate(keyspace string, draw TimestampFunc) {
	ctx, cancel := context.WithTimeout(r.stop, refreshTryMax+2*r.Distance())
	defer cancel()
	if _, err := r.FreshPresent(ctx, draw); err != nil {
		f, _ := r.refresher.start(refreshKey{keyspace: keyspace, precaution: true})
		<-f.done
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	close(r.dating.inFlight)
	r.dating.inFlight = nil
	r.dating.tried = time.Now()
}

// noteDrawn records the response to a request that was sent at asked. r.mu must be held.
func (r *Router) noteDrawn(x kv.Drawn, asked time.Time) {
	r.note(x.Timestamp)
	r.dating.tried = time.Now()
	r.dating.Learn(x, momentOf(asked), momentOf(time.Now()))
}

// allowOracleWait lets the next stale read wait for the oracle, if the estimate is too vague for
// it. A map that was requested from the nearest node does not show that the oracle is out of reach.
func (r *Router) allowOracleWait() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.dating.tried = time.Time{}
}

// dated returns the current estimate. r.mu must be held.
func (r *Router) dated() routing.Present {
	observed := r.observed()
	now := time.Now()
	return r.dating.Present(momentOf(now), observed, now.Sub(r.observedAt))
}
