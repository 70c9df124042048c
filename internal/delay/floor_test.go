package delay

import (
	"math/rand/v2"
	"testing"
	"time"
)

func TestFloor(t *testing.T) {
	var f Floor
	now, random := at(time.Hour), rand.New(rand.NewPCG(1, 2))
	run := func(d, path time.Duration) {
		for end := now.Add(d); now < end; now = now.Add(100 * ms) {
			f.Add(now, path+time.Duration(random.Int64N(int64(50*ms))))
		}
	}
	want := func(when string, path time.Duration) {
		t.Helper()
		if got := f.Shortest(); got < path || got > path+5*ms || !f.Settled() {
			t.Errorf("%s: got %v (settled: %v), want %v", when, got, f.Settled(), path)
		}
	}
	f.Add(now, 3*time.Second)
	if f.Settled() {
		t.Error("one sample, which may have waited for the connection, settles the floor")
	}
	run(20*time.Second, 100*ms)
	want("with jitter", 100*ms)
	run(4*time.Second, time.Second)
	want("behind a queue", 100*ms)
	run(20*time.Second, 100*ms)

	now = now.Add(time.Minute)
	for late := time.Minute; late > time.Second; late -= 100 * ms {
		f.Add(now, late)
		want("in the burst after a stall", 100*ms)
	}
	run(11*time.Second, 300*ms)
	want("on a longer path", 300*ms)
	f.Add(now, 2*ms)
	want("on a shorter path", 2*ms)
}
