package router

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// cutOff is a node that obtained its last timestamp at since. Cluster time is ahead of the client's
// wall clock by skew.
type cutOff struct {
	lone
	since   time.Time
	skew    time.Duration
	undated bool
}

func (n *cutOff) Observed() kv.Timestamp { return kv.MakeTimestamp(n.since.Add(n.skew).UnixMilli(), 0) }

func (n *cutOff) Admin(ctx context.Context, q *kv.AdminRequest) (*kv.AdminResponse, error) {
	a, err := n.lone.Admin(ctx, q)
	if err == nil && !n.undated {
		t := *a.Topology
		t.Drawn = kv.Drawn{Timestamp: n.Observed(), Age: time.Since(n.since)}
		a = &kv.AdminResponse{Topology: &t}
	}
	return a, err
}

func TestBoundsAtANodeThatIsCutOff(t *testing.T) {
	noOracle := func(ctx context.Context) (kv.Timestamp, *kv.Error) {
		<-ctx.Done()
		return 0, kv.Errorf(kv.Timeout, "no oracle")
	}
	for name, n := range map[string]*cutOff{
		"right clocks": {}, "client behind": {skew: time.Hour}, "client ahead": {skew: -time.Hour}, "unknown age": {undated: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n.lone, n.since = lone{topology: whole}, time.Now().Add(-20*time.Second)
				r := New(Config{Local: n, Log: slog.New(slog.DiscardHandler)})
				defer r.Close()
				for _, x := range []struct {
					pause, bound time.Duration
					served       bool
				}{{0, 3 * time.Second, false}, {0, time.Minute, true}, {time.Minute, time.Minute, false}, {0, 10 * time.Minute, true}} {
					time.Sleep(x.pause)
					p := r.PresentFor(t.Context(), x.bound, "", noOracle)
					if _, exact := p.Exactly(x.bound); exact != x.served || (p.NotBefore(x.bound) != 0) != x.served {
						t.Errorf("cut off for %v, bound %v: %+v", time.Since(n.since), x.bound, p)
					}
				}
			})
		})
	}
}

// The nearest node may be cut off and know no age, while the client reaches the oracle.
func TestUndatedLocalMapDoesNotReplaceTheOracle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &cutOff{lone: lone{topology: whole}, since: time.Now().Add(-20 * time.Second), skew: time.Hour, undated: true}
		r := New(Config{Local: n, Log: slog.New(slog.DiscardHandler)})
		defer r.Close()
		if err := r.refreshUntil(PreferLocalMap(t.Context()), "", true); err != nil {
			t.Fatal(err)
		}
		now := kv.MakeTimestamp(time.Now().Add(n.skew).UnixMilli(), 0)
		p := r.PresentFor(t.Context(), 3*time.Second, "", func(context.Context) (kv.Timestamp, *kv.Error) { return now, nil })
		if at := p.NotBefore(3 * time.Second); !p.Dated || at != 0 && at <= n.Observed() {
			t.Errorf("a bound of 3 s admits the state of 20 s ago: %+v", p)
		}
	})
}

// TestAllowanceForDriftStaysSmall reads after a long pause, which must not add to the staleness.
func TestAllowanceForDriftStaysSmall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(Config{Local: &cutOff{since: time.Now()}, Log: slog.New(slog.DiscardHandler)})
		defer r.Close()
		var draws atomic.Int64
		draw := func(context.Context) (kv.Timestamp, *kv.Error) {
			draws.Add(1)
			return timestampAgo(0), nil
		}
		for range 2 {
			for range 50 {
				if p := r.PresentFor(t.Context(), 5*time.Second, "", draw); !p.Dated || p.Drift() > time.Second/2 {
					t.Fatalf("the estimate is %+v", p)
				}
				time.Sleep(100 * time.Millisecond)
			}
			time.Sleep(24 * time.Hour)
		}
		if n := draws.Load(); n != 2 {
			t.Errorf("two bursts of reads have requested %d timestamps", n)
		}
	})
}

// TestHoldsAgeWithoutHeartbeats replaces a hold every few seconds, as a slow feed does. The router makes
// no calls, and its node either advances or reports nothing new.
func TestHoldsAgeWithoutHeartbeats(t *testing.T) {
	for _, silent := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			core, at := &collectingCore{lone: lone{topology: whole}}, timestampAgo(0)
			var local Backend = core
			if silent {
				local = stuckAt{core, at}
			}
			r := New(Config{Local: local, Log: slog.New(slog.DiscardHandler)})
			defer r.Close()
			r.observe(at)
			for range 30 {
				h := r.Hold(at)
				time.Sleep(HoldAfter / 2)
				h.Release()
			}
			if held := kv.Timestamp(core.held.Load()); held != at {
				t.Errorf("silent %v: the core holds %v instead of %v", silent, held, at)
			}
			if observed, _ := r.Observed(); observed != local.Observed() {
				t.Errorf("silent %v: the router has observed %v, and its node %v", silent, observed, local.Observed())
			}
		})
	}
}

type stuckAt struct {
	Backend
	at kv.Timestamp
}

func (n stuckAt) Observed() kv.Timestamp { return n.at }
