package core

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	week = 7 * 24 * time.Hour
	year = 365 * 24 * time.Hour
)

// newOutageWorld returns a cluster that doubts long outages, and one of its timestamps.
func newOutageWorld(t *testing.T) (*clockWorld, kv.Timestamp) {
	w := newClockWorld(t)
	w.m.lead.env.propose(&raiseVersion{Version: kv.VersionSafeDefaults})
	w.run(time.Second)
	return w, w.want(0, true, "")
}

// wantDoubt checks that the wall clocks are not followed, and returns a timestamp.
func (w *clockWorld) wantDoubt(ahead time.Duration) kv.Timestamp {
	w.t.Helper()
	w.run(5 * time.Second)
	if !w.m.clusterTime().InDoubt() {
		w.t.Fatalf("the time is not in doubt: %+v", w.m.clusterTime())
	}
	return w.want(ahead, false, "the wall clocks show an outage")
}

// lost is how far cluster time falls behind when it continues from the stored bound.
const lost = (windowUsualMax - windowMin + extendEvery/2) * time.Millisecond

// wantSteps checks that the doubt has ended, and how much the TTL of a version is extended.
func (w *clockWorld) wantSteps(version kv.Timestamp, by time.Duration) {
	w.t.Helper()
	told := w.m.clusterTime()
	if told.InDoubt() || (told.SteppedSince(version)-by).Abs() > 3*lost {
		w.t.Fatalf("a TTL is extended by %v, want %v: %+v", told.SteppedSince(version), by, told)
	}
}

func TestClocksAheadAtStartup(t *testing.T) {
	for _, restart := range []bool{false, true} {
		w, before := newOutageWorld(t)
		w.setClocks(year, year, 0)
		w.restart(time.Second)
		during := w.wantDoubt(-time.Second - lost)
		w.run(jumpWait - time.Minute)
		if w.setClocks(0, 0, 0); restart {
			w.restart(0)
		}
		w.run(3 * time.Second)
		w.want(0, true, "")
		w.wantSteps(before, 0)
		w.wantSteps(during, 0)
	}
}

// A week's outage counts toward the TTLs from before it, and not toward those that start in the doubt.
func TestLongOutage(t *testing.T) {
	for _, restart := range []bool{false, true} {
		w, before := newOutageWorld(t)
		w.restart(week)
		during := w.wantDoubt(-week - lost)
		if restart {
			w.restart(0)
		}
		w.run(jumpWait + 5*time.Second)
		after := w.want(0, true, "")
		w.restart(time.Second)
		w.run(2 * time.Second)
		w.want(0, true, "")
		w.wantSteps(before, 0)
		w.wantSteps(during, week)
		w.wantSteps(after, 0)
	}
}

// With a slow log, the leader records its lag a second time, at a bound that it has extended meanwhile.
func TestDoubtCoversTheFirstTimestamps(t *testing.T) {
	w, before := newOutageWorld(t)
	w.restart(week)
	w.grants = nil
	w.stalled = true
	for range 20 {
		w.run(50 * time.Millisecond)
		w.m.AllocateTimestamps(0, 1, TimestampRequest{Count: 1})
	}
	w.stalled = false
	w.run(200 * time.Millisecond)
	told := w.m.ClusterTime()
	if len(w.grants) == 0 || told == nil {
		t.Fatalf("the grants are %v, and the time is %+v", w.grants, told)
	}
	if first := w.grants[0].First; !told.DoubtedBetween(before, first) || told.DoubtedBetween(before-1, before) {
		t.Errorf("the outage is not between %d and %d: %+v", before, first, told)
	}
}

func TestLongOutageWithoutMajority(t *testing.T) {
	w, before := newOutageWorld(t)
	w.setClocks(year, 0)
	w.restart(week)
	w.run(jumpWait + 10*time.Second)
	w.want(0, false, "no majority of the core's voters agrees")
	if by := w.m.clusterTime().SteppedSince(before); by != 0 {
		t.Errorf("a TTL is extended by %v", by)
	}
}

func TestTimeServiceEndsDoubt(t *testing.T) {
	w, before := newOutageWorld(t)
	w.restart(week)
	during := w.wantDoubt(-week - lost)
	w.m.opts.ClockSynchronized = func() bool { return true }
	w.run(time.Second)
	w.want(0, true, "")
	w.wantSteps(before, 0)
	w.wantSteps(during, week)

	w.setClocks(0, year, year) // the service does not vouch for the clocks of other nodes
	w.restart(0)
	w.m.opts.ClockSynchronized = func() bool { return true }
	w.wantDoubt(-lost)
}

// Cluster time of a program that runs only briefly stays one run behind.
func TestShortRunsMakeProgress(t *testing.T) {
	w, before := newOutageWorld(t)
	w.restart(week)
	first := w.wantDoubt(-week - lost)
	w.restart(time.Hour)
	w.m.opts.NoEarlierClients = true
	w.m.AllocateTimestamps(0, 1, TimestampRequest{Count: 1})
	w.grants = nil
	w.run(time.Second)
	told := w.m.clusterTime()
	if behind := duration(told.Wall().UnixMillis() - w.grants[0].First.UnixMillis()); (behind-time.Hour).Abs() > 10*time.Second ||
		told.SteppedSince(before) != 0 || told.SteppedSince(first) < week {
		t.Errorf("timestamps are %v behind: %+v", behind, told)
	}
}

// A second outage counts toward the TTLs that started in the doubt about the first.
func TestOutageDuringDoubt(t *testing.T) {
	for _, second := range []time.Duration{45 * time.Second, week} {
		w, before := newOutageWorld(t)
		w.restart(week)
		first := w.wantDoubt(-week - lost)
		w.restart(second)
		w.run(time.Second)
		last := w.wantDoubt(-week - second - 2*lost)
		told := w.m.clusterTime()
		for ttl, want := range map[time.Duration]bool{second - 10*time.Second: true, second + time.Minute: false} {
			if due := told.ClaimedEnd(kv.Lifetime{Start: first, TTL: ttl}) <= told.Wall(); due != want {
				t.Errorf("after %v, the wall clocks show a TTL of %v as due: %v", second, ttl, due)
			}
		}
		w.run(jumpWait)
		w.want(0, true, "")
		w.wantSteps(before, 0)
		w.wantSteps(first, week)
		w.wantSteps(last, week+second)
	}
}

// The lags of clocks that were wrong at several starts extend no TTL.
func TestWrongClocksAtSeveralStarts(t *testing.T) {
	w, before := newOutageWorld(t)
	versions := []kv.Timestamp{before}
	for _, ahead := range []time.Duration{week, year} {
		w.setClocks(ahead, ahead, ahead)
		w.restart(0)
		w.run(5 * time.Second)
		versions = append(versions, w.draw())
	}
	w.setClocks(0, 0, 0)
	w.restart(0)
	w.run(5 * time.Second)
	w.want(0, true, "")
	for _, v := range versions {
		if by := w.m.clusterTime().SteppedSince(v); by > 4*lost { // each of the three starts loses some time
			t.Errorf("a TTL is extended by %v", by)
		}
	}
}

func (w *clockWorld) draw() kv.Timestamp {
	w.grants = nil
	w.m.AllocateTimestamps(0, 1, TimestampRequest{Count: 1})
	return w.grants[0].First
}

// runBriefly starts a node without a port after an outage, and returns its cluster time.
func (w *clockWorld) runBriefly(down time.Duration) *kv.ClusterTime {
	w.restart(down)
	w.m.opts.NoEarlierClients = true
	w.run(3 * time.Second)
	return w.m.clusterTime()
}

// TTLs end at their true times in a program that always starts in doubt, even if it keeps them in every run.
func TestTTLsOfShortRuns(t *testing.T) {
	const day, ttl = 24 * time.Hour, 10 * year
	w, before := newOutageWorld(t)
	trueEnd := func() int64 { return clockEpoch + millis(w.now) + ttl.Milliseconds() }
	entries, ends := []kv.Expiry{{Version: before, TTL: ttl}}, []int64{trueEnd()}
	kept := slices.Clone(entries)
	for run := range 60 {
		told := w.runBriefly([]time.Duration{day, 3 * week, 3 * time.Minute, time.Second, day, time.Hour}[run%6])
		for i := range entries {
			life := told.Remaining(kept[i].Lifetime())
			kept[i] = kv.Expiry{No: kv.ExpiryKept, Due: life.End, TTL: life.Left}
			for _, e := range []kv.Expiry{entries[i], kept[i]} {
				if late := duration(told.ClaimedEnd(e.Lifetime()).UnixMillis() - ends[i]); late < -kv.ClockDriftMax || late > 3*lost {
					t.Fatalf("in run %d, the TTL %+v of run %d ends %v late: %+v", run, e, i-1, late, told)
				}
			}
		}
		e := kv.Expiry{Version: w.draw(), TTL: ttl}
		entries, kept, ends = append(entries, e), append(kept, e), append(ends, trueEnd())
	}
}

// Merging never shortens a TTL, and extends it only by a small part of its key's age. The record survives a
// restart.
func TestOutagesAreMerged(t *testing.T) {
	rng, s := rand.New(rand.NewPCG(1, 2)), newState()
	s.cluster, s.version, s.bound = &clusterRecord{}, kv.VersionSafeDefaults, kv.MakeTimestamp(clockEpoch, 0)
	want := map[kv.Timestamp]time.Duration{}
	write := func(extension time.Duration) {
		want[s.bound] = extension
		s.bound = addDuration(s.bound, time.Minute)
	}
	for run := range 3 * timeStepsMax {
		outage := time.Duration(3+rng.IntN(24*60)) * time.Minute
		if run%400 == 1 {
			outage = 3 * week
		}
		write(0)
		(&recordTime{Lag: outage.Milliseconds()}).apply(s)
		write(outage)
		(&recordTime{Step: outage.Milliseconds()}).apply(s)
		s.bound = addDuration(s.bound, outage)
	}
	(&recordTime{Lag: 1}).apply(s)
	loaded := newState()
	if err := loaded.load(keyTime, s.out[len(s.out)-1].Value); err != nil || !reflect.DeepEqual(loaded.time, s.time) {
		t.Fatalf("loaded %+v, %v, want %+v", loaded.time, err, s.time)
	}
	for at, extension := range want {
		got, age := (&kv.ClusterTime{Steps: s.time.steps}).SteppedSince(at), duration(s.bound.UnixMillis()-at.UnixMillis())
		if got < extension || got > extension+age/50 {
			t.Fatalf("a version of age %v is extended by %v instead of %v", age, got, extension)
		}
	}
}
