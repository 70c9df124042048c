package host

import (
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// An older core would count advice as a problem, and report an unhealthy cluster for a month.
func TestCertificateAdviceNeedsItsClusterVersion(t *testing.T) {
	var c certificates
	for _, left := range []time.Duration{expiryWarnBefore + time.Hour, time.Hour, -time.Hour} {
		end := time.Now().Add(left)
		c.watched = append(c.watched, expiring{"node", func() (time.Time, string) { return end, "renew it" }})
	}
	for version, want := range map[kv.Version][]string{
		kv.VersionAdvice - 1: {kv.ProblemCertificates},
		kv.VersionAdvice:     {kv.ProblemCertificates, kv.SortAdvice},
	} {
		var got []string
		for _, p := range adviceLast(c.problems(version)) {
			got = append(got, p.Sort)
		}
		if !slices.Equal(got, want) {
			t.Errorf("cluster version %d: got %v, want %v", version, got, want)
		}
	}
}
