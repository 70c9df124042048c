package delay

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const ms = time.Millisecond

func at(d time.Duration) kv.Instant { return kv.Instant(d) }

func TestWindow(t *testing.T) {
	var w Window
	w.Add(at(100*time.Second), 5*ms)
	w.Add(at(100*time.Second+500*ms), 7*ms)
	w.Add(at(110*time.Second), 3*ms)
	for _, c := range []struct {
		now        time.Duration
		seconds, n int
		want       time.Duration
	}{
		{110 * time.Second, 60, 1, 7 * ms},
		{110 * time.Second, 60, 2, 3 * ms}, // two delays in one second count once
		{110 * time.Second, 60, 3, 0},
		{110 * time.Second, 10, 1, 3 * ms},
		{165 * time.Second, 60, 1, 3 * ms},
		{170 * time.Second, 60, 1, 0},
	} {
		if got := w.Longest(at(c.now), c.seconds, c.n); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
	w.Add(at(160*time.Second), ms) // reuses the slot of second 100
	if got := w.Longest(at(160*time.Second), 60, 1); got != 3*ms {
		t.Errorf("after the ring has wrapped the longest delay is %v", got)
	}
}

func TestDisk(t *testing.T) {
	var d Disk
	now := at(time.Hour)
	write := func(took, allowance time.Duration) {
		d.Begin(now, allowance)
		now = now.Add(took)
		d.End(now, true)
	}
	want := func(when string, want Times) {
		t.Helper()
		if got := d.Times(now); got != want {
			t.Errorf("%s: got %+v, want %+v", when, got, want)
		}
	}
	for range medianOf {
		write(2*ms, 0)
	}
	calm := Times{Median: 2 * ms, Recent: 2 * ms, Worst: 2 * ms}
	write(time.Second, 2*time.Second)
	want("after a large write within its allowance", calm)

	d.Begin(now, 0)
	now = now.Add(800 * ms)
	want("during a stall", Times{Median: 2 * ms, Pending: 800 * ms, Recent: 800 * ms, Worst: 800 * ms})
	d.End(now, true)
	now = now.Add(5 * time.Second)
	want("soon after a stall", Times{Median: 2 * ms, Recent: 2 * ms, Worst: 800 * ms})
	now = now.Add(10 * time.Second)
	want("long after an isolated stall", calm)

	write(900*ms, 0)
	now = now.Add(30 * time.Second)
	want("long after a repeated stall", Times{Median: 2 * ms, Recent: 2 * ms, Worst: 800 * ms})
	now = now.Add(time.Minute)
	want("a minute later", calm)
}
