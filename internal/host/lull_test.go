package host

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

func hasFired[T any](c <-chan T) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestOnlyDataEndsALull(t *testing.T) {
	var l lull
	core, data := &replication.Append{Log: wal.Append{Group: kv.SystemPartition}}, &replication.Append{Log: wal.Append{Group: 7}}
	for writes := range uint64(2) {
		first, second := l.nextWrite(), l.nextWrite()
		if l.wrote([]*replication.Append{core}); hasFired(first) || l.writes.Load() != writes {
			t.Fatal("a write of the core ended the lull")
		}
		if l.wrote([]*replication.Append{core, data}); !hasFired(first) || !hasFired(second) {
			t.Fatal("a write of data did not resume all checks")
		}
	}
}

func TestDiskWatchMissesNoStallOrProbe(t *testing.T) {
	var h diskHealth
	for now := time.Duration(0); now < 2*probeAfter; now += time.Millisecond {
		if pause := h.watchPause(now); pause <= 0 || pause >= syncSlow || now+pause > max(now, probeAfter)+diskWatchEvery {
			t.Fatalf("%v after a sync, the pause is %v", now, pause)
		}
	}
	if h.begin(0); h.watchPause(0) != diskWatchEvery {
		t.Errorf("during a write, the pause is %v", h.watchPause(0))
	}
}

// TestOnlyATickPostponesTheIdleTicker runs in virtual time.
func TestOnlyATickPostponesTheIdleTicker(t *testing.T) {
	const idle = 5 * tickInterval
	for _, c := range []struct {
		every         time.Duration
		ticked, fires bool
	}{{idle, true, false}, {idle, false, true}, {tickInterval, true, true}} {
		synctest.Test(t, func(t *testing.T) {
			x := tickTimer{ticker: time.NewTicker(c.every), tickEvery: c.every}
			defer x.ticker.Stop()
			time.Sleep(c.every * 3 / 4)
			x.setPeriod(c.every, c.ticked)
			if time.Sleep(c.every / 2); hasFired(x.ticker.C) != c.fires {
				t.Errorf("%+v: the ticker did the opposite", c)
			}
			<-x.ticker.C
		})
	}
}
