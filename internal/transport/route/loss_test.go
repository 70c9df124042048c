package route

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// TestLossNeedsALastingRate shows L134.
func TestLossNeedsALastingRate(t *testing.T) { lossNeedsALastingRate(t) }

func lossNeedsALastingRate(t testing.TB) {
	for _, perSecond := range []int{20, 10_000} {
		var l loss
		var now kv.Instant
		random := rand.New(rand.NewPCG(1, 2))
		// run returns for how many of its seconds the link was lossy.
		run := func(seconds int, share float64) (lossy int) {
			for range seconds {
				s := Segments{Sent: perSecond}
				for range perSecond {
					if random.Float64() < share {
						s.Lost++
					}
				}
				now = now.Add(time.Second)
				if l.add(now, s); l.lossy {
					lossy++
				}
			}
			return lossy
		}
		for _, step := range []struct {
			name        string
			seconds     int
			share       float64
			least, most int
		}{
			{"congestion", 300, 0.015, 0, 0},
			{"a burst", 2, 1, 0, 0},
			{"no loss", 5, 0, 0, 0},
			{"heavy loss", 20, 0.3, 14, 17},
			{"a rate near the threshold", 300, 0.05, 300, 300},
			{"the recovery", 30, 0, 5, 10},
		} {
			if lossy := run(step.seconds, step.share); lossy < step.least || lossy > step.most {
				t.Errorf("%s at %d segments per second: the link was lossy for %d s, want %d to %d",
					step.name, perSecond, lossy, step.least, step.most)
			}
		}
	}
}

func TestRouteThroughALossyRelayIsLossy(t *testing.T) {
	m := newMesh(3)
	m.cut[[2]kv.NodeID{1, 2}] = true
	for range 5 {
		m.run(time.Second)
		m.tables[1].Counted(m.now, 3, Segments{Sent: 20, Lost: 6})
	}
	if got := m.tables[1].Lossy(); !slices.Equal(got, []kv.NodeID{2, 3}) {
		t.Errorf("packets are lost to the nodes %v, want 2 and 3", got)
	}
}
