package host

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

func TestFeedStalls(t *testing.T) {
	timeout, unavailable := kv.Errorf(kv.Timeout, "canceled"), kv.Errorf(kv.Unavailable, "no leader")
	for name, c := range map[string]struct {
		err     *kv.Error
		took    time.Duration
		moves   bool // each request asks for a later position
		stalled int
	}{
		"held back":               {err: timeout, took: 3 * time.Second, stalled: 1},
		"no leader":               {err: unavailable, took: time.Second, stalled: 1},
		"idle":                    {took: 2 * time.Second},
		"canceled while it idled": {err: timeout, took: time.Second},
		"failing now and then":    {err: unavailable, took: time.Second, moves: true},
		"redirected":              {err: kv.Errorf(kv.NotLeader, "elsewhere"), took: time.Second},
	} {
		var f feedStalls
		var now kv.Instant
		feed := &kv.Feed{After: 1, Wait: kv.FeedWaitMax}
		ask := func(err *kv.Error) {
			s := &kv.Submission{Request: &kv.Request{Partition: 2, Scan: &kv.Scan{Feed: feed}}, Arrived: now}
			now = now.Add(c.took)
			f.answered(s, err, func() kv.Instant { return now })
		}
		for range 20 {
			if ask(c.err); c.moves {
				feed.After++
			}
		}
		if got := f.stalled(now); len(got) != c.stalled {
			t.Errorf("%s: %q", name, got)
		}
		if ask(nil); len(f.stalled(now)) > 0 {
			t.Errorf("%s: a watch that was served is still reported", name)
		}
		if ask(c.err); len(f.stalled(now+2*feedRetryMax)) > 0 || f.tracked.Load() {
			t.Errorf("%s: a watch that has ended is still tracked", name)
		}
	}
}
