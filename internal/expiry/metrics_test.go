package expiry

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kvd-db/kvd/kv"
)

func TestLifeUnderALeaseIsNoDelay(t *testing.T) {
	m, written := newMetrics(), kv.MakeTimestamp(1000, 0)
	m.removed([]kv.Expiry{{Version: written, Lease: 7}, {Version: written, TTL: time.Minute}}, kv.MakeTimestamp(63000, 0))
	registry := prometheus.NewRegistry()
	registry.MustRegister(m.late)
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	if h := families[0].Metric[0].Histogram; h.GetSampleCount() != 2 || h.GetSampleSum() != 2 {
		t.Errorf("%d keys were %v s late, want 2 and 2 s", h.GetSampleCount(), h.GetSampleSum())
	}
}
