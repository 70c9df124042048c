package core

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

func TestMajorityTime(t *testing.T) {
	for _, c := range []struct {
		walls  []int64
		voters int
		want   int64 // 0: no majority
	}{
		{[]int64{1000}, 1, 1000},
		{[]int64{1000}, 3, 0},
		{[]int64{1000, 1100, 1400}, 3, 1100},
		{[]int64{1000, 1100, 90_000}, 3, 1050},
		{[]int64{1, 1000, 1100}, 3, 1050},
		{[]int64{1000, 1400, 1600}, 3, 1500},
		{[]int64{1000, 1600, 2200}, 3, 0},
		{[]int64{1000, 1000, 5000, 5000}, 5, 0},
		{[]int64{1000, 1000, 5000, 5010, 5020}, 5, 5010},
	} {
		if got, ok := majorityTime(c.walls, c.voters); got != c.want || ok != (c.want != 0) {
			t.Errorf("majorityTime for %+v returned %d, %v", c, got, ok)
		}
	}
}

const clockEpoch = 1_700_000_000_000

// clockWorld is the leader of a core of three voters, and the wall clocks of all three.
type clockWorld struct {
	oracleSink
	t       testing.TB
	m       *Machine
	keys    map[string][]byte
	index   kv.LogIndex
	term    kv.Term
	now     kv.Instant                  // also the true time since clockEpoch
	off     map[kv.NodeID]time.Duration // errors of the wall clocks; a missing node is down
	queries map[kv.NodeID]ClockQuery
	stalled bool // the log commits nothing
}

func (w *clockWorld) QueryClock(to kv.NodeID, q ClockQuery) { w.queries[to] = q }

func newClockWorld(t testing.TB) *clockWorld {
	w := &clockWorld{t: t, keys: map[string][]byte{}, queries: map[kv.NodeID]ClockQuery{}}
	w.setClocks(0, 0, 0)
	w.restart(0)
	if err := w.m.InitCluster(1, founders(3), 3, kv.VersionFloor); err != nil {
		t.Fatal(err)
	}
	w.run(time.Minute)
	return w
}

func (w *clockWorld) setClocks(off ...time.Duration) {
	w.off = map[kv.NodeID]time.Duration{}
	for i, d := range off {
		w.off[kv.NodeID(i+1)] = d
	}
}

// restart simulates an outage, which only the stored keys survive.
func (w *clockWorld) restart(down time.Duration) {
	w.now, w.queue, w.m = w.now.Add(down), nil, New(Options{Self: 1}, w)
	if err := w.m.Load(func(yield func(string, []byte) bool) {
		for k, v := range w.keys {
			yield(k, v)
		}
	}); err != nil {
		w.t.Fatal(err)
	}
	w.term++
	w.m.Lead(w.term)
}

func (w *clockWorld) run(d time.Duration) {
	wall := func(n kv.NodeID) int64 { return clockEpoch + millis(w.now.Add(w.off[n])) }
	for end := w.now.Add(d); w.now < end; {
		w.now = w.now.Add(50 * time.Millisecond)
		w.m.Tick(w.now, wall(1))
		for _, n := range sortedKeys(w.queries) {
			if _, up := w.off[n]; up {
				w.m.ClockReply(w.now, n, ClockReply{Query: w.queries[n], Wall: wall(n)})
			}
		}
		clear(w.queries)
		for len(w.queue) > 0 && !w.stalled {
			w.index++
			writes, err := w.m.Apply(w.index, w.term, PackCommands(w.take()))
			if err != nil {
				w.t.Fatal(err)
			}
			for _, x := range writes {
				w.keys[x.Key] = x.Value
			}
		}
	}
}

// want requests a timestamp, and checks its distance from true time and the cluster's status.
func (w *clockWorld) want(ahead time.Duration, verified bool, report string) kv.Timestamp {
	w.t.Helper()
	w.grants = nil
	w.m.AllocateTimestamps(0, 1, TimestampRequest{Count: 1})
	if len(w.grants) != 1 {
		w.t.Fatalf("%d grants for a draw", len(w.grants))
	}
	var s kv.Status
	w.m.timeStatus(&problemList{status: &s})
	got, said := duration(w.grants[0].First.UnixMillis()-clockEpoch-millis(w.now)), strings.Join(s.Unhealthy, "; ")
	if (got-ahead).Abs() > kv.TimeErrorMax || s.Time.Verified != verified || !strings.Contains(said, report) || report == "" && said != "" {
		w.t.Fatalf("timestamps are %v ahead, want %v; the status has %+v and says %q", got, ahead, s.Time, said)
	}
	return w.grants[0].First
}

func TestStepForward(t *testing.T) {
	const by = 48 * time.Hour // more than HoldMax
	w := newClockWorld(t)
	before := w.want(0, true, "")
	w.setClocks(by, by, 0)
	for range 4 {
		w.m.Admin(RequestID(w.now), &kv.AdminRequest{Hold: &kv.Hold{Timestamp: before}})
		w.run(70 * time.Second)
		w.want(0, false, "cluster time is 48h0m0s behind most wall clocks")
	}
	for range 10 {
		w.run(time.Minute)
		if c := w.m.lead.holds.advanceCeiling(); c > before {
			t.Fatalf("the ceiling %v has passed the hold at %v", c, before)
		}
		w.m.Admin(RequestID(w.now), &kv.AdminRequest{Hold: &kv.Hold{Timestamp: before}})
	}
	w.restart(time.Second)
	w.run(time.Second)
	after, told := w.want(by, true, "node 3 at n3 is 48h0m0s behind"), w.m.clusterTime()
	if told.SteppedSince(before) != by || told.SteppedSince(after) != 0 {
		t.Errorf("the steps are %+v", told.Steps)
	}
	earlier, during := addDuration(before, -time.Second), addDuration(before, time.Minute)
	if !told.Verifies(earlier, earlier) || told.Verifies(during, during) || told.Verifies(earlier, after) || !told.Verifies(after, after) {
		t.Errorf("the unverified periods are %+v", told.Unverified)
	}
}

// TestClocksWrongAtStartup checks that cluster time never goes back, but keeps running and
// eventually matches the wall clocks.
func TestClocksWrongAtStartup(t *testing.T) {
	w := newClockWorld(t)
	w.setClocks(time.Minute, time.Minute, time.Minute)
	w.restart(0)
	w.run(time.Second)
	w.want(time.Minute, true, "")
	w.setClocks(0, 0, 0)
	w.restart(0)
	w.run(jumpWait - time.Second)
	w.want(time.Minute-3*time.Second, false, "ahead of most wall clocks, and will start to follow")
	w.run(5 * time.Minute)
	w.want(27*time.Second, false, "runs a tenth slower")
	w.run(5 * time.Minute)
	w.want(0, true, "")
	if steps := w.m.clusterTime().Steps; len(steps) != 0 {
		t.Errorf("the steps are %+v", steps)
	}
}

func TestBoundOfAnOldStore(t *testing.T) { boundOfAnOldStore(t) }

// boundOfAnOldStore starts on a store without a record of cluster time, whose bound is ahead.
func boundOfAnOldStore(t testing.TB) {
	for lead, step := range map[time.Duration]time.Duration{time.Minute: 57 * time.Second, time.Hour: 0} {
		w := newClockWorld(t)
		before := w.want(0, true, "")
		w.m.proposeBound(addDuration(before, lead))
		w.run(100 * time.Millisecond)
		delete(w.keys, keyTime)
		for range 2 { // the second start must not repeat the step
			w.restart(0)
			w.run(4 * time.Second)
			after, told := w.want(lead-3*time.Second, false, "ahead of most wall clocks"), w.m.clusterTime()
			if (told.SteppedSince(before)-step).Abs() > time.Second || told.SteppedSince(after) != 0 || told.Verifies(before, before) {
				t.Fatalf("with a lead of %v, cluster time is %+v", lead, told)
			}
			lead -= 2 * time.Second // a start resumes up to 3 s below the bound
		}
	}
}

func TestGuess(t *testing.T) {
	for _, wrong := range []time.Duration{-1000 * time.Hour, 1000 * time.Hour} {
		w := newClockWorld(t)
		w.setClocks(wrong, 0)
		w.restart(time.Hour)
		w.run(2 * time.Second)
		w.want(0, false, "no majority of the core's voters agrees")
		w.setClocks(wrong, 0, 0)
		w.run(2 * time.Second)
		w.want(0, true, "node 1 at n1")
	}
}

// TestHoldOver checks that one correct clock still confirms cluster time while the second is wrong
// and the third node is down.
func TestHoldOver(t *testing.T) {
	w := newClockWorld(t)
	w.setClocks(time.Hour, 0)
	w.run(2 * jumpWait)
	w.want(0, true, "node 1 at n1 is 1h0m0s ahead of cluster time")
}

func TestTimeRecordIsBounded(t *testing.T) {
	const n = 3 * timeRecordsMax
	s := newState()
	s.cluster = &clusterRecord{}
	for i := range kv.Timestamp(n) {
		s.bound = 100 * (i + 1)
		(&recordTime{Step: 1000, Unverified: kv.TimeRange{From: s.bound, To: s.bound + 10}}).apply(s)
	}
	loaded := newState()
	if err := loaded.load(keyTime, s.out[len(s.out)-1].Value); err != nil || !reflect.DeepEqual(loaded.time, s.time) {
		t.Fatalf("loaded %+v, %v, want %+v", loaded.time, err, s.time)
	}
	told := kv.ClusterTime{Verified: true, Steps: s.time.steps, Unverified: s.time.unverified}
	for i := range kv.Timestamp(n) {
		if at := 100 * (i + 1); told.SteppedSince(at-1) < time.Duration(n-i)*time.Second || told.Verifies(at, at) {
			t.Fatalf("merging has lost entry %d: %+v", i, told)
		}
	}
}
