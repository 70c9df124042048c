package kvtest_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/client/tuple"
	"github.com/kvd-db/kvd/kv"
)

func appendOne(t *testing.T, db *client.Client, prefix, value string, opts ...client.WriteOption) []byte {
	t.Helper()
	done, err := db.Update(t.Context(), func(_ context.Context, tx *client.Tx) error {
		tx.Append([]byte(prefix), []byte(value), opts...)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return done.Appended()[0]
}

func TestACursorMissesNoAppend(t *testing.T) {
	ctx, cluster := t.Context(), kvtest.NewCluster(t, 3)
	db := cluster.Client()
	if _, err := db.Admin().Split(ctx, []byte("c")); err != nil {
		t.Fatal(err)
	}
	var mu sync.Mutex
	var writers sync.WaitGroup
	acknowledged, stop := map[string]string{}, make(chan struct{})
	for w := range 8 {
		writers.Go(func() {
			for i := 0; ; i++ {
				value := fmt.Append(nil, w, "-", i)
				done, err := db.Update(ctx, func(_ context.Context, tx *client.Tx) error {
					if w%2 == 0 {
						tx.Put(fmt.Append(nil, "account", w), value)
					}
					tx.Append([]byte("log/"), value)
					return nil
				})
				if err != nil {
					t.Error(err)
					return
				}
				mu.Lock()
				acknowledged[string(done.Appended()[0])] = string(value)
				mu.Unlock()
				select {
				case <-stop:
					return
				default:
				}
			}
		})
	}
	seen, unread := map[string]string{}, client.Prefix([]byte("log/"))
	read := func() {
		for p, err := range db.Scan(ctx, unread) {
			if err != nil {
				t.Error(err)
				return
			}
			seen[string(p.Key)], unread.Start = string(p.Value), kv.Key(p.Key).Next()
		}
	}
	var boundary []byte
	for _, disturb := range []func() error{
		func() error { cluster.FailNextCommit(kvtest.AfterCommitPoint); return nil },
		func() (err error) { boundary = unread.Start; _, err = db.Admin().Split(ctx, boundary); return err },
		func() (err error) { _, err = db.Admin().Merge(ctx, boundary); return err },
		func() error { cluster.MoveLeader("default", []byte("log0"), 1); cluster.Kill(1); return nil },
		func() error { return nil },
	} {
		for n := len(seen); len(seen) < n+100 && !t.Failed(); {
			read()
		}
		if err := disturb(); err != nil {
			t.Error(err)
		}
	}
	close(stop)
	writers.Wait()
	read()
	if !maps.Equal(seen, acknowledged) {
		t.Errorf("the cursor saw %d keys, which differ from the %d that were acknowledged", len(seen), len(acknowledged))
	}
}

func TestAppendedKeysAreTuples(t *testing.T) {
	ctx, db := t.Context(), kvtest.NewServer(t).Client()
	before := appendOne(t, db, "other", "x")
	prefix := tuple.Tuple{"outbox"}.Pack()
	done, err := db.Update(ctx, func(_ context.Context, tx *client.Tx) error {
		tx.Append(prefix, []byte("a"))
		tx.Append(prefix, nil, client.WithTTL(time.Hour))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	keys := done.Appended()
	if len(keys) != 2 || bytes.Compare(keys[0], keys[1]) >= 0 {
		t.Fatalf("the keys are %x", keys)
	}
	for i, key := range keys {
		stamp := tuple.Versionstamp(kv.AppendedKey(nil, done.Timestamp, uint32(i))[1:])
		if got, err := tuple.Unpack(key); err != nil || len(got) != 2 || got[1] != stamp {
			t.Errorf("key %d unpacks as %v, %v", i, got, err)
		}
		if p, err := db.Get(ctx, key, client.WithExpiry()); err != nil || p.Expires.IsZero() != (i == 0) {
			t.Errorf("key %d is %+v, %v", i, p, err)
		}
	}
	// A watch that catches up searches the engine, which also holds the outcomes.
	last := appendOne(t, db, "other", "y")
	var told [][]byte
	for e, err := range db.Watch(ctx, client.All(), client.FromTimestamp(kv.Key(before).Stamp())) {
		if err != nil {
			t.Fatal(err)
		}
		if e.Kind != client.Resolved {
			told = append(told, e.Pair.Key)
		}
		if e.Pair.Version >= kv.Key(last).Stamp() {
			break
		}
	}
	if got, want := fmt.Sprintf("%x", told), fmt.Sprintf("%x", append(keys, last)); got != want {
		t.Errorf("the watch told %s, want %s", got, want)
	}
}

func TestOnlyAScanOfTheEndConflictsWithAnAppend(t *testing.T) {
	ctx, db := t.Context(), kvtest.NewServer(t).Client()
	for _, limit := range []int{1, 0} {
		appendOne(t, db, "log/", "old")
		tx, err := db.Begin(ctx)
		succeed(t, err)
		for p, err := range tx.Scan(ctx, client.Prefix([]byte("log/")), client.Limit(limit)) {
			if err != nil {
				t.Fatal(err)
			}
			tx.Delete(p.Key)
		}
		appendOne(t, db, "log/", "new")
		_, err = tx.Commit(ctx)
		if _, conflict := errors.AsType[*client.ConflictError](err); conflict != (limit == 0) || !conflict && err != nil {
			t.Errorf("a consumer with the limit %d got %v", limit, err)
		}
	}
}

func TestAppendsThatAreRefused(t *testing.T) {
	ctx, db := t.Context(), kvtest.NewServer(t).Client()
	if err := db.Admin().CreateKeyspace(ctx, "hashed", client.ByHash(2)); err != nil {
		t.Fatal(err)
	}
	future := kv.AppendedKey([]byte("divided"), kv.MakeTimestamp(time.Now().AddDate(1, 0, 0).UnixMilli(), 0), 0)
	if _, err := db.Admin().Split(ctx, future); err != nil {
		t.Fatal(err)
	}
	log := []byte("log/")
	for want, do := range map[string]func(*client.Tx){
		"at least one byte":    func(tx *client.Tx) { tx.Append(nil, nil) },
		"shorter prefix":       func(tx *client.Tx) { tx.Append(make([]byte, kv.KeyBytesMax), nil) },
		"no TTL to keep":       func(tx *client.Tx) { tx.Append(log, nil, client.KeepTTL()) },
		"need a range":         func(tx *client.Tx) { tx.In("hashed").Append(log, nil) },
		"among its future":     func(tx *client.Tx) { tx.Append([]byte("divided"), nil) },
		"reserved for appends": func(tx *client.Tx) { tx.Put(kv.Placeholder(log, 1, 0), nil) },
	} {
		_, err := db.Update(ctx, func(_ context.Context, tx *client.Tx) error { do(tx); return nil })
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	tx, err := db.Begin(ctx)
	succeed(t, err)
	tx.Append(log, nil)
	var failure error
	for _, failure = range tx.Scan(ctx, client.Prefix(log), client.KeysOnly()) {
	}
	if failure == nil || !strings.Contains(failure.Error(), "own append") {
		t.Errorf("a scan of the transaction's own append got %v", failure)
	}
	tx.DeletePrefix(log)
	if _, err := tx.Commit(ctx); err != nil {
		t.Fatal(err)
	}
	if n, err := db.Count(ctx, client.All()); n != 0 || err != nil {
		t.Errorf("%d keys exist, %v", n, err)
	}
}
