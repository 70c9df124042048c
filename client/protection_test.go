package client_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// The extensions of a retry's claims end with the chosen time, the attempt or its client.
func TestProtectionEnds(t *testing.T) {
	const lasts, extensionsMax = 2 * time.Second, 8
	for name, x := range map[string]struct {
		end     func(*client.Client, *client.Tx)
		further int64 // the most extensions after that
	}{
		"abandoned":   {func(*client.Client, *client.Tx) {}, extensionsMax + 1},
		"rolled back": {func(_ *client.Client, tx *client.Tx) { _ = tx.Rollback(context.Background()) }, 1},
		"closed":      {func(c *client.Client, _ *client.Tx) { _ = c.Close() }, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, c, _ := claiming(t)
			ctx, key := t.Context(), []byte("a")
			var extensions atomic.Int64
			w.do(func() {
				w.fault = func(_ *node, q *kv.Request) fault {
					if q.Read != nil && q.Read.Protect != nil && q.Read.Protect.Extend {
						extensions.Add(1)
					}
					return none
				}
			})
			tx, _ := c.Begin(ctx, client.WithProtection(lasts))
			_, _ = tx.Get(ctx, key)
			_, _ = c.Put(ctx, key, nil)
			tx.Put(key, nil)
			if _, err := tx.Commit(ctx); !errors.Is(err, client.ErrConflict) {
				t.Fatalf("the first attempt returned %v", err)
			}
			tx, _ = tx.Again(ctx)
			defer tx.Rollback(ctx)
			_, _ = tx.Get(ctx, key)
			x.end(c, tx)
			before := extensions.Load()
			time.Sleep(lasts + time.Second)
			if n := extensions.Load() - before; n > x.further {
				t.Errorf("%d extensions followed, want at most %d", n, x.further)
			}
		})
	}
}

func TestProtectionHasALimit(t *testing.T) {
	_, c := opened(t)
	for _, d := range []time.Duration{-time.Second, 0, client.ProtectionMax + 1} {
		_, begin := c.Begin(t.Context(), client.WithProtection(d))
		_, update := c.Update(t.Context(), nil, client.WithProtection(d))
		if !errors.Is(begin, client.ErrInvalid) || !errors.Is(update, client.ErrInvalid) {
			t.Errorf("%v: Begin returned %v, and Update %v", d, begin, update)
		}
	}
}
