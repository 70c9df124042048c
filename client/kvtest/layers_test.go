package kvtest_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/kv"
)

func TestCallsForLayers(t *testing.T) {
	c := kvtest.NewServer(t).Client()
	succeed(t, c.Admin().CreateKeyspace(t.Context(), "hash", client.ByHash(3)))
	succeed(t, c.Admin().CreateKeyspace(t.Context(), "range", client.ByRange([]byte("b/a"), []byte("k/05"))))
	for _, name := range []string{"hash", "range"} {
		t.Run("list "+name, func(t *testing.T) { testTxList(t, c.In(name)) })
		t.Run("list conflicts "+name, func(t *testing.T) { testTxListConflicts(t, c.In(name)) })
		t.Run("timestamp "+name, func(t *testing.T) { testTxTimestamp(t, c.In(name)) })
		t.Run("delete "+name, func(t *testing.T) { testDeleteInBatches(t, c.In(name)) })
	}
	t.Run("delete many small keys", func(t *testing.T) {
		keys := numberedKeys(9000, 8)
		putAll(t, c, keys...)
		var reports []int64
		n, err := c.DeleteInBatches(t.Context(), client.All(), func(n int64, _ client.Range) { reports = append(reports, n) })
		if !slices.Equal(reports, []int64{4096, 8192, 9000}) {
			t.Errorf("the progress was %v", reports)
		}
		if left := collect(t, c.Scan(t.Context(), client.All())); err != nil || n != int64(len(keys)) || len(left) > 0 {
			t.Errorf("deleted %d keys and left %d: %v", n, len(left), err)
		}
	})
}

// testTxList compares listings of several pages with scans of the same transaction.
func testTxList(t *testing.T, c *client.Client) {
	ctx, rng := t.Context(), rand.New(rand.NewPCG(1, 2))
	word := func(most int) (b []byte) {
		for range 1 + rng.IntN(most) {
			b = append(b, "ab/\xff"[rng.IntN(4)])
		}
		return b
	}
	var keys []string
	for range 400 {
		keys = append(keys, string(word(6)))
	}
	putAll(t, c, keys...)
	for i := range 60 {
		tx, err := c.Begin(ctx)
		succeed(t, err)
		if i%3 == 0 {
			tx.DeletePrefix(word(2))
		}
		for range i {
			tx.Put(word(6), nil)
			tx.Delete(word(4))
		}
		var opts []client.ScanOption
		if i%2 == 0 {
			opts = append(opts, client.Reverse())
		}
		delimiter := []string{"/", "\xff"}[rng.IntN(2)]
		var got, want []string
		for _, p := range collect(t, tx.Scan(ctx, client.All(), opts...)) {
			want = append(want, strings.SplitAfter(string(p.Key), delimiter)[0])
		}
		if want = slices.Compact(want); i%5 == 0 {
			opts, want = append(opts, client.StartAfter([]byte(want[2])), client.Limit(9)), want[3:12]
		}
		for e, err := range tx.List(ctx, nil, []byte(delimiter), opts...) {
			succeed(t, err)
			got = append(got, string(e.Key))
			tx.Put(word(6), nil) // the listing must not see this
		}
		if succeed(t, tx.Rollback(ctx)); !slices.Equal(got, want) {
			t.Fatalf("listing %d:\n got %q\nwant %q", i, got, want)
		}
	}
}

// testTxListConflicts commits while a listing is open at its first entry.
func testTxListConflicts(t *testing.T, c *client.Client) {
	ctx := t.Context()
	putAll(t, c, "d/b/1", "d/c")
	for changed, want := range map[string]error{"d/a": client.ErrConflict, "d/b/1": client.ErrConflict, "d/b/2": nil, "d/c": nil} {
		_, err := c.Delete(ctx, []byte("d/a"))
		succeed(t, err)
		tx, err := c.Begin(ctx)
		succeed(t, err)
		tx.Put([]byte("result"), nil)
		var got []error
		for _, err := range tx.List(ctx, []byte("d/"), []byte("/")) {
			if err == nil {
				putAll(t, c, changed)
				_, err = tx.Commit(ctx)
			}
			got = append(got, err)
		}
		if !slices.EqualFunc(got, []error{want, client.ErrTxDone}, errors.Is) {
			t.Errorf("after a write of %s: got %v, want %v and ErrTxDone", changed, got, want)
		}
	}
}

// testTxTimestamp asks for the timestamp after a key that was read has changed.
func testTxTimestamp(t *testing.T, c *client.Client) {
	ctx, key := t.Context(), []byte("t")
	putAll(t, c, "t")
	var last *client.Tx
	at, done, err := client.UpdateValue(ctx, c, func(ctx context.Context, tx *client.Tx) (client.Timestamp, error) {
		if last = tx; tx.Attempt() > 1 { // the retry claims the key with this request
			_, err := tx.Timestamp(ctx)
			succeed(t, err)
		}
		read, err := tx.Get(ctx, key)
		if succeed(t, err); tx.Attempt() == 1 {
			putAll(t, c, "t")
		}
		at, err := tx.Timestamp(ctx)
		succeed(t, err)
		if p, err := c.Get(ctx, key, client.WithBound(client.At(at))); err != nil || p.Version != read.Version {
			t.Errorf("at %v, the key has version %v, but the transaction read %v: %v", at, p.Version, read.Version, err)
		}
		tx.Put(key, nil)
		return at, nil
	})
	if err != nil || done.Timestamp <= at || done.Stats.Attempts < 2 {
		t.Errorf("read at %v, and committed %+v: %v", at, done, err)
	}
	if _, err := last.Timestamp(ctx); !errors.Is(err, client.ErrTxDone) {
		t.Errorf("after the commit: got %v, want ErrTxDone", err)
	}
}

func numberedKeys(n, size int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprintf("k/%-*.3d", size-2, i))
	}
	return keys
}

func testDeleteInBatches(t *testing.T, c *client.Client) {
	ctx, keys, all := t.Context(), numberedKeys(150, kv.KeyBytesMax), client.Prefix([]byte("k/"))
	putAll(t, c, append(keys, "k", "k0")...)
	interrupted, cancel := context.WithCancel(ctx)
	defer cancel()
	var rest client.Range
	first, err := c.DeleteInBatches(interrupted, all, func(_ int64, r client.Range) { rest = r; cancel() })
	if !errors.Is(err, context.Canceled) || first == 0 {
		t.Fatalf("the interrupted call deleted %d keys: %v", first, err)
	}
	var untouched client.Range
	_, err = c.DeleteInBatches(interrupted, all, func(_ int64, r client.Range) { untouched = r })
	if !errors.Is(err, context.Canceled) || string(untouched.Start) != "k/" || string(untouched.End) != "k0" {
		t.Errorf("a call that failed at once reported the rest %q: %v", untouched, err)
	}
	second, err := c.DeleteInBatches(ctx, rest, func(_ int64, r client.Range) { clear(r.End); clear(rest.End) })
	if left := collect(t, c.Scan(ctx, client.Prefix([]byte("k")))); err != nil || first+second != 150 || len(left) != 2 {
		t.Fatalf("deleted %d and %d keys, and left %d: %v", first, second, len(left), err)
	}

	putAll(t, c, keys...)
	_, err = c.DeleteInBatches(ctx, all, func(int64, client.Range) {
		succeed(t, c.Admin().DropKeyspace(ctx, c.Keyspace()))
		succeed(t, c.Admin().CreateKeyspace(ctx, c.Keyspace(), client.ByRange()))
		putAll(t, c, "k/new")
	})
	if !errors.Is(err, client.ErrNoKeyspace) || len(collect(t, c.Scan(ctx, all))) != 1 {
		t.Errorf("the deletion continued in a new keyspace: %v", err)
	}
}

func TestConnectionString(t *testing.T) {
	ctx, cluster := t.Context(), kvtest.NewSecureCluster(t, 1)
	root := cluster.Client()
	succeed(t, root.Admin().AddUser(ctx, "app"))
	token, err := root.Admin().NewToken(ctx, "app")
	succeed(t, err)
	file := filepath.Join(t.TempDir(), "a b+c&d%")
	succeed(t, os.WriteFile(file, []byte(token), 0o600))
	certs, tokenFile := "&certs="+url.QueryEscape(cluster.Certs("admin")), "&token_file="+url.QueryEscape(file)
	check := func(query string, want error, opts ...client.Option) {
		t.Helper()
		c, err := client.Open(ctx, fmt.Sprintf("kvd://%s/default?cluster_id=%d%s", cluster.Target(), root.ClusterID(), query), opts...)
		if err == nil {
			defer c.Close()
			_, err = c.Put(ctx, []byte("k"), nil)
		}
		if !errors.Is(err, want) || strings.Contains(fmt.Sprint(err), token) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	check(certs, nil)
	check(certs+tokenFile, client.ErrDenied) // the token's user has no grants
	check(tokenFile, client.ErrInvalid)
	check(certs+"&token_file="+token, client.ErrInvalid)
	check("&certs=missing", nil, client.WithCerts(cluster.Certs("admin")))
	check(certs+"&token_file=missing", client.ErrDenied, client.WithToken("", token))
}
