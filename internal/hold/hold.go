// Package hold suspends the automatic compaction of a revisioned keyspace while its history is
// copied.
package hold

import (
	"context"
	"sync"

	"github.com/kvd-db/kvd/kv"
)

// renewEvery is the interval between requests to suspend compaction. It is short enough that the
// suspension survives several lost requests.
const renewEvery = kv.CompactionHold / 5

// Compaction suspends automatic compaction until ctx is done or release is called, by periodically
// sending a request through ask. Failures are ignored, because the caller must cope with
// compactions that clients request anyway.
func Compaction(ctx context.Context, ask func(context.Context, *kv.Revised)) (release func()) {
	ctx, cancel := context.WithCancel(ctx)
	var group sync.WaitGroup
	group.Go(func() {
		for ctx.Err() == nil {
			round, end := context.WithTimeout(ctx, renewEvery)
			ask(round, &kv.Revised{State: &kv.StateQuery{Hold: true}})
			<-round.Done()
			end()
		}
	})
	return func() {
		cancel()
		group.Wait()
	}
}
