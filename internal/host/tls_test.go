package host

import (
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

func TestExpiringCertificatesAreAdviceUntilTheyExpire(t *testing.T) {
	var c certificates
	for _, left := range []time.Duration{expiryWarnBefore + time.Hour, time.Hour, -time.Hour} {
		end := time.Now().Add(left)
		c.watched = append(c.watched, expiring{"node", func() (time.Time, string) { return end, "renew it" }})
	}
	var got []string
	for _, p := range adviceLast(c.problems()) {
		got = append(got, p.Sort)
	}
	if want := []string{kv.ProblemCertificates, kv.SortAdvice}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
