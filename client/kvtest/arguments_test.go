package kvtest_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
)

func wantError(t testing.TB, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func errorOf[T any](_ T, err error) error { return err }

// drain counts the elements of an iterator up to its error.
func drain[T any](all iter.Seq2[T, error]) (n int, _ error) {
	for _, err := range all {
		if err != nil {
			return n, err
		}
		n++
	}
	return n, nil
}

func putKeys(t testing.TB, c *client.Client, keys ...string) {
	t.Helper()
	for _, k := range keys {
		succeed(t, errorOf(c.Put(t.Context(), []byte(k), []byte("1"))))
	}
}

func TestYieldedRowsAreValidated(t *testing.T) { yieldedRowsAreValidated(t) }

// A commit conflicts with exactly the rows that were yielded, even if the range's buffer is reused.
func yieldedRowsAreValidated(t testing.TB) {
	c, ctx := kvtest.NewServer(t).Client(), t.Context()
	putKeys(t, c, "q/1", "q/2")
	for _, ending := range []string{"open", "break", "panic"} {
		for first, option := range map[string]client.ScanOption{"q/1": client.Limit(2), "q/2": client.Reverse()} {
			for _, changed := range []string{"q/1", "q/2"} {
				tx, err := c.Begin(ctx)
				succeed(t, err)
				r := client.Prefix([]byte("q/"))
				next, stop := iter.Pull2(func(yield func(client.Pair, error) bool) {
					defer func() { _ = recover() }()
					for p, err := range tx.Scan(ctx, r, option) {
						if more := yield(p, err); ending == "panic" {
							panic("in the loop")
						} else if !more {
							break
						}
					}
				})
				_, err, _ = next()
				succeed(t, err)
				if r.Start[0], r.End[0] = 'z', 'a'; ending != "open" {
					stop()
				}
				tx.Put([]byte("taken"), nil)
				putKeys(t, c, changed)
				var want error
				if changed == first {
					want = client.ErrConflict
				}
				wantError(t, fmt.Sprintf("%s after %s, with %s changed", ending, first, changed), errorOf(tx.Commit(ctx)), want)
				if _, err, _ = next(); ending == "open" {
					wantError(t, "a row after the commit", err, client.ErrTxDone)
				}
				stop()
			}
		}
	}
}

func TestScanSeesTheWritesBeforeItsCall(t *testing.T) {
	c, ctx := kvtest.NewServer(t).Client(), t.Context()
	putKeys(t, c, "q/1", "q/2")
	prefix := []byte("q/")
	tx, err := c.Begin(ctx)
	succeed(t, err)
	defer tx.Rollback(ctx)
	tx.Put([]byte("q/3"), nil)
	scan, peek := tx.Scan(ctx, client.Prefix(prefix), client.Reverse()), tx.Peek().Scan(ctx, client.Prefix(prefix))
	list := tx.List(ctx, prefix, []byte("/"))
	tx.DeletePrefix(prefix)
	tx.Put([]byte("q/4"), nil)
	count := func(n int, err error) int { succeed(t, err); return n }
	got := [...]int{count(drain(scan)), count(drain(scan)), count(drain(peek)), count(drain(list)), count(drain(tx.Scan(ctx, client.All())))}
	if want := [...]int{3, 3, 3, 3, 1}; got != want {
		t.Errorf("the iterators have %v elements, want %v", got, want)
	}
}

func TestCallsKeepNoBuffer(t *testing.T) {
	c, ctx := kvtest.NewServer(t).Client(), t.Context()
	buf := []byte("a")
	succeed(t, c.Do(ctx, func(b *client.Batch) {
		for _, buf[0] = range []byte("cba") {
			b.Put(buf, buf)
		}
	}))
	s, err := c.Snapshot(ctx)
	succeed(t, err)
	defer s.Close()
	r := client.Range{Start: buf}
	scan, fixed, is := c.Scan(ctx, r), s.Scan(ctx, r), client.ValueIs(buf)
	list, rest := c.List(ctx, buf, []byte("/")), s.List(ctx, nil, []byte("/"), client.StartAfter(buf))
	history := c.History(ctx, buf)
	events, _ := client.WatchChan(ctx, c, r, client.WithInitialScan())
	buf[0] = 'z'
	count := func(n int, err error) int { succeed(t, err); return n }
	got := [...]int{count(drain(scan)), count(drain(fixed)), count(drain(list)), count(drain(rest)), count(drain(history))}
	if want := [...]int{3, 3, 1, 2, 1}; got != want {
		t.Errorf("the iterators have %v elements, want %v", got, want)
	}
	if e := <-events; string(e.Pair.Key) != "a" {
		t.Errorf("the watch starts with %+v", e)
	}
	succeed(t, errorOf(c.CompareAndSet(ctx, []byte("a"), is, nil)))
}

func TestExtremeArguments(t *testing.T) {
	admin, ctx := kvtest.NewServer(t).Client(), t.Context()
	succeed(t, admin.Admin().CreateKeyspace(ctx, "hashed", client.ByHash(1)))
	a, b := []byte("a"), []byte("b")
	for _, c := range []*client.Client{admin, admin.In("hashed")} {
		putKeys(t, c, "a", "b")
		for _, r := range []client.Range{{Start: a, End: a}, {Start: b, End: a}} {
			wantError(t, "a watch of an empty range", errorOf(drain(c.Watch(ctx, r))), client.ErrInvalid)
			rows, err := drain(c.Scan(ctx, r, client.Reverse()))
			if n, bad := c.Count(ctx, r); n != 0 || rows != 0 || err != nil || bad != nil {
				t.Errorf("%q has %d rows (%v) and the count %d (%v)", r, rows, err, n, bad)
			}
		}
		_, err := c.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
			tx.Put([]byte("c"), nil)
			if n, err := drain(tx.Scan(ctx, client.All(), client.Limit(math.MaxInt))); n != 3 || err != nil {
				t.Errorf("the largest limit: %d rows, %v", n, err)
			}
			tx.DeletePrefix(nil)
			return nil
		})
		wantError(t, "an empty prefix", err, client.ErrInvalid)
		for _, unmet := range []client.Expect{client.Absent(), client.ValueIs(nil), client.VersionIs(0)} {
			if _, err := c.CompareAndSet(ctx, a, unmet, nil); err == nil {
				t.Errorf("the condition %+v was dropped", unmet)
			}
		}
		wantError(t, "two conditions", errorOf(c.Delete(ctx, a, client.If(client.Absent()), client.If(client.AtLeast(0)))), client.ErrInvalid)
		succeed(t, errorOf(c.Update(ctx, func(_ context.Context, tx *client.Tx) error { tx.DeletePrefix(a); return nil })))
		if n, err := c.Count(ctx, client.All()); n != 1 {
			t.Errorf("%d keys are left, %v", n, err)
		}
	}
	wantError(t, "an empty token ID", admin.Admin().RevokeToken(ctx, "app", ""), client.ErrInvalid)
}

func TestRetryCannotLoseAWrite(t *testing.T) {
	nodes := kvtest.NewServer(t)
	c := nodes.Client()
	nodes.FailNextCommit(kvtest.BeforeCommitPoint)
	var first *client.Tx
	_, err := c.Update(t.Context(), func(_ context.Context, tx *client.Tx) error {
		if first == nil {
			first = tx
		}
		tx.Add([]byte("from"), -1)
		first.Add([]byte("to"), 1)
		return nil
	})
	wantError(t, "a write through the first attempt", err, client.ErrInvalid)
}
