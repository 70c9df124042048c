package expiry_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/kv"
)

// must fails the test unless a call succeeded.
func must[T any](_ T, err error) func(*testing.T) {
	return func(t *testing.T) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
}

// expires checks the time at which a key expires, in milliseconds. 0 means never.
func expires(t *testing.T, c *client.Client, key string, want int64) {
	t.Helper()
	at, ok, err := c.ExpiresAt(t.Context(), []byte(key))
	if err != nil || ok != (want != 0) || ok && at.UnixMilli() != want {
		t.Fatalf("%s expires at %d, %v, %v; want %d", key, at.UnixMilli(), ok, err, want)
	}
}

func end(done client.Commit, ttl time.Duration) int64 {
	return done.Timestamp.UnixMillis() + ttl.Milliseconds()
}

// located waits until the marks of all shards of the expiry index, if there is one, have passed a timestamp.
func located(t *testing.T, admin *client.Client, at client.Timestamp) {
	t.Helper()
	if admin.Admin().Router().ClusterVersion() > indexVersion {
		return
	}
	for no := range uint8(kv.ExpiryShards) {
		key, _ := (&kv.Expiry{Shard: no, Due: ^kv.Timestamp(0)}).Encode()
		eventually(t, "the locators are written", func() bool {
			p, err := admin.In(kv.KeyspaceExpiry).Get(t.Context(), key)
			mark, _ := kv.DecodeExpiry(key, p.Value, 0)
			return err == nil && mark.Version >= at
		})
	}
}

// TestLifetimes runs as a user who may access only the keys that begin with "u/".
func TestLifetimes(t *testing.T) { inBothVersions(t, testLifetimes) }

func testLifetimes(t *testing.T, tb testing.TB, indexed bool) {
	cluster := kvtest.NewSecureCluster(tb, 3)
	admin := cluster.Client()
	must(0, admin.Admin().AddUser(t.Context(), "app"))(t)
	must(0, admin.Admin().Grant(t.Context(), "app", client.Grant{Verb: client.VerbWrite, Keyspace: "default", Prefix: []byte("u/")}))(t)
	c := cluster.Client(client.WithCerts(cluster.Certs("app")))
	put(t, c, "u/early", "1", client.KeepTTL())
	expires(t, c, "u/early", 0) // there is no index yet
	t.Run("parallel", func(t *testing.T) {
		for name, test := range map[string]func(*testing.T, *client.Client, *client.Client){
			"keep": testKeep, "transaction": testKeepInTransaction, "limiter": testLimiter, "lease": testKeepLease, "over": testOver, "denied": testDenied,
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				test(t, c, admin)
			})
		}
	})
	if !indexed {
		return
	}
	t.Run("rebuilt", func(t *testing.T) { // as after an upgrade: there are entries, but no locators
		want := end(put(t, c, "u/old", "1", client.WithTTL(time.Hour)), time.Hour)
		// The nodes keep advancing the marks, so a slow transaction over all shards could lose for ever.
		var deleted client.Timestamp
		for no := range uint8(kv.ExpiryShards) {
			done, err := admin.In(kv.KeyspaceExpiry).Update(t.Context(), func(_ context.Context, tx *client.Tx) error {
				tx.DeleteRange(client.Range{Start: kv.ExpiryDue(no, kv.ExpiryDueReserved), End: []byte{no + 1}})
				return nil
			})
			must(done, err)(t)
			expires(t, c, "u/old", want)
			deleted = done.Timestamp
		}
		located(t, admin, deleted)
		expires(t, c, "u/old", want)
	})
}

func testKeep(t *testing.T, c, admin *client.Client) {
	want := end(put(t, c, "u/k", "1", client.WithTTL(time.Hour)), time.Hour)
	expires(t, c, "u/k", want)
	for i := range 5 {
		put(t, c, "u/k", fmt.Sprint(i), client.KeepTTL(), client.WithTTL(time.Minute))
		expires(t, c, "u/k", want)
	}
	put(t, c, "u/was", "1", client.WithTTL(time.Hour))
	located(t, admin, put(t, c, "u/was", "2").Timestamp)
	expires(t, c, "u/k", want)
	expires(t, c, "u/was", 0)
	for _, key := range []string{"u/k", "u/was"} {
		before, _ := c.Get(t.Context(), []byte(key))
		done, err := c.Renew(t.Context(), []byte(key), 2*time.Hour)
		if p, _ := c.Get(t.Context(), []byte(key)); err != nil || string(p.Value) != string(before.Value) {
			t.Fatalf("%s is %q after Renew: %v", key, p.Value, err)
		}
		expires(t, c, key, end(done, 2*time.Hour))
	}
	if _, _, err := c.ExpiresAt(t.Context(), []byte("u/none")); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("ExpiresAt of a missing key: %v", err)
	}
	if _, err := c.Renew(t.Context(), []byte("u/none"), time.Hour); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("Renew of a missing key: %v", err)
	}
	if _, err := c.Renew(t.Context(), []byte("u/k"), 0); !errors.Is(err, client.ErrInvalid) {
		t.Errorf("Renew without a TTL: %v", err)
	}
	if _, err := c.Put(t.Context(), []byte("u/k"), nil, client.KeepTTL(), client.If(client.Absent())); !errors.Is(err, client.ErrCAS) {
		t.Errorf("a condition that does not hold: %v", err)
	}
}

func testKeepInTransaction(t *testing.T, c, _ *client.Client) {
	want := end(put(t, c, "u/t/kept", "1", client.WithTTL(time.Hour)), time.Hour)
	put(t, c, "u/t/deleted", "1", client.WithTTL(time.Hour))
	put(t, c, "u/t/range", "1", client.WithTTL(time.Hour))
	done, err := c.Update(t.Context(), func(_ context.Context, tx *client.Tx) error {
		tx.Put([]byte("u/t/kept"), nil, client.KeepTTL())
		tx.Put([]byte("u/t/new"), nil, client.WithTTL(time.Minute))
		tx.Delete([]byte("u/t/deleted"))
		tx.DeleteRange(client.Prefix([]byte("u/t/r")))
		for _, name := range []string{"kept", "new", "deleted", "range"} {
			tx.Put([]byte("u/t/"+name), nil, client.KeepTTL())
		}
		return nil
	})
	must(done, err)(t)
	expires(t, c, "u/t/kept", want)
	expires(t, c, "u/t/new", end(done, time.Minute))
	expires(t, c, "u/t/deleted", 0)
	expires(t, c, "u/t/range", 0)
}

// testLimiter adds to a counter without a pause, so that the sweeper never deletes it. Its windows
// must end nevertheless, and each must count from 1 without a gap or a duplicate.
func testLimiter(t *testing.T, c, _ *client.Client) {
	const window = 300 * time.Millisecond
	type count struct {
		at client.Timestamp
		n  int64
	}
	var mu sync.Mutex
	var counts []count
	var adders sync.WaitGroup
	windows := 0
	for range 4 {
		adders.Go(func() {
			for more := true; more; {
				ctx, cancel := context.WithTimeout(t.Context(), patience)
				n, done, err := c.Add(ctx, []byte("u/limit"), 1, client.KeepTTL(), client.WithTTL(window))
				if cancel(); err != nil {
					t.Error(err)
					return
				}
				mu.Lock()
				if counts = append(counts, count{done.Timestamp, n}); n == 1 {
					windows++
				}
				more = windows < 4 && len(counts) < 100_000
				mu.Unlock()
			}
		})
	}
	adders.Wait()
	slices.SortFunc(counts, func(a, b count) int { return int(a.at - b.at) })
	var first, last count
	for _, x := range counts {
		if since := x.at.UnixMillis() - first.at.UnixMillis(); x.n == 1 && since >= window.Milliseconds()-1 {
			first = x
		} else if x.n != last.n+1 {
			t.Fatalf("%d follows %d, %d ms into the window", x.n, last.n, since)
		}
		last = x
	}
	if windows < 4 {
		t.Errorf("%d additions fell into %d windows", len(counts), windows)
	}
	gone(t, c, "u/limit")
}

func testKeepLease(t *testing.T, c, admin *client.Client) {
	lease, err := c.GrantLease(t.Context(), time.Minute)
	must(lease, err)(t)
	put(t, c, "u/l/kept", "1", client.WithLease(lease))
	put(t, c, "u/l/renewed", "1", client.WithLease(lease))
	put(t, c, "u/l/kept", "2", client.KeepTTL())
	expires(t, c, "u/l/kept", 0)
	must(c.Renew(t.Context(), []byte("u/l/renewed"), time.Hour))(t)
	located(t, admin, put(t, c, "u/l/busy", "1", client.WithLease(lease)).Timestamp)
	put(t, c, "u/l/renewed", "2", client.KeepTTL())
	must(0, lease.Revoke(t.Context()))(t)
	// The write keeps the lease, unless the key has been deleted.
	if p, err := c.Get(t.Context(), []byte("u/l/busy")); err == nil {
		_, err := c.Put(t.Context(), p.Key, nil, client.KeepTTL(), client.If(client.VersionIs(p.Version)))
		if err != nil && !errors.Is(err, client.ErrCAS) {
			t.Error(err)
		}
	}
	gone(t, c, "u/l/kept", "u/l/renewed", "u/l/busy")
}

// testOver rewrites a key faster than the sweeper can delete it.
func testOver(t *testing.T, c, _ *client.Client) {
	done := put(t, c, "u/over", "1", client.WithTTL(200*time.Millisecond))
	eventually(t, "the key is gone", func() bool {
		var err error
		done, err = c.Put(t.Context(), []byte("u/over"), nil, client.KeepTTL(), client.If(client.VersionIs(done.Timestamp)))
		return errors.Is(err, client.ErrCAS)
	})
	if present(t, c, "u/over") {
		t.Error("the key is still there")
	}
}

func testDenied(t *testing.T, c, admin *client.Client) {
	put(t, admin, "secret", "1", client.WithTTL(time.Hour))
	if _, _, err := c.ExpiresAt(t.Context(), []byte("secret")); !errors.Is(err, client.ErrDenied) {
		t.Errorf("ExpiresAt of another user's key: %v", err)
	}
}
