package router

import (
	"context"
	"sync"

	"github.com/kvd-db/kvd/kv"
)

// compactionHoldEvery is the interval between requests to suspend compaction. It is short enough that
// the suspension survives several lost requests.
const compactionHoldEvery = kv.CompactionHold / 5

// HoldCompaction suspends automatic compaction until ctx is done or release is called, by periodically
// sending a request through ask. Failures are ignored, because the caller must cope with
// compactions that clients request anyway.
func HoldCompaction(ctx context.Context, ask func(context.Context, *kv.RevisionedRequest)) (release func()) {
	ctx, cancel := context.WithCancel(ctx)
	var group sync.WaitGroup
	group.Go(func() {
		for ctx.Err() == nil {
			round, end := context.WithTimeout(ctx, compactionHoldEvery)
			ask(round, &kv.RevisionedRequest{State: &kv.StateQuery{Hold: true}})
			<-round.Done()
			end()
		}
	})
	return func() {
		cancel()
		group.Wait()
	}
}
