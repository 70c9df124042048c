package host

import (
	"slices"
	"testing"
)

func TestMemoryIsReturnedOnlyAfterALastingPause(t *testing.T) {
	for name, c := range map[string]struct {
		cpus      float64
		mebibytes []uint64 // allocated before each check
		want      []int    // the checks that return memory
	}{
		"bursts":           {2, []uint64{200, 0, 200, 1, 1, 200, 0}, nil},
		"little garbage":   {2, []uint64{100, 0, 0, 0, 0}, nil},
		"a small quota":    {0.1, []uint64{200, 10, 10, 10, 10, 1, 1, 1}, []int{7}},
		"two busy periods": {2, []uint64{200, 1, 1, 1, 1, 1, 200, 0, 0, 0}, []int{3, 9}},
	} {
		var d idleDetector
		var total uint64
		var got []int
		for i, n := range c.mebibytes {
			if total += n << 20; d.check(total, c.cpus) {
				got = append(got, i)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: memory was returned at the checks %v, want %v", name, got, c.want)
		}
	}
}
