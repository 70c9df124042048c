package kvtest_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	heldtest "github.com/kvd-db/kvd/internal/testkit/held"
	"github.com/kvd-db/kvd/kv"
)

// splitKeyspace returns a client for a new keyspace, in which a and z lie in different partitions.
func splitKeyspace(t *testing.T, c *client.Client) *client.Client {
	succeed(t, c.Admin().CreateKeyspace(t.Context(), "split", client.ByRange([]byte("m"))))
	return c.In("split")
}

func commitSteps(t *testing.T, c *client.Client, steps func(*client.Tx)) (client.Commit, error) {
	return c.Update(t.Context(), func(_ context.Context, tx *client.Tx) error {
		steps(tx)
		return nil
	})
}

func TestGuardedWriteTakesOneRequest(t *testing.T) {
	var requests atomic.Int64
	count := func(context.Context, client.RPCInfo) { requests.Add(1) }
	whole := kvtest.NewServer(t).Client(client.WithHooks(client.Hooks{RPC: count}))
	for _, c := range []*client.Client{whole, splitKeyspace(t, whole)} {
		putKeys(t, c, "tenant", "balance", "hold")
		transfer := func(tx *client.Tx) {
			tx.Check([]byte("tenant"), client.Exists())
			tx.Put([]byte("request"), nil, client.If(client.Absent()))
			tx.Delete([]byte("hold"), client.If(client.Exists()))
			tx.Add([]byte("balance"), -1, client.If(client.AtLeast(1)))
			tx.Add([]byte("rate"), 1, client.KeepTTL(), client.WithTTL(time.Hour))
		}
		for _, want := range []error{nil, client.ErrCAS} {
			requests.Store(0)
			if done, err := commitSteps(t, c, transfer); !errors.Is(err, want) || requests.Load() != 1 {
				t.Errorf("%s: %d requests, %+v, %v; want 1 request and %v", c.Keyspace(), requests.Load(), done.Stats, err, want)
			}
		}
	}
}

// A cluster of version 12 evaluates checks by reading, with the same results.
func TestChecks(t *testing.T) {
	for _, version := range []kv.Version{kv.VersionFloor, kv.VersionNewest} {
		t.Run(fmt.Sprint(version), func(t *testing.T) {
			whole := kvtest.NewServer(&heldtest.TB{TB: t, Version: version}).Client()
			for _, c := range []*client.Client{whole, splitKeyspace(t, whole)} {
				checkConditions(t, c)
				checkExistsAlone(t, c)
			}
		})
	}
}

func checkConditions(t *testing.T, c *client.Client) {
	// Only a and z exist. Failures take precedence in the order a, b, y, z.
	a, b, y, z, exists := []byte("a"), []byte("b"), []byte("y"), []byte("z"), client.Exists()
	for i, x := range []struct {
		steps func(*client.Tx)
		unmet string
	}{
		{func(tx *client.Tx) { tx.Check(z, exists); tx.Check(y, client.Absent()); tx.Add(a, 1) }, ""},
		{func(tx *client.Tx) { tx.Check(z, client.ValueIs([]byte("1"))); tx.Check(y, client.AtMost(0)) }, ""},
		{func(tx *client.Tx) {
			tx.Check(z, exists)
			tx.Check(z, client.AtLeast(1))
			tx.Delete(z, client.If(exists))
		}, ""},
		{func(tx *client.Tx) { tx.Check(y, exists); tx.Add(a, 1) }, "y"},
		{func(tx *client.Tx) { tx.Check(y, exists) }, "y"},
		{func(tx *client.Tx) { tx.Check(y, exists); tx.DeleteRange(client.Key(b)) }, "y"},
		{func(tx *client.Tx) { tx.Check(z, client.VersionIs(1)); tx.DeleteRange(client.All()) }, "z"},
		{func(tx *client.Tx) { tx.Check(z, exists); tx.Check(z, client.Absent()); tx.Add(z, 1) }, "z"},
		{func(tx *client.Tx) { tx.Add(a, 1); tx.Delete(y, client.If(exists)); tx.Put(y, nil) }, "y"},
		{func(tx *client.Tx) { tx.Check(y, exists); tx.Check(b, exists); tx.Add(z, 1) }, "b"},
		{func(tx *client.Tx) { tx.Check(y, exists); tx.Check(b, exists); tx.Add(a, 1) }, "b"},
		{func(tx *client.Tx) { tx.AddIf(a, client.AtLeast(9), 1); tx.Check(z, client.AtLeast(9)) }, "z"},
		{func(tx *client.Tx) { tx.Add(a, 1); tx.Check(z, exists); tx.AddIf(z, client.AtLeast(9), 1) }, "z"},
	} {
		putKeys(t, c, "a", "z")
		_, err := commitSteps(t, c, x.steps)
		unmet, is := errors.AsType[*client.ExpectationError](err)
		if x.unmet == "" && err != nil || x.unmet != "" && (!is || string(unmet.Key) != x.unmet) {
			t.Errorf("%s, case %d: got %v, want a failure at %q", c.Keyspace(), i, err, x.unmet)
		} else if is && (unmet.Found != (x.unmet == "z") || value(t, c, "a")+value(t, c, "z") != "11") {
			t.Errorf("%s, case %d: the error is %+v, or the commit has written", c.Keyspace(), i, unmet)
		}
	}
	_, err := commitSteps(t, c, func(tx *client.Tx) { tx.Put(b, nil); tx.Check(b, exists) })
	wantError(t, "a check after a write", err, client.ErrInvalid)

	tx, err := c.Begin(t.Context())
	succeed(t, err, errorOf(tx.Get(t.Context(), z)))
	putKeys(t, c, "z")
	tx.Check(b, exists)
	tx.Add(a, 1)
	wantError(t, "an outdated read and a failed check", errorOf(tx.Commit(t.Context())), client.ErrConflict)
}

func checkExistsAlone(t *testing.T, c *client.Client) {
	ctx, key, exists := t.Context(), []byte("alone"), client.If(client.Exists())
	add := func() error { _, _, err := c.Add(ctx, key, 1, exists); return err }
	for _, err := range []error{errorOf(c.Put(ctx, key, nil, exists)), errorOf(c.Delete(ctx, key, exists)), add()} {
		wantError(t, "a write of a missing key", err, client.ErrCAS)
	}
	putKeys(t, c, "alone")
	succeed(t, errorOf(c.CompareAndSet(ctx, key, client.Exists(), []byte("7"))), add())
	if got := value(t, c, "alone"); got != "8" {
		t.Errorf("the key holds %q, want 8", got)
	}
	succeed(t, errorOf(c.Delete(ctx, key, exists)))
	wantError(t, "the deleted key", errorOf(c.Get(ctx, key)), client.ErrNotFound)
}

// Each worker writes its key only while the other's is absent, which is write skew unless the check
// holds until the commit. The layouts take the single-partition, parallel and two-phase paths.
func TestChecksHoldAtTheCommit(t *testing.T) {
	nodes := kvtest.NewCluster(t, 3)
	whole := nodes.Client()
	split := splitKeyspace(t, whole)
	for i, c := range []*client.Client{whole, split, split} {
		if i > 0 {
			nodes.MoveLeader("split", []byte("a"), 1)
			nodes.MoveLeader("split", []byte("z"), i)
		}
		var workers sync.WaitGroup
		workers.Go(func() { takeTurns(t, c, []byte("a"), []byte("z")) })
		workers.Go(func() { takeTurns(t, c, []byte("z"), []byte("a")) })
		workers.Wait()
	}
}

func takeTurns(t *testing.T, c *client.Client, own, other []byte) {
	ctx := t.Context()
	for turns := 0; turns < 25; {
		done, err := commitSteps(t, c, func(tx *client.Tx) { tx.Check(other, client.Absent()); tx.Put(own, nil) })
		if errors.Is(err, client.ErrCAS) {
			continue
		}
		turns++
		_, read := c.Get(ctx, other, client.WithBound(client.At(done.Timestamp)))
		if err = errors.Join(err, errorOf(c.Delete(ctx, own))); err != nil || !errors.Is(read, client.ErrNotFound) {
			t.Errorf("%s was written with the error %v, and reading %s at that time returned %v", own, err, other, read)
			return
		}
	}
}

func TestCheckOfAnExpiredKeyFails(t *testing.T) {
	nodes := kvtest.NewServer(t)
	c := splitKeyspace(t, nodes.Client())
	succeed(t, errorOf(c.Put(t.Context(), []byte("session"), nil, client.WithTTL(time.Minute))))
	guarded := func(tx *client.Tx) { tx.Check([]byte("session"), client.Exists()); tx.Add([]byte("a"), 1) }
	succeed(t, errorOf(commitSteps(t, c, guarded)))
	nodes.Advance(90 * time.Second)
	until(t, "the failure of the check", func(context.Context) bool {
		return errors.Is(errorOf(commitSteps(t, c, guarded)), client.ErrCAS)
	})
}

// An appended key exists for a check as soon as its commit has returned, and further appends are no conflict.
func TestCheckOfAnAppendedKey(t *testing.T) {
	c := splitKeyspace(t, kvtest.NewServer(t).Client())
	var workers sync.WaitGroup
	for range 4 {
		workers.Go(func() {
			for range 10 {
				done, err := commitSteps(t, c, func(tx *client.Tx) { tx.Add([]byte("a"), 1); tx.Append([]byte("outbox/"), nil) })
				if err == nil {
					key := done.Appended()[0]
					done, err = commitSteps(t, c, func(tx *client.Tx) { tx.Check(key, client.Exists()); tx.Append([]byte("sent/"), key) })
				}
				if err != nil || done.Stats.Attempts != 1 {
					t.Errorf("%d attempts: %v", done.Stats.Attempts, err)
				}
			}
		})
	}
	workers.Wait()
}
