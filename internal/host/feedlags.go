package host

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	// feedLagLasts exceeds the time between two responses to a feed whose consumer keeps up.
	feedLagLasts = 4 * kv.FeedWaitMax
	// feedPageMax is how long a consumer may take for a page of its backlog before its feed is assumed
	// to have ended. It is shorter than the time for which KvdWatchBehind waits, so that a feed that
	// has ended raises no alert.
	feedPageMax = 10 * time.Minute
	// feedLagsMax limits the number of tracked feeds. Those with the longest lags are kept.
	feedLagsMax = 256
)

// feedLags tracks the feeds that are behind. A node keeps no state per watch, so it identifies one by
// the position at which its last response ended, and from which its next request continues.
type feedLags struct {
	tracked atomic.Bool // behind is not empty; lets most requests skip mu
	mu      sync.Mutex
	behind  map[feedPosition]feedLag
}

type feedLag struct {
	lag   time.Duration
	until kv.Instant
}

func lagBetween(reached, now kv.Timestamp) time.Duration {
	return time.Duration(now.UnixMillis()-reached.UnixMillis()) * time.Millisecond
}

// served records how far a response leaves its feed behind. The readers report that for revisioned
// keyspaces, whose responses have no timestamps.
func (f *feedLags) served(q *kv.Request, a *kv.Response, clock func() kv.Instant) {
	if a == nil {
		return
	}
	if f.tracked.Load() {
		from, _ := feedOf(q)
		f.mu.Lock()
		delete(f.behind, from)
		f.mu.Unlock()
	}
	if q.Scan != nil && a.Timestamp != 0 {
		lasts := feedPageMax
		if a.Timestamp == q.Scan.Timestamp || len(a.Changes) == 0 { // the feed may need no further page
			lasts = feedLagLasts
		}
		f.reached(feedPosition{q.Partition, uint64(a.Timestamp)}, lagBetween(a.Timestamp, a.Observed), lasts, clock)
	}
}

// reached records the lag of a feed, which lasts until the feed continues from that position.
func (f *feedLags) reached(at feedPosition, lag, lasts time.Duration, clock func() kv.Instant) {
	if lag < time.Second {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.behind == nil {
		f.behind = map[feedPosition]feedLag{}
	}
	f.behind[at] = feedLag{lag, max(f.behind[at].until, clock().Add(lasts))}
	f.tracked.Store(true)
	if len(f.behind) > feedLagsMax {
		least := at
		for other, x := range f.behind {
			if x.lag < f.behind[least].lag {
				least = other
			}
		}
		delete(f.behind, least)
	}
}

// longest forgets the feeds that have ended, and returns the longest lag of the others.
func (f *feedLags) longest(now kv.Instant) (lag time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.behind, func(_ feedPosition, x feedLag) bool { return now > x.until })
	f.tracked.Store(len(f.behind) > 0)
	for _, x := range f.behind {
		lag = max(lag, x.lag)
	}
	return lag
}
