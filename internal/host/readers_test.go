package host

import (
	"context"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/resource/pace"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/view"
)

// A page that waits for its turn is read when the pool closes, and at once.
func TestReadersCloseEndsRests(t *testing.T) {
	e, err := mvcc.Open(mvcc.Options{Dir: "state", FS: mvcc.NewMemFS(), CacheBytes: 1 << 20, MemTableBytes: 4 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	done := make(chan int, 100)
	clock := NewClock()
	r := &readers{engine: e, now: clock.Now, done: func(d []readDone) { done <- len(d) }}
	startReaders(r)
	rested := make(chan struct{})
	go func() {
		r.pacing.Pacer(pace.Scan, r.ending.Done()).Sleep(time.Hour)
		close(rested)
	}()
	var work []readWork
	for range 3 {
		q := &kv.Request{Partition: 7, Scan: &kv.Scan{Span: kv.Span{Start: kv.Key("a"), End: kv.Key("z")}}}
		work = append(work, readWork{read: &node.Read{Task: view.FollowerTask(1, q, 3, 5, 1, 1), Leaseless: true}})
	}
	if l := work[0].lane(); l != laneScan {
		t.Fatalf("a scan without a limit is in lane %d", l)
	}
	gone := &openRequest{}
	gone.answered.Store(true)
	q := &kv.Request{Partition: 7, Scan: &kv.Scan{Span: kv.Span{Start: kv.Key("a"), End: kv.Key("z")}}}
	unread := &node.Read{Task: view.FollowerTask(1, q, 3, 5, 1, 1), Leaseless: true}
	r.put(append(work, readWork{read: unread, request: gone}))
	closed := make(chan struct{})
	go func() {
		r.close()
		close(closed)
	}()
	select {
	case <-closed:
	case <-ctx.Done():
		t.Fatal("the pool does not close")
	}
	select {
	case <-rested:
	case <-ctx.Done():
		t.Fatal("a rest goes on in a closed pool")
	}
	if len(done) != 4 || unread.Result != nil || work[2].read.Result == nil {
		t.Errorf("%d pages of 4 are done; that which nobody waits for was read: %v", len(done), unread.Result != nil)
	}
}

// A read that has no caller anymore is skipped, and the idle time before it does not count as work.
func TestSkippedReadIsNotPaced(t *testing.T) {
	r := &readers{now: NewClock().Now, done: func([]readDone) {}}
	p := r.pacing.Pacer(pace.Scan, nil)
	p.Urgency = func(kv.Instant) float64 {
		t.Error("the worker ended a slice of work")
		return 1
	}
	time.Sleep(time.Millisecond) // longer than a slice
	gone := &openRequest{}
	gone.answered.Store(true)
	x := &worker{pace: p, chunk: []readWork{{read: &node.Read{}, request: gone}}}
	x.run(r)
}

func TestScansYieldOnlyInMidlife(t *testing.T) {
	for age, want := range map[time.Duration]float64{0: 1, unpacedFor: 0, 2 * overdueAfter: 1} {
		r := &readers{now: func() kv.Instant { return kv.Instant(age) }}
		if got := r.urgency(laneScan, 0); got != want {
			t.Errorf("after %v the urgency is %v, want %v", age, got, want)
		}
	}
}

// TestLookupsPassFeedsThatAreBehind checks that a call which needs a key's TTL does not wait in the lane
// whose reads can take seconds.
func TestLookupsPassFeedsThatAreBehind(t *testing.T) {
	for after, want := range map[kv.Timestamp]lane{99: laneScan, 98: laneFeed} {
		w := readWork{read: &node.Read{Task: &view.Task{At: 100, Scan: &kv.Scan{Feed: &kv.Feed{After: after}}}}}
		if got := w.lane(); got != want {
			t.Errorf("the changes in (%d, 100] are read in lane %d, want %d", after, got, want)
		}
	}
}

// Reads that wait for the disk are divided among the workers, and fast ones share a chunk again.
func TestChunksFollowTheDurationOfReads(t *testing.T) {
	r := &readers{}
	for _, c := range []struct {
		each time.Duration
		want int
	}{{time.Microsecond, readChunkMax}, {300 * time.Microsecond, 3}, {time.Hour, 1}, {time.Microsecond, readChunkMax}} {
		var chunk []readWork
		for range 50 {
			r.queues[laneShort] = make([]readWork, 100)
			chunk = r.take(nil, &worker{readTime: c.each})
		}
		if left := len(r.queues[laneShort]); len(chunk) != c.want || left != 100-c.want {
			t.Errorf("after reads of %v, a worker takes %d and leaves %d; want it to take %d", c.each, len(chunk), left, c.want)
		}
	}
}
