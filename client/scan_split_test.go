package client_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// scannable is a client of a new keyspace with so many keys.
func scannable(t *testing.T, s client.Scheme, n int) (w *world, c *client.Client, keys []string) {
	w, c = opened(t)
	if err := c.Admin().CreateKeyspace(t.Context(), "scanned", s); err != nil {
		t.Fatal(err)
	}
	for i := range n {
		keys = append(keys, fmt.Sprintf("k%04d", i))
	}
	c = c.In("scanned")
	if _, err := c.Update(t.Context(), func(_ context.Context, tx *client.Tx) error {
		for _, k := range keys {
			tx.Put([]byte(k), []byte(k))
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return w, c, keys
}

func wantScan(t *testing.T, c *client.Client, r client.Range, want []string, opts ...client.ScanOption) {
	t.Helper()
	var got []string
	for p, err := range c.Scan(t.Context(), r, opts...) {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, string(p.Key))
	}
	if !slices.Equal(got, want) {
		t.Fatalf("%q: %v, want %v", r, got, want)
	}
}

// Partitions split just when a page is asked of them.
func TestScansWhilePartitionsSplit(t *testing.T) {
	for seed := range uint64(12) {
		w, c, keys := scannable(t, []client.Scheme{client.ByRange(), client.ByHash(3)}[seed%2], 200)
		rng, cuts := rand.New(rand.NewPCG(seed, 1)), rand.New(rand.NewPCG(seed, 2))
		w.do(func() {
			w.fault = func(_ *node, q *kv.Request) fault {
				at := w.keyspaces[1].FullKey([]byte(keys[cuts.IntN(len(keys))]))
				if p := w.part(q.Partition); p.d.Span.Contains(at) && string(p.d.Span.Start) != string(at) && cuts.IntN(2) == 0 {
					w.split(at)
				}
				return none
			}
		})
		for range 20 {
			from, to, limit := rng.IntN(50), 150+rng.IntN(50), 1+rng.IntN(100)
			r, want := client.Range{Start: []byte(keys[from]), End: []byte(keys[to])}, slices.Clone(keys[from:to])
			var opts []client.ScanOption
			if rng.IntN(2) == 0 {
				opts = append(opts, client.Reverse())
				slices.Reverse(want)
			}
			wantScan(t, c, r, want[:limit], append(opts, client.Limit(limit))...)
			wantScan(t, c, r, want, opts...)
			if n, err := c.Count(t.Context(), r, opts...); err != nil || n != int64(len(want)) {
				t.Fatalf("%q has %d keys, %v", r, n, err)
			}
		}
	}
}

// A bucket with more than its share of a short scan is asked once more, and nobody draws.
func TestUnevenBucketsNeedNoDraw(t *testing.T) {
	w, c, keys := scannable(t, client.ByHash(8), 400)
	keys = slices.DeleteFunc(keys, func(k string) bool {
		if kv.Bucket([]byte(k), 8) == 0 {
			return false
		}
		if _, err := c.Delete(t.Context(), []byte(k)); err != nil {
			t.Fatal(err)
		}
		return true
	})
	asked := map[bool]int{}
	w.do(func() {
		w.fault = func(_ *node, q *kv.Request) fault {
			asked[q.Scan.Newest]++
			return none
		}
	})
	wantScan(t, c, client.All(), keys[:30], client.Limit(30))
	w.do(func() {
		if asked[true] != 9 || asked[false] != 0 {
			t.Errorf("%d pages of newest versions, and %d others", asked[true], asked[false])
		}
	})
}
