package client

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/kvd-db/kvd/kv"
)

// Only the read that chooses a view's timestamp runs alone.
func TestReadsThatWaitedForTheTimestampRunTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const reads, chosen = 10, 7
		v := &view{drawing: make(chan struct{}, 1), holding: holding{closed: true}} // a closed view needs no router
		respond := make(chan struct{})
		var without, with atomic.Int32
		var all sync.WaitGroup
		for range reads {
			all.Go(func() {
				_ = v.read(t.Context(), func(at Timestamp) (Timestamp, *kv.Error) {
					if at == chosen {
						with.Add(1)
					} else {
						without.Add(1)
					}
					<-respond
					return chosen, nil
				})
			})
		}
		synctest.Wait()
		respond <- struct{}{}
		synctest.Wait()
		if without.Load() != 1 || with.Load() != reads-1 {
			t.Errorf("after one response, %d reads have started without the timestamp, and %d with it", without.Load(), with.Load())
		}
		close(respond)
		all.Wait()
	})
}
