package replication

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/delay"
	"github.com/kvd-db/kvd/kv"
)

func (m *machine) SendHealth(to kv.NodeID, h Health) {
	from := m.id
	m.post(to, func(x *machine) { x.set.PeerHealth(from, h) })
}

func stalledFor(d time.Duration) delay.Times { return delay.Times{Pending: d, Recent: d, Worst: d} }
func syncsTake(d time.Duration) delay.Times  { return delay.Times{Median: d, Recent: d, Worst: d} }

// TestYieldsOnlyToHealthierQuorum shows L84.
func TestYieldsOnlyToHealthierQuorum(t *testing.T) {
	const milli = time.Millisecond
	calm, stalls := syncsTake(milli), delay.Times{Median: milli, Worst: 800 * milli}
	for name, c := range map[string]struct {
		leader, first, second delay.Times
		yields                bool
	}{
		"a stall among calm peers":        {stalledFor(310 * milli), calm, calm, true},
		"a short stall":                   {stalledFor(290 * milli), calm, calm, false},
		"a stall that peers have as well": {stalledFor(1500 * milli), stalls, stalls, false},
		"a stall that one peer has":       {stalledFor(1500 * milli), calm, stalls, false},
		"a much longer stall than theirs": {stalledFor(1700 * milli), stalls, stalls, true},
		"a peer is stalled right now":     {stalledFor(time.Minute), calm, stalledFor(150 * milli), false},
		"a slow disk among fast ones":     {syncsTake(100 * milli), calm, calm, true},
		"a slow disk beside a slow one":   {syncsTake(100 * milli), calm, syncsTake(30 * milli), false},
		"slower, but fast enough":         {syncsTake(15 * milli), calm, calm, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 3)
			w.open(1, 3)
			w.run(3 * time.Second)
			old := w.leader(1)
			term := old.set.Group(1).Term()
			w.nodes[old.id%3].set.DiskTimes(c.first)
			w.nodes[(old.id+1)%3].set.DiskTimes(c.second)
			w.run(200 * milli)
			old.set.DiskTimes(c.leader)
			w.run(3 * time.Second)
			now := w.leader(1)
			if changed := now.set.Group(1).Term() != term; changed != c.yields || (now != old) != c.yields {
				t.Errorf("node %d led in term %d, and node %d leads in term %d", old.id, term, now.id, now.set.Group(1).Term())
			}
			if resting := old.set.Health().Resting; resting != c.yields {
				t.Errorf("resting is %v", resting)
			}
			if _, ok := now.set.Group(1).Guard(); !ok {
				t.Error("the leader has no lease")
			}
		})
	}
}

// TestFullDisksKeepTheirLeader shows that a leader stays when no peer has space either (L84).
func TestFullDisksKeepTheirLeader(t *testing.T) {
	w := newWorld(t, 3)
	w.open(1, 3)
	w.run(3 * time.Second)
	old := w.leader(1)
	for _, m := range w.nodes {
		if m != old {
			m.set.DiskSlow(true)
		}
	}
	w.run(200 * time.Millisecond)
	old.set.DiskSlow(true)
	w.run(3 * time.Second)
	if w.leader(1) != old {
		t.Fatal("the leader has changed")
	}
	freed := w.nodes[old.id%3]
	freed.set.DiskSlow(false)
	w.run(time.Second)
	if l := w.leader(1); l != freed {
		t.Errorf("node %d leads, and only node %d has space", l.id, freed.id)
	}
}

// TestRestDoubles shows L85.
func TestRestDoubles(t *testing.T) {
	w := newWorld(t, 3)
	w.open(1, 3)
	w.run(3 * time.Second)
	flaky := w.leader(1)
	for _, rest := range []time.Duration{restMin, 2 * restMin} {
		flaky.set.DiskTimes(stalledFor(time.Second))
		w.run(time.Second)
		flaky.set.DiskTimes(delay.Times{})
		w.run(rest - 2*time.Second)
		if !flaky.set.Health().Resting {
			t.Fatalf("the node rests for less than %v", rest)
		}
		w.run(2 * time.Second)
		if flaky.set.Health().Resting {
			t.Fatalf("the node rests for more than %v", rest)
		}
		if err := w.leader(1).set.Group(1).Transfer(kv.ReplicaID(flaky.id)); err != nil {
			t.Fatal(err)
		}
		w.run(time.Second)
	}
}

// TestGraceDelaysElectionsButNoLease shows L87.
func TestGraceDelaysElectionsButNoLease(t *testing.T) {
	for _, connectionBreaks := range []bool{false, true} {
		w := newWorld(t, 3)
		w.open(1, 3)
		w.run(3 * time.Second)
		for range latenessRepeats { // all heartbeats come late, and none so late that a promise ends
			for _, cut := range []bool{true, false} {
				for _, m := range w.nodes {
					w.isolate(m.id, cut)
				}
				w.run(400 * time.Millisecond)
			}
			w.run(time.Second)
		}
		old := w.leader(1)
		w.isolate(old.id, true)
		for _, m := range w.nodes {
			if connectionBreaks && m != old {
				m.set.PeerLost(old.id)
			}
		}
		w.run(DefaultParams().SupportDuration)
		if _, ok := old.set.Group(1).Guard(); ok {
			t.Error("the lease has outlasted the promises")
		}
		w.run(500 * time.Millisecond)
		if replaced := w.leader(1) != old; replaced != connectionBreaks {
			t.Errorf("the connection broke: %v; the leader was replaced: %v", connectionBreaks, replaced)
		}
		w.run(graceMax)
		if w.leader(1) == old {
			t.Error("the leader was not replaced after the longest grace period")
		}
	}
}

// TestPausedFollowersListenFirst shows the last point of L87: all nodes were paused, and the leader
// resumes last.
func TestPausedFollowersListenFirst(t *testing.T) {
	for _, leaderResumes := range []bool{true, false} {
		w := newWorld(t, 3)
		w.open(1, 3)
		w.run(3 * time.Second)
		old := w.leader(1)
		term := old.set.Group(1).Term()
		for _, m := range w.nodes {
			m.paused = true
		}
		w.run(2 * time.Second)
		for _, m := range w.nodes {
			m.paused = m == old
		}
		w.run(400 * time.Millisecond)
		old.paused = !leaderResumes
		w.run(2 * time.Second)
		follower := w.nodes[int(old.id)%len(w.nodes)]
		if elected := follower.set.Group(1).Term() != term; elected == leaderResumes {
			t.Errorf("the leader resumed: %v; there was an election: %v", leaderResumes, elected)
		}
	}
}
