package revision

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// TestSamplesFollowTheAge commits one revision a second, and changes the age twice.
func TestSamplesFollowTheAge(t *testing.T) {
	var a autoCompaction
	second := 0
	for _, age := range []int{20, 600, 5} {
		var got kv.Revision
		for range 1000 {
			second++
			got = a.sample(kv.Instant(second)*kv.Instant(time.Second), time.Duration(age)*time.Second, kv.Revision(second))
			if got != 0 && int(got) > second-age {
				t.Fatalf("at second %d, revision %d counts as %d s old", second, got, age)
			}
		}
		if int(got) < second-age-age/samplesPerAge || a.samples.Len() > samplesPerAge+1 {
			t.Errorf("at second %d with the age %d: revision %d, %d samples", second, age, got, a.samples.Len())
		}
	}
}
