package route

import (
	"testing"
	"time"
)

func TestProbationGrowsFourfold(t *testing.T) { probationGrowsFourfold(t) }

func probationGrowsFourfold(t testing.TB) {
	for i, ms := range []time.Duration{4800, 19_200, 76_800, 307_200, 307_200} {
		if got, want := timing.probation(i+1), ms*time.Millisecond; got != want {
			t.Errorf("after failure %d, the probation is %v, want %v", i+1, got, want)
		}
	}
}
