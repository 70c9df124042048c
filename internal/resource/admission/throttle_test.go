package admission

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/tap"

	"github.com/kvd-db/kvd/internal/resource/memory"
)

// TestRejectedBurstsAreThrottled covers a connection that holds no memory, because other work has
// taken all of it. The clock is synctest's.
func TestRejectedBurstsAreThrottled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		budget := memory.New(16 << 20)
		bulk := budget.Open(memory.Bulk)
		bulk.Force(16 << 20)
		b := NewTap(budget, nil, map[string]bool{"watch": true}, budget.RejectsStanding)
		var read func()
		b.delayRead = func(_ net.Addr, wait func()) { read = wait }
		start := func(client net.Addr, calls int) time.Duration {
			began := time.Now()
			for range calls {
				ctx, end := context.WithCancel(peer.NewContext(t.Context(), &peer.Peer{LocalAddr: client}))
				read = func() {}
				arrived := time.Now()
				if err := b.Admit(ctx, &tap.Info{FullMethodName: "watch"}); err != nil || time.Since(arrived) != 0 {
					t.Fatalf("the tap handler slept for %v, and returned %v", time.Since(arrived), err)
				}
				read()
				if held, err := budget.TryTake(2 << 20); err == nil {
					held.Release()
				}
				end()
				synctest.Wait()
			}
			return time.Since(began)
		}
		flood, other := &net.TCPAddr{Port: 1}, &net.TCPAddr{Port: 2}
		if took := start(flood, burstCalls+100); took != 100*rejectEvery {
			t.Errorf("100 calls beyond a burst waited for %v", took)
		}
		if took := start(other, burstCalls); took != 0 {
			t.Errorf("the calls of another connection waited for %v", took)
		}
		bulk.Release()
		time.Sleep(time.Second)
		if took := start(flood, 10*burstCalls); took != 0 || len(b.open) != 0 {
			t.Errorf("with memory available, calls waited for %v, and %d connections are still counted", took, len(b.open))
		}
	})
}
