package host

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

func TestLagLastsUntilTheNextPage(t *testing.T) {
	var f feedLags
	var now kv.Instant
	clock := func() kv.Instant { return now }
	second := func(n int64) kv.Timestamp { return kv.MakeTimestamp(1000*n, 0) }
	serve := func(after, upTo, reached int64) {
		q := &kv.Request{Partition: 2, Scan: &kv.Scan{Timestamp: second(upTo), Feed: &kv.Feed{After: second(after)}}}
		f.served(q, &kv.Response{Timestamp: second(reached), Observed: second(1000), Changes: make([]kv.Changed, 1)}, clock)
	}
	expect := func(after time.Duration, seconds int) {
		t.Helper()
		now = now.Add(after)
		if got := f.longest(now); got != time.Duration(seconds)*time.Second {
			t.Fatalf("the lag is %v, want %d s", got, seconds)
		}
	}
	serve(1, 0, 100)
	serve(999, 0, 1000) // another watch keeps up
	expect(feedPageMax, 900)
	serve(100, 0, 400)
	expect(time.Minute, 600)
	serve(400, 0, 1000)
	expect(0, 0)

	serve(1, 0, 100) // the consumer never returns
	expect(feedPageMax+1, 0)
	serve(1, 100, 100) // a read of a past interval is complete
	expect(feedLagLasts+1, 0)

	for i := range int64(2 * feedLagsMax) {
		serve(1, 0, 900-i)
	}
	expect(0, 100+2*feedLagsMax-1)
	if len(f.behind) > feedLagsMax {
		t.Errorf("%d feeds are tracked", len(f.behind))
	}
}
