package host

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition"
)

const (
	// feedRetryMax is how long after its last failed request a feed is assumed to have ended or
	// moved to another node. It exceeds the time that a request may wait in a partition.
	feedRetryMax = kv.Instant(partition.WaitMaxDefault + 5*time.Second)
	// feedStallsMax limits the number of tracked feeds. One feed is enough to report its partition.
	feedStallsMax = 1024
)

// feedStalls detects watches that make no progress. A node keeps no state per watch, so it
// identifies a stalled watch by the position that its failing requests repeat.
type feedStalls struct {
	tracked  atomic.Bool // failing is not empty; lets successful requests skip mu
	mu       sync.Mutex
	failing  map[feedPosition]feedFailures
	searched map[kv.PartitionID]kv.Instant // when a feed last had to search the engine
}

type feedPosition struct {
	partition kv.PartitionID
	after     uint64 // a timestamp, or a revision
}

type feedFailures struct {
	first, last kv.Instant
	cause       kv.Kind
}

func feedOf(q *kv.Request) (_ feedPosition, wait time.Duration) {
	if q.Scan != nil && q.Scan.Feed != nil {
		return feedPosition{q.Partition, uint64(q.Scan.Feed.After)}, q.Scan.Feed.Wait
	}
	return feedPosition{q.Partition, uint64(q.Revisioned.Changes.After)}, q.Revisioned.Changes.Wait
}

// answered records the outcome of a watch request. Only errors that clients retry count as
// failures. A request that was canceled while it waited for a change has not failed.
func (f *feedStalls) answered(s *kv.Submission, err *kv.Error, clock func() kv.Instant) {
	if err == nil && !f.tracked.Load() {
		return
	}
	at, wait := feedOf(s.Request)
	now := clock()
	f.mu.Lock()
	defer f.mu.Unlock()
	switch x, known := f.failing[at]; {
	case err == nil:
		delete(f.failing, at)
	case err.Kind != kv.Unavailable && (err.Kind != kv.Timeout || now <= s.Arrived.Add(wait)):
	case known:
		f.failing[at] = feedFailures{x.first, now, err.Kind}
	case len(f.failing) < feedStallsMax:
		if f.failing == nil {
			f.failing = map[feedPosition]feedFailures{}
		}
		f.failing[at] = feedFailures{s.Arrived, now, err.Kind}
	}
	f.tracked.Store(len(f.failing) > 0)
}

// searching records that a feed has got past the leader and the locks, and searches the engine.
func (f *feedStalls) searching(p kv.PartitionID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.searched == nil {
		f.searched = map[kv.PartitionID]kv.Instant{}
	}
	f.searched[p] = stopwatch()
}

// stalled returns one problem for each partition with a watch that has been failing for at least
// kv.FeedStalledAfter.
func (f *feedStalls) stalled(now kv.Instant) (found []kv.Problem) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.searched, func(_ kv.PartitionID, at kv.Instant) bool { return now-at > 2*feedRetryMax })
	longest := map[kv.PartitionID]feedFailures{}
	for at, x := range f.failing {
		switch other, ok := longest[at.partition]; {
		case now-x.last > feedRetryMax:
			delete(f.failing, at)
		case x.last >= x.first.Add(kv.FeedStalledAfter) && (!ok || x.first < other.first):
			longest[at.partition] = x
		}
	}
	f.tracked.Store(len(f.failing) > 0)
	for _, p := range slices.Sorted(maps.Keys(longest)) {
		x := longest[p]
		remedy := "check that the partition has a leader, and run kvcli locks to find a transaction that blocks the watch"
		// A search well after the stall began shows that requests still get past the leader and the
		// locks.
		if at, ok := f.searched[p]; ok && at > x.first+(x.last-x.first)/4 {
			remedy = "the search for its backlog takes too long; check this node's disk, CPUs and memory"
		}
		found = append(found, kv.Problem{Sort: kv.ProblemFeeds, Text: fmt.Sprintf(
			"a watch of partition %d has made no progress for %v (%v); %s",
			p, time.Duration(x.last-x.first).Round(time.Second), x.cause, remedy)})
	}
	return found
}
