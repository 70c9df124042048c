package kvtest_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/kv"
)

// One client splits partitions and rewrites all keys at once, in turns. Each scan of another one has all keys, of one transaction.
func TestScansAreExactUnderSplits(t *testing.T) {
	t.Parallel()
	nodes, ctx := kvtest.NewCluster(t, 3), t.Context()
	var keys []string
	for i := range 120 {
		keys = append(keys, fmt.Sprintf("k%03d", i))
	}
	for name, scheme := range map[string]client.Scheme{"ranged": client.ByRange(), "hashed": client.ByHash(2)} {
		writer, reader := nodes.Client().In(name), nodes.Client().In(name)
		rewrite := func() error {
			_, err := writer.Update(ctx, func(_ context.Context, tx *client.Tx) error {
				for _, k := range keys {
					tx.Put([]byte(k), make([]byte, 3000)) // several pages
				}
				return nil
			})
			return err
		}
		if err := errors.Join(writer.Admin().CreateKeyspace(ctx, name, scheme), rewrite()); err != nil {
			t.Fatal(err)
		}
		done := make(chan error, 1)
		go func() {
			var err error
			for i := 1; i <= 6 && err == nil; i++ {
				_, err = writer.Admin().Split(ctx, []byte(keys[i*47%len(keys)]))
				err = errors.Join(err, rewrite())
			}
			done <- err
		}()
		for last := false; !last && !t.Failed(); {
			last = len(done) > 0
			scanEveryWay(t, reader, keys)
		}
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
}

func scanEveryWay(t *testing.T, c *client.Client, keys []string) {
	scan := func(want []string, opts ...client.ScanOption) {
		var got []string
		versions := map[kv.Timestamp]bool{}
		for p, err := range c.Scan(t.Context(), client.All(), opts...) {
			if err != nil {
				t.Error(err)
			}
			got, versions[p.Version] = append(got, string(p.Key)), true
		}
		if !slices.Equal(got, want) || len(versions) != 1 {
			t.Errorf("%s: %v of the transactions %v, want %v", c.Keyspace(), got, versions, want)
		}
	}
	back := slices.Clone(keys)
	slices.Reverse(back)
	scan(keys[:70], client.Limit(70))
	scan(back[:70], client.Limit(70), client.Reverse())
	scan(keys)
	scan(back, client.Reverse())
	if n, err := c.Count(t.Context(), client.All()); err != nil || n != int64(len(keys)) {
		t.Errorf("%s has %d keys, %v", c.Keyspace(), n, err)
	}
}
