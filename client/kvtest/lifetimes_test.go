package kvtest_test

import (
	"cmp"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

func TestOneCommitGivesOneExpiry(t *testing.T) { oneCommitGivesOneExpiry(t) }

// Every pair of writes in one commit leaves the expiry that it leaves in two commits.
func oneCommitGivesOneExpiry(t testing.TB) {
	c, ctx := kvtest.NewServer(t).Client(), t.Context()
	lease := func() client.WriteOption {
		l, err := c.GrantLease(ctx, time.Hour)
		succeed(t, err)
		return client.WithLease(l)
	}
	type write func(*client.Tx, []byte)
	writes := []write{func(tx *client.Tx, k []byte) { tx.Delete(k) }, func(tx *client.Tx, k []byte) { tx.DeleteRange(client.Key(k)) }}
	keep := client.KeepTTL()
	for _, o := range [][]client.WriteOption{nil, {client.NoTTL()}, {keep}, {client.WithTTL(time.Hour)}, {keep, client.WithTTL(2 * time.Hour)}, {keep, lease()}} {
		writes = append(writes,
			func(tx *client.Tx, k []byte) { tx.Put(k, []byte("7"), o...) },
			func(tx *client.Tx, k []byte) { tx.Add(k, 1, o...) })
	}
	// commit writes one key for each pair of writes.
	commit := func(prefix string, do func(tx *client.Tx, k []byte, first, second write)) {
		_, err := c.Update(ctx, func(_ context.Context, tx *client.Tx) error {
			for i, first := range writes {
				for j, second := range writes {
					do(tx, fmt.Appendf(nil, "%s%d,%d", prefix, i, j), first, second)
				}
			}
			return nil
		})
		succeed(t, err)
	}
	held := lease()
	for _, prefix := range []string{"a", "b"} {
		commit(prefix, func(tx *client.Tx, k []byte, _, _ write) { tx.Put(k, []byte("3"), client.WithTTL(5*time.Hour), held) })
	}
	commit("a", func(tx *client.Tx, k []byte, first, second write) { first(tx, k); second(tx, k) })
	commit("b", func(tx *client.Tx, k []byte, first, _ write) { first(tx, k) })
	commit("b", func(tx *client.Tx, k []byte, _, second write) { second(tx, k) })

	results := map[byte][]string{}
	r := c.Admin().Router()
	ks, _ := r.Keyspace(ctx, "default")
	scan := r.Scan(ctx, router.ScanQuery{Keyspace: ks, Lifetimes: true})
	defer scan.Close()
	for {
		row, more, err := scan.Next()
		if err != nil {
			t.Fatal(err)
		}
		if !more {
			break
		}
		key, life := ks.UserKey(row.Key), cmp.Or(row.Life, &kv.RowLifetime{})
		results[key[0]] = append(results[key[0]], fmt.Sprintf("writes %s: %s, TTL %v, lease %d", key[1:], row.Value, life.TTL, life.Lease))
	}
	together, apart := results['a'], results['b']
	if len(together) < len(writes) || len(together) != len(apart) {
		t.Fatalf("one commit leaves %d keys, and two leave %d", len(together), len(apart))
	}
	for i := range together {
		if together[i] != apart[i] {
			t.Errorf("one commit: %s; two: %s", together[i], apart[i])
		}
	}
}

// A counter that starts over counts as 0 for its bounds too, even before the expired key is deleted.
func TestBoundsOfAnExpiredCounter(t *testing.T) {
	t.Parallel()
	c, ctx, key := kvtest.NewServer(t).Client(), t.Context(), []byte("stock")
	add := func(delta int64, want client.Expect) (int64, error) {
		sum, _, err := c.Add(ctx, key, delta, client.If(want), client.KeepTTL(), client.WithTTL(time.Hour))
		return sum, err
	}
	_, err := c.Put(ctx, key, []byte("5"), client.WithTTL(time.Second))
	for err == nil {
		var sum int64
		if sum, err = add(0, client.AtLeast(5)); err == nil && sum != 5 {
			t.Fatalf("the counter was at least 5, but adding 0 gave %d", sum)
		}
	}
	if kv.KindOf(err) != kv.Expectation {
		t.Fatal(err)
	}
	if sum, err := add(1, client.AtMost(0)); sum != 1 || err != nil {
		t.Errorf("the first addition after the expiry gave %d, %v", sum, err)
	}
}
