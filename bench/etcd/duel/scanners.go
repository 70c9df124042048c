package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/bench"
	"github.com/kvd-db/kvd/bench/ycsb"
)

// scanners runs background scans during a measurement.
type scanners struct {
	keys    int // number of loaded keys
	cancel  context.CancelFunc
	group   sync.WaitGroup
	began   time.Time
	done    atomic.Int64
	failed  atomic.Int64 // scans that failed or were incomplete
	once    sync.Once
	message string // description of the first failure
}

// startScanners starts the background scans of a contender.
func startScanners(ctx context.Context, t bench.Target, c contender, keys int) (*scanners, error) {
	s := &scanners{began: time.Now(), keys: keys}
	all, ok := t.(snapshotter)
	if !ok && c.snapshots > 0 {
		return nil, fmt.Errorf("%s does not support snapshots of a whole keyspace", c.side)
	}
	ctx, s.cancel = context.WithCancel(ctx)
	for i := range c.scanners {
		s.group.Go(func() { s.scanRanges(ctx, t, i) })
	}
	for range c.snapshots {
		s.group.Go(func() { s.snapshots(ctx, all) })
	}
	return s, nil
}

// scanRanges scans consecutive ranges of scanRows rows until ctx ends.
func (s *scanners) scanRanges(ctx context.Context, t bench.Target, number int) {
	count := max(1, s.keys/scanRows)
	for i := number; ctx.Err() == nil; i++ {
		first := uint64(i%count) * scanRows
		start, end := ycsb.AppendKey(nil, first, ycsb.Ordered), ycsb.AppendKey(nil, first+scanRows, ycsb.Ordered)
		rows, err := t.Scan(ctx, start, end, scanRows)
		want := min(scanRows, s.keys)
		s.scanned(ctx, len(rows) == want, len(rows), want, err)
	}
}

// snapshots repeatedly scans the whole keyspace. A scan may return more than the loaded keys, such
// as those that settleRound writes.
func (s *scanners) snapshots(ctx context.Context, t snapshotter) {
	for ctx.Err() == nil {
		rows, err := t.scanAll(ctx)
		s.scanned(ctx, rows >= s.keys, rows, s.keys, err)
	}
}

// scanned records the result of a scan. It ignores a scan that the end of the round canceled.
func (s *scanners) scanned(ctx context.Context, whole bool, rows, want int, err error) {
	switch {
	case ctx.Err() != nil:
	case err != nil || !whole:
		s.failed.Add(1)
		s.once.Do(func() { s.message = fmt.Sprintf("%d rows of %d, error: %v", rows, want, err) })
		pause(ctx, 5*time.Millisecond)
	default:
		s.done.Add(1)
	}
}

// stop ends the scans and returns the completed scans per second.
func (s *scanners) stop() float64 {
	elapsed := time.Since(s.began)
	s.cancel()
	s.group.Wait()
	return float64(s.done.Load()) / elapsed.Seconds()
}
