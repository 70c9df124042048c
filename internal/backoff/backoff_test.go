package backoff

import (
	"maps"
	"slices"
	"testing"
	"time"
)

func TestNext(t *testing.T) {
	p := Policy{Min: 10, Max: 50}
	for last, want := range map[time.Duration]time.Duration{0: 10, 10: 20, 20: 40, 40: 50, 50: 50, 1000: 50} {
		if got := p.Next(last); got != want {
			t.Errorf("Next(%v) = %v, want %v", last, got, want)
		}
	}
}

func TestJitterCoversTheUpperHalf(t *testing.T) {
	seen := map[time.Duration]bool{}
	for range 1000 {
		seen[Jitter(8)] = true
	}
	if got, want := slices.Sorted(maps.Keys(seen)), []time.Duration{4, 5, 6, 7}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
