package main

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/internal/load/ycsb"
)

// scanners runs background scans during a measurement.
type scanners struct {
	keys    int // number of loaded keys
	cancel  context.CancelFunc
	group   sync.WaitGroup
	began   time.Time
	done    atomic.Int64
	failed  atomic.Int64 // scans that failed or were incomplete
	millis  []float64    // the times of the first scanner's ranges; valid after stop
	once    sync.Once
	message string // description of the first failure
}

// startScanners starts the background scans of a contender.
func startScanners(ctx context.Context, t load.Target, c contender, keys int) (*scanners, error) {
	s := &scanners{began: time.Now(), keys: keys}
	all, ok := t.(snapshotter)
	if !ok && c.snapshots > 0 {
		return nil, fmt.Errorf("%s does not support snapshots of a whole keyspace", c.side)
	}
	ctx, s.cancel = context.WithCancel(ctx)
	for i := range c.scanners {
		s.group.Go(func() { s.scanRanges(ctx, t, i, cmp.Or(c.scanRows, scanRows)) })
	}
	for range c.snapshots {
		s.group.Go(func() { s.snapshots(ctx, all) })
	}
	return s, nil
}

// scanRanges scans consecutive ranges of scanRows rows until ctx ends.
func (s *scanners) scanRanges(ctx context.Context, t load.Target, number, scanRows int) {
	count := max(1, s.keys/scanRows)
	for i := number; ctx.Err() == nil; i++ {
		first := uint64(i % count * scanRows)
		start, end := ycsb.AppendKey(nil, first, ycsb.Ordered), ycsb.AppendKey(nil, first+uint64(scanRows), ycsb.Ordered)
		began := time.Now()
		rows, err := t.Scan(ctx, start, end, scanRows)
		if number == 0 && err == nil {
			s.millis = append(s.millis, 1000*time.Since(began).Seconds())
		}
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

var scanPoints = []point{besideScans(100), besideScans(1000), besideScans(100_000)}

// besideScans returns a point that measures scans and 64 writers beside each other. It needs at least as
// many keys as a scan has rows.
func besideScans(rows int) point {
	what := fmt.Sprintf("scans of %d rows", rows)
	return point{
		group: groupScans, name: fmt.Sprint("busyscan", rows), title: "puts, 64 workers, 100 B, beside " + what, workload: "put", workers: 64,
		contenders: []contender{
			{label: "etcd, with scans", side: "etcd", scanners: 1, scanRows: rows},
			{label: "kvd, with scans", side: "kvd", space: spaceRange8, scanners: 1, scanRows: rows},
			{label: "kvd, alone", side: "kvd", space: spaceRange8},
		},
		comparisons: []comparison{
			{text: "p50 in ms of " + what, metric: scanMS, of: 1},
			{text: "puts/s beside " + what, metric: opsPerSecond, of: 1},
			{text: "put p99 in ms beside " + what, metric: p99MS, of: 1},
			{text: "put p99 in ms beside " + what + ", against alone", metric: p99MS, of: 1, to: 2},
		},
	}
}
