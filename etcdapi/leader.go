package etcdapi

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	// absentAfter is how long the keyspace may be without a leader before reads that need none turn
	// to this node's replica. An ordinary election is over by then.
	absentAfter = 500 * time.Millisecond
	// lostAfter is how long it may be without one before calls that require a leader fail. etcd waits
	// as long: three election timeouts.
	lostAfter = 3 * time.Second
	// observeEvery is how often the replica is consulted, and probeEvery how often a node without a
	// replica sends a request to the leader instead.
	observeEvery = 100 * time.Millisecond
	probeEvery   = 500 * time.Millisecond
)

// leaderMonitor tracks whether the keyspace has a leader. It has one if this node's replica knows
// one, or if a leader responds. The first criterion does not depend on any latency, so a leader
// with a slow disk never counts as missing.
type leaderMonitor struct {
	absent, lost alarm
	state        atomic.Pointer[kv.Response] // the newest response to a probe; nil: none yet
}

func newLeaderMonitor(lostAfter time.Duration) *leaderMonitor {
	m := &leaderMonitor{absent: alarm{delay: min(absentAfter, lostAfter)}, lost: alarm{delay: lostAfter}}
	m.absent.renew()
	m.lost.renew()
	return m
}

// run observes until ctx ends.
func (m *leaderMonitor) run(ctx context.Context, o *Options) {
	defer m.present()
	for {
		leader, hasReplica := o.knownLeader(ctx)
		pause, timeout := probeEvery, kv.RequestTimeoutDefault
		if hasReplica { // it may learn of a leader that does not serve yet
			pause, timeout = observeEvery, probeEvery
		}
		if leader != 0 || m.probe(ctx, o.Store, timeout) {
			m.present()
		}
		if !sleep(ctx, pause) {
			return
		}
	}
}

// probe reports whether a leader responds. The alarms run meanwhile.
func (m *leaderMonitor) probe(ctx context.Context, store Store, timeout time.Duration) bool {
	m.absent.arm()
	m.lost.arm()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	a, err := store.Ask(ctx, &kv.Revised{State: &kv.StateQuery{}})
	if err == nil {
		m.state.Store(a)
	}
	return err == nil
}

func (m *leaderMonitor) present() {
	m.absent.reset()
	m.lost.reset()
}

// errLeaderless is the cause with which an alarm cancels. Its kind asks the store to find out whether
// a write in flight was refused.
var errLeaderless = kv.Errorf(kv.Unavailable, "the keyspace has no leader")

// alarm fires once it has been armed for a delay. Only signal may be called from any goroutine.
type alarm struct {
	delay   time.Duration
	current atomic.Pointer[context.Context]
	fire    func()
	timer   *time.Timer // nil: not armed
}

// signal is done if the alarm has fired and was not reset since, or else when it fires next.
func (a *alarm) signal() context.Context { return *a.current.Load() }

func (a *alarm) arm() {
	if a.timer == nil {
		a.timer = time.AfterFunc(a.delay, a.fire)
	}
}

func (a *alarm) reset() {
	if a.timer != nil && !a.timer.Stop() {
		a.renew()
	}
	a.timer = nil
}

func (a *alarm) renew() {
	ctx, cancel := context.WithCancelCause(context.Background())
	a.fire = func() { cancel(errLeaderless) }
	a.current.Store(&ctx)
}

// until derives a context that is also canceled, with the same cause, when signal is done. The caller
// calls release.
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

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
