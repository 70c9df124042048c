package replication

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// TestFlappingPeerMovesNoLeader shows L122. After the first outages, the leader regains the peer
// later than the other voters do, or misses its return altogether.
func TestFlappingPeerMovesNoLeader(t *testing.T) { flappingPeerMovesNoLeader(t) }

func flappingPeerMovesNoLeader(t testing.TB) {
	const flapping = 4
	for _, up := range []time.Duration{3 * time.Second, 7 * time.Second, 20 * time.Second} {
		w := newWorld(t, 4)
		w.open(1, 3)
		w.run(5 * time.Second)
		old := w.leader(1)
		for round := range 8 {
			w.isolate(flapping, true)
			w.run(3 * time.Second)
			w.isolate(flapping, false)
			w.cut[[2]kv.NodeID{flapping, old.id}] = round >= 5
			w.run(up)
			if w.leader(1) != old || old.set.Health().Resting {
				t.Fatalf("the leader has yielded after outage %d of a peer that works for %v at a time", round+1, up)
			}
		}
	}
}

// TestFlappingPeerHidesNoLostPeer shows that L118 still applies while another peer flaps (L122).
func TestFlappingPeerHidesNoLostPeer(t *testing.T) { flappingPeerHidesNoLostPeer(t) }

func flappingPeerHidesNoLostPeer(t testing.TB) {
	const flapping, lost = 4, 5
	for _, up := range []time.Duration{time.Second, 3 * time.Second} {
		w := newWorld(t, 5)
		w.open(1, 3)
		w.run(5 * time.Second)
		old := w.leader(1)
		for round := range 6 {
			w.cut[[2]kv.NodeID{lost, old.id}] = round >= 4
			w.isolate(flapping, true)
			w.run(time.Second)
			w.isolate(flapping, false)
			w.run(up)
		}
		if w.leader(1) == old {
			t.Errorf("the leader stays without node %d while a peer works for %v at a time", lost, up)
		}
	}
}

// TestProbationOfAPeer follows one contact through a series of failures (L122).
func TestProbationOfAPeer(t *testing.T) {
	const period, second = 2 * time.Second, time.Second
	var c contact
	var now kv.Instant
	pass := func(d time.Duration, up bool) {
		for end := now.Add(d); now < end; {
			now += 100 * ms
			c.notePeer(now, up, period)
		}
	}
	pass(second, false) // a peer that has yet to come up has not failed
	for i, step := range []struct{ worked, probation time.Duration }{
		{time.Minute, 2 * second},
		{second, 4 * second},
		{3 * second, 4 * second},
		{5 * second, 8 * second},
		{time.Minute, 16 * second},
		{time.Minute, 32 * second},
		{time.Minute, 32 * second},
		{failuresForgottenAfter + second, 2 * second},
	} {
		pass(step.worked, true)
		pass(second, false)
		if end := now.Add(step.probation); c.steady(end, period) || !c.steady(end+ms, period) {
			t.Errorf("after failure %d, the probation is %v, want %v", i+1, period<<c.doublings, step.probation)
		}
	}
}
