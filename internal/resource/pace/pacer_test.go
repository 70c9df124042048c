package pace

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// contended returns a Controller of two CPUs whose yields take the given time on synctest's clock.
func contended(yield time.Duration) *Controller {
	c := NewController(2)
	c.yield = func() { time.Sleep(yield) }
	return c
}

const period = 4 * time.Second

// work runs a worker for period, and returns its working time.
func work(p *Pacer) (worked time.Duration) {
	for end := time.Now().Add(period); time.Now().Before(end); worked += sliceMin / 4 {
		time.Sleep(sliceMin / 4)
		p.Pause()
	}
	return worked
}

// All classes run at once. Each gets its share and no more, however many workers it has, and whether
// yields are slightly late or last for whole rounds of the operating system's scheduler. If yields
// are too slow for that share, a worker gets the longest slice after each.
func TestEveryClassGetsItsShare(t *testing.T) {
	for _, x := range []struct {
		workers int
		yield   time.Duration
	}{{1, yieldLate + 1}, {2, yieldLate + 1}, {1, 5 * ms}, {1, 100 * ms}} {
		synctest.Test(t, func(t *testing.T) {
			c := contended(x.yield)
			var worked [Classes]atomic.Int64
			var all sync.WaitGroup
			for class := range Classes {
				for range x.workers {
					all.Go(func() { worked[class].Add(int64(work(c.Pacer(class, nil)))) })
				}
			}
			all.Wait()
			for class := range Classes {
				got, want := float64(worked[class].Load())/float64(2*period), classes[class].share
				want = min(want, float64(x.workers)*float64(sliceMax)/float64(2*(sliceMax+x.yield)))
				if got < 0.9*want || got > 1.1*want {
					t.Errorf("%+v: class %v got a share of %.4f, want %v", x, class, got, want)
				}
			}
		})
	}
}

func TestUnpacedWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		urgent := contended(20*ms).Pacer(Flush, nil)
		urgent.Urgency = func(kv.Instant) float64 { return 1 }
		for name, p := range map[string]*Pacer{"on idle CPUs": contended(0).Pacer(Scan, nil), "when urgent": urgent} {
			if worked := work(p); worked != period {
				t.Errorf("%s, the worker ran for %v of %v", name, worked, period)
			}
		}
	})
}

func TestSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, done, calls := contended(0), make(chan struct{}), 0
		p := c.Pacer(Commit, done)
		p.Meanwhile = func() { calls++ }
		p.Sleep(5 * ms)
		close(done)
		p.Sleep(time.Hour)
		if calls != 5 || c.Paused(Commit) != 5*ms || c.Paused(Scan) != 0 || p.Working() != 0 {
			t.Errorf("%d calls; commits paused for %v and scans for %v; worked for %v", calls, c.Paused(Commit), c.Paused(Scan), p.Working())
		}
	})
}

func TestPauseMax(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := contended(ms)
		p := c.Pacer(Transfer, nil)
		p.PauseMax = 3 * ms
		if p.Spend(time.Second); c.Paused(Transfer) != p.PauseMax {
			t.Errorf("paused for %v, want %v", c.Paused(Transfer), p.PauseMax)
		}
	})
}

func TestOnlyBulkLoadSuspendsYieldsForBatches(t *testing.T) {
	for _, x := range []struct {
		class  Class
		slices int
		gap    time.Duration
		want   bool
	}{
		{Flush, 1000, 0, false},
		{Compaction, 1000, 0, false},
		{Scan, 1000, 0, false},
		{Transfer, 4, 0, false},
		{Burst, 1000, 100 * ms, false},
		{Burst, 20, 0, true},
		{Commit, 1000, 4 * ms, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := contended(0)
			for range x.slices {
				time.Sleep(x.gap)
				c.Pacer(x.class, nil).Spend(sliceMin)
			}
			if c.inBulk() != x.want {
				t.Errorf("%+v: got %v", x, c.inBulk())
			}
			if time.Sleep(bulkLasts); c.inBulk() {
				t.Errorf("%+v: the bulk load has not ended", x)
			}
		})
	}
}
