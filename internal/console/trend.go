package console

import (
	"context"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/host/activity"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/consolepb"
)

// trendFresh is how long the charts are reused for all viewers.
const trendFresh = activity.Interval / 2

// trend holds the charts of the whole cluster. Times and durations are in milliseconds.
type trend struct {
	Start    int64         `json:"start"` // start of the first point
	Interval float64       `json:"interval"`
	Points   []*trendPoint `json:"points"`  // oldest first; nil if no node has recorded the interval
	Missing  []string      `json:"missing"` // nodes that sent no trend
}

// trendPoint sums one interval over the nodes that have recorded it.
type trendPoint struct {
	Nodes       int                       `json:"nodes"`
	PerSecond   [activity.Classes]float32 `json:"perSecond"`
	P50         float32                   `json:"p50"` // 0 without requests; likewise P99
	P99         float32                   `json:"p99"`
	DiskBytes   int64                     `json:"diskBytes"`
	DiskLargest int64                     `json:"diskLargest"` // the most bytes of one node

	latencies activity.Histogram
}

// Trend returns this node's requests and disk use over the last hour.
func (s *service) Trend(context.Context, *consolepb.TrendRequest) (*consolepb.TrendResponse, error) {
	m := &consolepb.TrendResponse{NowUnixNanos: time.Now().UnixNano()}
	if s.options.Trend == nil {
		return m, nil
	}
	points := s.options.Trend.Points()
	for i := range points {
		p := &points[i]
		m.Points = append(m.Points, &consolepb.TrendPoint{
			StartUnixNanos: p.Start, ElapsedNanos: int64(p.Elapsed), Requests: p.Requests[:],
			Latencies: p.Latencies[:], DiskBytes: p.DiskBytes,
		})
	}
	return m, nil
}

func (c *Console) trend() *trend {
	return c.trends.get(trendFresh, func(*trend) *trend {
		ctx, cancel := c.surveyContext()
		defer cancel()
		now, nodes := time.Now(), c.nodes()
		answers := each(nodes, func(n kv.NodeInfo) *consolepb.TrendResponse {
			m, _ := c.queryTrend(ctx, n) // the overview reports unresponsive nodes
			return m
		})
		t := mergeTrends(answers, now)
		for i, m := range answers {
			if m == nil {
				t.Missing = append(t.Missing, nodeName(nodes[i]))
			}
		}
		return t
	})
}

func (c *Console) queryTrend(ctx context.Context, n kv.NodeInfo) (*consolepb.TrendResponse, error) {
	if same(n, c.node.Info()) {
		return c.service.Trend(ctx, nil)
	}
	conn, err := c.peers.conn(n.Address)
	if err != nil {
		return nil, err
	}
	return consolepb.NewChartsClient(conn).Trend(ctx, &consolepb.TrendRequest{})
}

// mergeTrends sums the trends of nodes that were queried at the time asked. Percentiles cannot be
// averaged, so it computes them from the sum of the histograms.
func mergeTrends(answers []*consolepb.TrendResponse, asked time.Time) *trend {
	const interval = activity.Interval
	// An interval is shown once it is a second old, so that a few requests do not look like a peak.
	first := asked.Add(-time.Second).Truncate(interval).Add(-(activity.Intervals - 1) * interval)
	points := make([]*trendPoint, activity.Intervals)
	for _, m := range answers {
		ahead := time.Unix(0, m.GetNowUnixNanos()).Sub(asked).Round(interval)
		// A node whose clock was set back has several points for one interval. The newest counts.
		next := activity.Intervals
		for _, p := range slices.Backward(m.GetPoints()) {
			start := time.Unix(0, p.GetStartUnixNanos()).Add(-ahead).Add(timerSlack)
			if i := int(start.Sub(first) / interval); !start.Before(first) && i < next {
				points[i] = points[i].with(p)
				next = i
			}
		}
	}
	skipped := max(slices.IndexFunc(points, func(p *trendPoint) bool { return p != nil }), 0)
	for _, p := range points {
		if p != nil {
			p.P50 = float32(millis(p.latencies.Percentile(0.5)))
			p.P99 = float32(millis(p.latencies.Percentile(0.99)))
		}
	}
	return &trend{
		Start:    first.Add(time.Duration(skipped) * interval).UnixMilli(),
		Interval: millis(interval), Points: points[skipped:],
	}
}

// timerSlack allows an interval to start slightly early, as it does while the clock is slewed.
const timerSlack = 100 * time.Millisecond

// with adds one node's point to sum, which may be nil.
func (sum *trendPoint) with(p *consolepb.TrendPoint) *trendPoint {
	if sum == nil {
		sum = &trendPoint{}
	}
	sum.Nodes++
	sum.DiskBytes += p.GetDiskBytes()
	sum.DiskLargest = max(sum.DiskLargest, p.GetDiskBytes())
	seconds := max(time.Duration(p.GetElapsedNanos()), time.Second).Seconds()
	requests, _ := head(p.GetRequests(), len(sum.PerSecond))
	for i, n := range requests {
		sum.PerSecond[i] += float32(float64(n) / seconds)
	}
	latencies, _ := head(p.GetLatencies(), len(sum.latencies))
	for i, n := range latencies {
		sum.latencies[i] += n
	}
	return sum
}
