package router

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/internal/resource/overload"
	"github.com/kvd-db/kvd/kv"
)

// committing is a node that commits every write at once.
type committing struct{ lone }

func (*committing) Submit(batch []*kv.Submission) {
	for _, s := range batch {
		s.Caller.Answer(&kv.Response{Timestamp: 100, Term: 3}, nil)
	}
}

// limiting is a node that takes 100 ms to refuse every write for its user's limit.
type limiting struct{ lone }

func (*limiting) Submit(batch []*kv.Submission) {
	refusal := kv.Errorf(kv.Unavailable, "over the limit")
	refusal.What = kv.MemoryLimit
	refusal.LimitValue = 1
	for _, s := range batch {
		time.AfterFunc(100*time.Millisecond, func() { s.Caller.Answer(nil, refusal) })
	}
}

func TestLimitedWriteNeverEndsAmbiguous(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(Config{Local: &limiting{lone{topology: whole}}, Log: slog.New(slog.DiscardHandler)})
		defer r.Close()
		for timeout := 150 * time.Millisecond; timeout < 3*time.Second; timeout += 25 * time.Millisecond {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			if _, err, _ := r.put(ctx); kv.KindOf(err) != kv.Unavailable {
				t.Errorf("with a timeout of %v: %v", timeout, err)
			}
			cancel()
		}
	})
}

type limitedUser struct{}

// limitGate makes the calls of a limited user wait until they end.
type limitGate struct{ Gate }

func (limitGate) Admit(ctx context.Context, q *kv.Request, _ kv.KeyspaceID) (Pass, *kv.Error) {
	if ctx.Value(limitedUser{}) != nil {
		<-ctx.Done()
	}
	return openPass{q}, nil
}

type openPass struct{ q *kv.Request }

func (p openPass) Request() *kv.Request                                       { return p.q }
func (openPass) Review(a *kv.Response, e *kv.Error) (*kv.Response, *kv.Error) { return a, e }
func (openPass) End()                                                         {}

// A node's own client has one budget for all users.
func TestLimitedUserHoldsNoToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		defer func(was time.Time) { processStart = was }(processStart)
		processStart = time.Now().Add(-time.Hour)
		r := New(Config{Local: &committing{lone{topology: whole}}, Gate: limitGate{}, Log: slog.New(slog.DiscardHandler)})
		defer r.Close()
		r.budgets.use(func(all *overload.Budgets, now kv.Instant) { // leaves one token
			q := &kv.Request{Partition: 2, Commit: &kv.Commit{Writes: []kv.Write{{Kind: kv.WritePut, Key: key}}}}
			all.Settle(now, 1, q, overload.Wait{}, kv.Errorf(kv.Unavailable, "busy").WithRetryAfter(time.Second))
			all.Settle(now, 1, q, overload.Wait{}, nil)
		})
		ctx, cancel := context.WithCancel(context.WithValue(t.Context(), limitedUser{}, true))
		var limited sync.WaitGroup
		defer limited.Wait()
		defer cancel()
		limited.Go(func() { r.put(ctx) })
		synctest.Wait()
		began := time.Now()
		if _, err, _ := r.put(t.Context()); err != nil || time.Since(began) > 0 {
			t.Errorf("another user's write has waited %v of simulated time, and ended with %v", time.Since(began), err)
		}
	})
}
