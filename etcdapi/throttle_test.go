package etcdapi

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/internal/memory"
)

// TestRejectedBurstsAreThrottled covers a connection that holds no memory, because other work has
// taken all of it. The clock is synctest's.
func TestRejectedBurstsAreThrottled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newWatchMemory(memory.New(1 << 20))
		var b burstThrottle
		open := func(address string, calls int) time.Duration {
			began := time.Now()
			for range calls {
				b.wait(address, m.rejecting())
				if _, err := m.admit(t.Context(), 2<<20); err == nil {
					t.Fatal("a call was admitted beyond the budget")
				}
			}
			return time.Since(began)
		}
		if took := open("flood", burstCalls+100); took != 100*rejectEvery {
			t.Errorf("100 calls beyond a burst waited for %v", took)
		}
		if took := open("other", burstCalls); took != 0 {
			t.Errorf("the calls of another connection waited for %v", took)
		}
		time.Sleep(time.Second)
		if m.rejecting() || open("flood", burstCalls) != 0 {
			t.Error("the throttling outlasted the burst")
		}
	})
}
