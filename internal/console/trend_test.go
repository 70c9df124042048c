package console

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/host/activity"
	"github.com/kvd-db/kvd/proto/consolepb"
)

// TestTrendsAreMerged has a busy and fast node, and a quiet and slow node whose clock is ahead.
func TestTrendsAreMerged(t *testing.T) {
	const interval = activity.Interval
	base := time.Unix(1e9, 0)
	point := func(start time.Time, reads int64, bucket int, disk int64) *consolepb.TrendPoint {
		latencies := make([]int64, activity.Buckets+3) // as from a later release
		latencies[bucket] = reads
		return &consolepb.TrendPoint{StartUnixNanos: start.UnixNano(), ElapsedNanos: int64(interval), Requests: []int64{reads}, Latencies: latencies, DiskBytes: disk}
	}
	asked, ahead := base.Add(2*interval+5*time.Second), 7*time.Minute
	got := mergeTrends([]*consolepb.TrendResponse{
		{NowUnixNanos: asked.UnixNano(), Points: []*consolepb.TrendPoint{point(base.Add(-2*time.Hour), 1, 0, 0), point(base, 970, 28, 10), point(base.Add(2*interval), 0, 0, 20)}},
		nil,
		{NowUnixNanos: asked.Add(ahead).UnixNano(), Points: []*consolepb.TrendPoint{point(base.Add(ahead), 30, 68, 50)}},
	}, asked)
	if got.Start != base.UnixMilli() || len(got.Points) != 3 || got.Points[1] != nil || got.Points[2].Nodes != 1 || got.Points[2].P99 != 0 {
		t.Fatalf("%+v", got)
	}
	if p := got.Points[0]; p.Nodes != 2 || p.PerSecond[activity.Read] != 100 || p.P50 < 1 || p.P50 > 1.4 || p.P99 < 1000 || p.DiskBytes != 60 || p.DiskLargest != 50 {
		t.Errorf("%+v", p)
	}
}
