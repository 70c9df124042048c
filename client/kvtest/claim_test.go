package kvtest_test

import (
	"cmp"
	"context"
	"errors"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
)

// A claim holds up the other writers of its key. It lasts for 100 ms at least unless it is
// released, so one earlier commit proves the release. A slow round is repeated.
func TestTransactionWithoutCommitReleasesItsClaims(t *testing.T) {
	nodes, ctx, key := kvtest.NewServer(t), t.Context(), []byte("hot")
	c, other := nodes.Client(), nodes.Client()
	_, err := c.Put(ctx, key, []byte("v"))
	succeed(t, err)
	for name, result := range map[string]error{"an error": errors.New("gave up"), "no write": nil} {
		for end, released := time.Now().Add(time.Minute), false; !released; {
			if time.Now().After(end) {
				t.Fatalf("the claim outlasts a transaction that ends with %s", name)
			}
			begun := time.Now()
			if _, err := c.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
				_, err := tx.GetForUpdate(ctx, key)
				succeed(t, err)
				return result
			}); err != result {
				t.Fatal(err)
			}
			_, err := other.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
				p, err := tx.Get(ctx, key)
				succeed(t, err) // the release has deleted nothing
				tx.Put(key, p.Value)
				return nil
			})
			succeed(t, err)
			released = time.Since(begun) < 100*time.Millisecond
		}
	}
}

func TestGetManyForUpdateReadsLikeGetMany(t *testing.T) {
	c, ctx := kvtest.NewServer(t).Client(), t.Context()
	succeed(t, c.Admin().CreateKeyspace(ctx, "two", client.ByRange([]byte("m"))))
	c = c.In("two")
	keys := func(names string) (all [][]byte) {
		for _, name := range names {
			all = append(all, []byte{byte(name)})
		}
		return all
	}
	for _, k := range keys("abyz") {
		_, err := c.Put(ctx, k, k)
		succeed(t, err)
	}
	for _, before := range []string{"", "a", "b", "z"} {
		for _, read := range [][2]string{{"", ""}, {"", "ab"}, {"a", ""}, {"aa", "ba"}, {"zay", "bc"}, {"c", "az"}} {
			_, err := c.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
				_, err := tx.GetMany(ctx, keys(before)...)
				succeed(t, err)
				found, err := tx.GetManyForUpdate(ctx, keys(read[0]), keys(read[1])...)
				succeed(t, err)
				got := ""
				for _, p := range found {
					got += cmp.Or(string(p.Value), "c")
				}
				if got != read[0]+read[1] {
					t.Errorf("after reading %q, %q returned %q", before, read, got)
				}
				return nil
			})
			succeed(t, err)
		}
	}
}
