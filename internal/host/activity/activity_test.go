package activity

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/kv"
)

func TestPercentiles(t *testing.T) {
	for d := 10 * time.Microsecond; d < time.Minute; d += d / 7 {
		var h Histogram
		h[bucketOf(d)] += 98
		h[bucketOf(2*d)] += 2
		for share, want := range map[float64]time.Duration{0.5: d, 0.99: 2 * d} {
			if got := h.Percentile(share); (got - want).Abs() > want/4 {
				t.Errorf("percentile %v is %v, want %v", share, got, want)
			}
		}
	}
	if bucketOf(-1) != 0 || bucketOf(time.Hour) != Buckets-1 || new(Histogram).Percentile(0.5) != 0 {
		t.Error("the extremes are not clamped")
	}
}

func TestTrendKeepsAnHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var trend Trend
		go trend.Run(t.Context(), func() int64 { return 7 })
		time.Sleep(2*time.Hour + time.Second)
		for _, failure := range []*kv.Error{nil, {Kind: kv.Expectation}, {Kind: kv.Conflict}, {Kind: kv.NotLeader}, {Kind: kv.NotLeader, Leader: 2}, {Kind: kv.Timeout}} {
			trend.Answered(true, failure, time.Millisecond)
		}
		trend.Refused()
		time.Sleep(Interval)
		trend.Answered(false, nil, time.Millisecond)
		points := trend.Points()
		if len(points) != Intervals+1 {
			t.Fatalf("%d points", len(points))
		}
		ended, open := points[Intervals-1], points[Intervals]
		if ended.Requests != [Classes]int64{Read: 1, Write: 1, Conflicted: 1, Leaderless: 1, Failed: 2} || ended.Latencies[bucketOf(time.Millisecond)] != 4 || ended.Elapsed != Interval {
			t.Errorf("the last full interval is %+v", ended)
		}
		if open.Requests != [Classes]int64{Read: 1} || open.Elapsed != time.Second || open.DiskBytes != 7 {
			t.Errorf("the open interval is %+v", open)
		}
	})
}

func TestWatches(t *testing.T) {
	watch := func(key any) *kv.Request {
		return &kv.Request{Scan: &kv.Scan{Span: kv.Span{Start: fmt.Append(nil, key)}, Feed: &kv.Feed{Wait: time.Second}}}
	}
	synctest.Test(t, func(t *testing.T) {
		var w Watches
		check := func(ranges, watchers, untracked int) {
			t.Helper()
			all, more := w.Ranges()
			if len(all) != ranges || ranges > 0 && all[0].Watchers != watchers || more != untracked {
				t.Errorf("%d ranges and %d untracked requests, first %v; want %d with %d watchers, and %d", len(all), more, all[:min(len(all), 1)], ranges, watchers, untracked)
			}
		}
		w.Begin(&kv.Request{Scan: &kv.Scan{}})
		w.Begin(watch("a"))
		w.Begin(watch("a"))
		time.Sleep(time.Minute)
		w.End(watch("a"))
		check(1, 2, 0) // between two requests
		time.Sleep(2 * watchGapMax)
		check(1, 1, 0)
		w.End(watch("a"))
		time.Sleep(2 * watchGapMax)
		check(0, 0, 0)
		for i := range WatchedMax + 5 {
			w.Begin(watch(i))
		}
		check(WatchedMax, 1, 5)
	})
}
