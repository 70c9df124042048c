package client_test

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"sync"
	"testing"

	"github.com/kvd-db/kvd/client"
)

// TestPairsOutliveTheirMessages keeps the results of concurrent reads, whose messages are large enough
// for pooled buffers, and checks them after those buffers have been reused.
func TestPairsOutliveTheirMessages(t *testing.T) {
	const rows = 600
	valueOf := func(key []byte) []byte { return bytes.Repeat(key, 100) }
	for name, scheme := range map[string]client.Scheme{
		"range": client.ByRange([]byte("k0050"), []byte("k0500")),
		"hash":  client.ByHash(3),
	} {
		t.Run(name, func(t *testing.T) {
			_, c, _ := scannable(t, scheme, 1)
			var keys [][]byte
			for i := range rows {
				keys = append(keys, fmt.Appendf(nil, "k%04d", i))
			}
			update(t, c, func(_ context.Context, tx *client.Tx) error {
				for _, k := range keys {
					tx.Put(k, valueOf(k))
				}
				return nil
			})

			var mu sync.Mutex
			var kept [][]client.Pair
			keep := func(pairs []client.Pair, want int, err error) {
				if err != nil || len(pairs) != want {
					t.Errorf("%d pairs, want %d: %v", len(pairs), want, err)
				}
				mu.Lock()
				defer mu.Unlock()
				kept = append(kept, pairs)
			}
			scan := func(found iter.Seq2[client.Pair, error], stopAt int) {
				var pairs []client.Pair
				for p, err := range found {
					if err != nil {
						t.Error(err)
						return
					}
					pairs = append(pairs, p)
					if len(pairs) == stopAt {
						break
					}
				}
				keep(pairs, stopAt, nil)
			}
			var readers sync.WaitGroup
			for range 8 {
				readers.Go(func() {
					ctx, all := t.Context(), client.Range{}
					scan(c.Scan(ctx, all, client.Limit(100)), 100)
					scan(c.Scan(ctx, all), rows)
					pairs, err := c.GetMany(ctx, keys[:100])
					keep(pairs, 100, err)
					err = c.View(ctx, func(ctx context.Context, s *client.Snapshot) error {
						scan(s.Scan(ctx, all), 30)
						scan(s.Scan(ctx, all), rows)
						return nil
					})
					keep(nil, 0, err)
					_, err = c.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
						scan(tx.Scan(ctx, all, client.Limit(100)), 100)
						scan(tx.Scan(ctx, all), rows)
						return nil
					})
					keep(nil, 0, err)
				})
			}
			readers.Wait()
			for _, pairs := range kept {
				for i, p := range pairs {
					if !bytes.Equal(p.Key, keys[i]) || !bytes.Equal(p.Value, valueOf(p.Key)) {
						t.Fatalf("pair %d of %d is %q with %q", i, len(pairs), p.Key, p.Value)
					}
				}
			}
		})
	}
}
