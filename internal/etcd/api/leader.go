package api

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	// absentAfter is how long the keyspace may be leaderless before reads that do not need a leader
	// fall back to this node's replica. A normal election finishes within this time.
	absentAfter = 500 * time.Millisecond
	// lostAfter is how long the keyspace may be leaderless before calls that require a leader fail.
	// It matches etcd's three election timeouts.
	lostAfter = 3 * time.Second
	// observeEvery is the interval at which the local replica is checked for a leader. A node
	// without a replica sends a request to the leader every probeEvery instead.
	observeEvery = 100 * time.Millisecond
	probeEvery   = 500 * time.Millisecond
)

// roundTrips returns the time to add to a timeout for n round trips to other nodes (rule L120).
func (o *Options) roundTrips(n time.Duration) time.Duration {
	if o.Farthest == nil {
		return 0
	}
	return n * o.Farthest()
}

// leaderMonitor tracks whether the keyspace has a leader. That is the case if this node's replica
// knows of a leader, or if a leader responds to a probe. The first criterion is independent of
// latency, so a leader with a slow disk never counts as missing.
type leaderMonitor struct {
	absent, lost alarm
	state        atomic.Pointer[kv.Response] // the latest probe response; nil before the first
}

func newLeaderMonitor(lostAfter time.Duration) *leaderMonitor {
	m := &leaderMonitor{absent: alarm{delay: min(absentAfter, lostAfter)}, lost: alarm{delay: lostAfter}}
	m.absent.renew()
	m.lost.renew()
	return m
}

// run monitors the leader until ctx is done.
func (m *leaderMonitor) run(ctx context.Context, o *Options) {
	defer m.present()
	for {
		leader, hasReplica := o.knownLeader(ctx)
		pause, timeout := probeEvery, kv.RequestTimeoutDefault
		if hasReplica { // poll often: a new leader is known before it serves requests
			pause, timeout = observeEvery, probeEvery+o.roundTrips(2) // the leader also confirms itself
		}
		found := leader != 0
		if !found {
			found = m.probe(ctx, o.Store, timeout)
		}
		if found {
			m.present()
		}
		if !sleep(ctx, pause) {
			return
		}
	}
}

// probe starts the timers that declare the leader absent and lost, sends a request to the leader,
// and reports whether it succeeded.
func (m *leaderMonitor) probe(ctx context.Context, store Store, timeout time.Duration) bool {
	m.absent.arm()
	m.lost.arm()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	a, err := store.Ask(ctx, &kv.RevisionedRequest{State: &kv.StateQuery{}})
	if err == nil {
		m.state.Store(a)
	}
	return err == nil
}

func (m *leaderMonitor) present() {
	m.absent.reset()
	m.lost.reset()
}

// errLeaderless is the cause with which an alarm cancels its context. Its kind, Unavailable, makes
// the store check whether a write in flight was rejected.
var errLeaderless = kv.Errorf(kv.Unavailable, "the keyspace has no leader")

// alarm cancels a context once it has been armed for the duration of delay. Only signal is safe for
// concurrent use.
type alarm struct {
	delay   time.Duration
	current atomic.Pointer[context.Context]
	fire    func()
	timer   *time.Timer // nil unless armed
}

// signal returns a context that is canceled when the alarm fires. It is already canceled if the
// alarm has fired and has not been reset since.
func (a *alarm) signal() context.Context { return *a.current.Load() }

func (a *alarm) arm() {
	if a.timer == nil {
		a.timer = time.AfterFunc(a.delay, a.fire)
	}
}

// reset disarms the alarm. If it has fired, its context stays canceled for the calls that hold it,
// and later calls get a new one.
func (a *alarm) reset() {
	if a.timer != nil {
		stopped := a.timer.Stop()
		if !stopped {
			a.renew()
		}
	}
	a.timer = nil
}

func (a *alarm) renew() {
	ctx, cancel := context.WithCancelCause(context.Background())
	a.fire = func() { cancel(errLeaderless) }
	a.current.Store(&ctx)
}

// until returns a child of ctx that is also canceled, with the same cause, when signal is done. The
// caller must call release.
func until(ctx, signal context.Context) (_ context.Context, release func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	follow := func() { cancel(context.Cause(signal)) }
	if signal.Err() != nil {
		follow()
	}
	stop := context.AfterFunc(signal, follow)
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// sleep waits for d, and returns false if ctx is done first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
