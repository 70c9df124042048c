package pace

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// pacedWorld is a clock that only work, waiting for others and sleep move.
type pacedWorld struct {
	now   kv.Instant
	wait  time.Duration // of a yield
	slept time.Duration
	rests int
}

func (w *pacedWorld) pacer() *Pacer {
	p := New(func() kv.Instant { return w.now }, func(d time.Duration) {
		d = max(d, 3*time.Millisecond) // a coarse timer
		w.now, w.slept, w.rests = w.now.Add(d), w.slept+d, w.rests+1
	})
	p.yield = func() { w.now = w.now.Add(w.wait) }
	return p
}

// work is so much work, in steps of 100 µs.
func (w *pacedWorld) work(p *Pacer, d time.Duration) {
	p.Begin(w.now)
	for range d / (100 * time.Microsecond) {
		w.now = w.now.Add(100 * time.Microsecond)
		p.Pause()
	}
}

func TestPaceOfScans(t *testing.T) {
	var w pacedWorld
	p := w.pacer()
	w.work(p, time.Second)
	if w.rests != 0 || p.Share != 1 {
		t.Errorf("nobody waits, yet it rested %d times, at a share of %v", w.rests, p.Share)
	}
	w.wait = paceLate + 1
	for range 10 {
		w.work(p, 10*time.Millisecond)
	}
	if p.Share != paceShareMin {
		t.Errorf("others wait, yet its share is %v", p.Share)
	}
	w.slept, w.rests = 0, 0
	for range 100 {
		w.work(p, 10*time.Millisecond)
	}
	want := time.Duration(float64(time.Second) * (1/paceShareMin - 1))
	if least, most := want*9/10, want*11/10; w.slept < least || w.slept > most {
		t.Errorf("at the least share of %v it rested %v for a second of work, want %v to %v", paceShareMin, w.slept, least, most)
	}
	w.wait = 0
	w.work(p, 50*time.Millisecond)
	w.slept = 0
	if w.work(p, time.Second); p.Share != 1 || w.slept != 0 {
		t.Errorf("nobody waits any more, yet its share is %v and it rested %v", p.Share, w.slept)
	}
}

// A coarse timer sleeps longer than asked; that is not lost.
func TestPaceCountsWhatItSlept(t *testing.T) {
	w := pacedWorld{}
	p := w.pacer()
	p.Share = 0.9 / paceUp
	for range 2000 {
		p.Share = 0.9 / paceUp // as if it stayed where it is
		w.work(p, 500*time.Microsecond)
	}
	if worked := time.Second; w.slept < worked/10 || w.slept > worked/8 {
		t.Errorf("at a share of 0.9 it rested %v in %v of work", w.slept, worked)
	}
}

// A slice that took long for other reasons than work counts for little, and a read that is old rests no more.
func TestPaceHasBounds(t *testing.T) {
	w := pacedWorld{wait: paceLate + 1}
	p := w.pacer()
	p.Share = paceShareMin
	p.Begin(w.now)
	w.now = w.now.Add(10 * time.Second) // the machine stood still
	p.Pause()
	if w.rests != 0 {
		t.Errorf("a read that is %v old rested", 10*time.Second)
	}
	p.Begin(w.now)
	w.now = w.now.Add(900 * time.Millisecond)
	if p.Pause(); w.rests != 1 || w.slept > paceRestMax {
		t.Errorf("after a long slice it rested %d times, %v", w.rests, w.slept)
	}
	was := p.Working()
	w.slept = 0
	p.Begin(w.now)
	if w.work(p, 100*time.Millisecond); time.Duration(p.Working()-was) > 200*time.Millisecond || w.slept < time.Second/2 {
		t.Errorf("in 100 ms of work, %v of rest, the clock for work went on by %v", w.slept, time.Duration(p.Working()-was))
	}
}

// Work in the background never falls below the share that the store needs, however long it lasts.
func TestPaceKeepsTheLeastShare(t *testing.T) {
	for _, least := range []float64{0.1, 0.5, 1} {
		w := pacedWorld{wait: paceLate + 1}
		p := w.pacer()
		p.Least = func(kv.Instant) float64 { return least }
		w.work(p, time.Second) // until it has learnt that others wait
		w.slept = 0
		w.work(p, 10*time.Second)
		want := time.Duration(float64(10*time.Second) * (1/least - 1))
		if low, high := want*9/10, want*11/10; w.slept < low || w.slept > high {
			t.Errorf("at a least share of %v it rested %v in 10 s of work, want %v to %v", least, w.slept, low, high)
		}
	}
}

// Bulk work keeps its share whether yields are slightly late or last for whole rounds of the
// operating system's scheduler.
func TestBulkKeepsItsShare(t *testing.T) {
	for _, wait := range []time.Duration{paceLate + 1, 5 * time.Millisecond, 200 * time.Millisecond} {
		for want, p := range map[float64]*Pacer{bulkShareMin: Bulk(nil), stageShareMin: Stage(nil)} {
			w := pacedWorld{wait: wait}
			clock := w.pacer()
			p.now, p.sleep, p.yield = clock.now, clock.sleep, clock.yield
			w.work(p, 10*time.Second)
			if share := float64(10*time.Second) / float64(w.now); share < 0.8*want || share > 1.2*want {
				t.Errorf("with yields of %v the share is %.3f, want about %v", wait, share, want)
			}
		}
	}
}

// A read that is overdue gets its full share even if each yield would last a whole round of the
// operating system's scheduler.
func TestOverdueReadDoesNotYield(t *testing.T) {
	w := pacedWorld{wait: 20 * time.Millisecond}
	w.work(w.pacer(), time.Second)
	if took, most := time.Duration(w.now), time.Second+paceAgeMax+2*paceRestMax; took > most {
		t.Errorf("a second of work took %v, want at most %v", took, most)
	}
}

// A listing gets its minimum share although yields are slow and its client pauses between pages.
func TestAwaitedWorkGetsItsShare(t *testing.T) {
	for _, wait := range []time.Duration{paceLate + 1, 3 * time.Millisecond} {
		w := pacedWorld{wait: wait}
		p := w.pacer()
		p.Awaited = func() bool { return true }
		for range 200 {
			w.work(p, 5*time.Millisecond)
			w.now = w.now.Add(5 * time.Millisecond)
		}
		if share := float64(time.Second) / float64(w.now); share < 0.9*bulkShareMin || share > 1.1*bulkShareMin {
			t.Errorf("with yields of %v, the share is %.2f, want %v", wait, share, bulkShareMin)
		}
	}
}
