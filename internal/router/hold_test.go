package router

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// collectingCore keeps the hold of one client. Its ceiling follows the clock unless that hold stops it.
type collectingCore struct {
	lone
	held atomic.Uint64
}

func timestampAgo(d time.Duration) kv.Timestamp {
	return kv.MakeTimestamp(time.Now().Add(-d).UnixMilli(), 0)
}

func (c *collectingCore) Observed() kv.Timestamp { return timestampAgo(0) }

func (c *collectingCore) Admin(ctx context.Context, q *kv.AdminRequest) (*kv.AdminResponse, error) {
	if q.Hold == nil {
		return c.lone.Admin(ctx, q)
	}
	ceiling := timestampAgo(kv.RetentionMin)
	if held := kv.Timestamp(c.held.Load()); held != 0 {
		ceiling = min(ceiling, held)
	}
	if at := q.Hold.Timestamp; at == 0 || at >= ceiling {
		c.held.Store(uint64(at))
	}
	return &kv.AdminResponse{Hold: &kv.HoldAnswer{Oldest: ceiling}}, nil
}

// TestRefusedHoldsHideNoOther keeps a snapshot open while the client reads, again and again, just below
// the ceiling. One of those reads is always its oldest timestamp, and is always refused.
func TestRefusedHoldsHideNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core := &collectingCore{lone: lone{topology: whole}}
		r := New(Config{Local: core, Log: slog.New(slog.DiscardHandler)})
		defer r.Close()
		at := timestampAgo(0)
		defer r.Hold(at).Release()
		for range 100 {
			r.observe(timestampAgo(0))
			read := r.Hold(timestampAgo(kv.RetentionMin + time.Second))
			time.Sleep(700 * time.Millisecond)
			read.Release()
		}
		if held := kv.Timestamp(core.held.Load()); held == 0 || held > at {
			t.Errorf("the snapshot at %v is not protected: the core holds %v", at, held)
		}
	})
}
