package host

import (
	"slices"
	"testing"
)

func TestMemoryIsReturnedOnlyAfterALastingPause(t *testing.T) {
	for name, c := range map[string]struct {
		mebibytes []uint64 // allocated before each check
		want      []int    // the checks that return memory
	}{
		"bursts":           {[]uint64{200, 0, 200, 1, 1, 200, 0}, nil},
		"little garbage":   {[]uint64{100, 0, 0, 0, 0}, nil},
		"two busy periods": {[]uint64{200, 1, 1, 1, 1, 1, 200, 0, 0, 0}, []int{3, 9}},
	} {
		var d idleDetector
		var total uint64
		var got []int
		for i, n := range c.mebibytes {
			if total += n << 20; d.check(total) {
				got = append(got, i)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: memory was returned at the checks %v, want %v", name, got, c.want)
		}
	}
}
