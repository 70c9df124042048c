package pace

import (
	"testing"
	"time"
)

func TestOnlyBulkWorkSuspendsGathering(t *testing.T) {
	for _, c := range []struct {
		name       string
		bulk, want bool
		gap        time.Duration
	}{
		{name: "a scan"},
		{name: "a burst", bulk: true, want: true},
		{name: "occasional connections", bulk: true, gap: 2 * burstGap},
	} {
		bulkUntil.Store(0)
		var w pacedWorld
		p := w.pacer()
		p.bulk = c.bulk
		for range burstWork / paceSlice {
			w.work(p, paceSlice)
			w.now = w.now.Add(c.gap)
		}
		if InBulk() != c.want {
			t.Errorf("after %s, InBulk() = %v", c.name, InBulk())
		}
	}
}
