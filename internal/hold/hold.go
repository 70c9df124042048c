// Package hold suspends the automatic compaction of a revisioned keyspace while its history is copied.
package hold

import (
	"context"
	"sync"

	"github.com/kvd-db/kvd/kv"
)

// renewEvery lets a hold survive several lost requests.
const renewEvery = kv.CompactionHold / 5

// Compaction passes requests for a hold to ask, until ctx ends or release is called. They may fail:
// the copy must cope with the compactions of clients in any case.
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
