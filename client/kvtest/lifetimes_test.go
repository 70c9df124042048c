package kvtest_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/kv"
)

func TestOneCommitGivesOneExpiry(t *testing.T) { oneCommitGivesOneExpiry(t) }

// Every pair of writes in one commit leaves the expiry that it leaves in two commits.
func oneCommitGivesOneExpiry(t testing.TB) {
	c, ctx := kvtest.NewServer(t).Client(), t.Context()
	api := client.Internal.Delegate(c.Admin().Router())
	lease := func() client.WriteOption {
		l, err := c.GrantLease(ctx, time.Hour)
		succeed(t, err)
		return client.WithLease(l)
	}
	type write func(*client.Tx, []byte)
	writes := []write{(*client.Tx).Delete, func(tx *client.Tx, k []byte) { tx.DeleteRange(client.Key(k)) }}
	keep := client.KeepTTL()
	for _, o := range [][]client.WriteOption{nil, {keep}, {client.WithTTL(time.Hour)}, {keep, client.WithTTL(2 * time.Hour)}, {keep, lease()}} {
		writes = append(writes,
			func(tx *client.Tx, k []byte) { tx.Put(k, []byte("7"), o...) },
			func(tx *client.Tx, k []byte) { succeed(t, api.AddIn(ctx, tx, k, 1, o...)) })
	}
	// commit writes one key for each pair of writes.
	commit := func(prefix string, do func(tx *client.Tx, k []byte, first, second write)) client.Timestamp {
		done, err := c.Update(ctx, func(_ context.Context, tx *client.Tx) error {
			for i, first := range writes {
				for j, second := range writes {
					do(tx, fmt.Appendf(nil, "%s%d,%d", prefix, i, j), first, second)
				}
			}
			return nil
		})
		succeed(t, err)
		return done.Timestamp
	}
	held := lease()
	for _, prefix := range []string{"a", "b"} {
		commit(prefix, func(tx *client.Tx, k []byte, _, _ write) { tx.Put(k, []byte("3"), client.WithTTL(5*time.Hour), held) })
	}
	together := commit("a", func(tx *client.Tx, k []byte, first, second write) { first(tx, k); second(tx, k) })
	commit("b", func(tx *client.Tx, k []byte, first, _ write) { first(tx, k) })
	apart := commit("b", func(tx *client.Tx, k []byte, _, second write) { second(tx, k) })

	surplus := map[string]int{}
	for p, err := range c.In(kv.KeyspaceExpiry).Scan(ctx, client.All()) {
		succeed(t, err)
		e, bad := kv.DecodeExpiry(p.Key, p.Value, p.Version)
		if sign := map[client.Timestamp]int{together: 1, apart: -1}[e.Version]; bad == nil && len(e.Key) > 0 && sign != 0 {
			surplus[fmt.Sprintf("writes %s: TTL %v, lease %d", []byte(e.Key[kv.KeyspacePrefixBytes+1:]), e.TTL.Round(time.Hour), e.Lease)] += sign
		}
	}
	if len(surplus) < len(writes) {
		t.Errorf("the index has only %d entries", len(surplus))
	}
	for entry, n := range surplus {
		if n != 0 {
			t.Errorf("%s: one commit has %d more of this entry than two", entry, n)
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
