package client_test

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// claiming is a world with the keys a and z in two partitions, and what reads by key it has seen: "a!" is a claim.
func claiming(t *testing.T) (w *world, c *client.Client, reads func() string) {
	w, c = opened(t)
	w.do(func() { w.split(w.keyspaces[0].FullKey([]byte("m"))) })
	for _, k := range []string{"a", "z"} {
		if _, err := c.Put(t.Context(), []byte(k), []byte("0")); err != nil {
			t.Fatal(err)
		}
	}
	var seen []string
	atOnce := 0 // so many of the last ones were asked for together, and came in any order
	var ages []kv.Age
	w.do(func() {
		w.fault = func(_ *node, q *kv.Request) fault {
			if q.Read != nil {
				s := ""
				for _, k := range q.Read.Keys {
					s += string(w.keyspaces[0].UserKey(k))
				}
				if !q.Read.Claim.IsZero() {
					s += "!"
					ages = append(ages, q.Read.Claim)
				}
				if p := q.Read.Protect; p != nil {
					s += fmt.Sprintf("(%d,%d,%d)", len(p.Reads), len(p.Spans), len(p.Writes))
				}
				seen = append(seen, s)
				if atOnce++; !q.Read.Newest {
					atOnce = 0
				}
				slices.SortFunc(seen[len(seen)-atOnce:], func(a, b string) int { return cmp.Compare(b, a) })
			}
			if q.Commit != nil && q.Commit.Start != 0 {
				ages = append(ages, q.Commit.Age)
				if ages = slices.Compact(ages); len(ages) != 1 {
					t.Errorf("a claim is of its transaction's age: %v", ages)
				}
				ages = nil
			}
			return none
		}
	})
	return w, c, func() string {
		w.mu.Lock()
		defer w.mu.Unlock()
		s := fmt.Sprint(seen)
		seen, atOnce = nil, 0
		return s
	}
}

// both adds one to a and z; before is called in each attempt, after the reads.
func both(t *testing.T, c *client.Client, before func(attempt int)) client.Commit {
	t.Helper()
	return update(t, c, func(ctx context.Context, tx *client.Tx) error {
		found, err := tx.GetMany(ctx, []byte("z"), []byte("a"))
		if err != nil {
			return err
		}
		before(tx.Attempt())
		for _, p := range found {
			tx.Put(p.Key, append(p.Value, '+'))
		}
		return nil
	})
}

func TestOvertakenTransactionsClaim(t *testing.T) {
	w, c, reads := claiming(t)
	other := w.open(t)
	overtake := func(key string) {
		if _, err := other.Put(t.Context(), []byte(key), []byte("1")); err != nil {
			t.Error(err)
		}
	}
	loseOnce := func(attempt int) {
		if attempt == 1 {
			overtake("z")
		}
	}
	// The retry writes z again, which makes it hot.
	if both(t, c, loseOnce); reads() != "[z z a a]" {
		t.Error("the first retry has claimed keys that are not hot")
	}
	done := both(t, c, loseOnce)
	// In the order of the keys, not of the reads; what the second partition has is newer than nothing of the first.
	if got := reads(); got != "[z! a a! z!]" || done.Stats.Attempts != 2 || done.Stats.Backoff != 0 {
		t.Errorf("read %s, %+v", got, done.Stats)
	}
	if get(t, c, "a") != "0++" || get(t, c, "z") != "1+" {
		t.Error("not there")
	}
	reads()
	// The next one claims the key at which that one was overtaken, and the other not.
	if done = both(t, c, func(int) {}); done.Stats.Attempts != 1 {
		t.Errorf("%+v", done.Stats)
	}
	if got := reads(); got != "[z! a]" {
		t.Errorf("read %s", got)
	}
	// A snapshot claims nothing.
	if err := c.View(t.Context(), func(_ context.Context, s *client.Snapshot) error {
		text(t, s, "z")
		return nil
	}); err != nil {
		t.Error(err)
	}
	if got := reads(); got != "[z]" {
		t.Errorf("read %s", got)
	}
}

// TestClaimsAreOneState: what was claimed first is read again if what was claimed last is newer.
func TestClaimsAreOneState(t *testing.T) {
	w, c, reads := claiming(t)
	other := w.open(t)
	put := func(key, value string) {
		if _, err := other.Put(t.Context(), []byte(key), []byte(value)); err != nil {
			t.Error(err)
		}
	}
	both(t, c, func(attempt int) { // makes a hot
		if attempt == 1 {
			put("a", "1")
		}
	})
	reads()
	between := make(chan struct{})
	w.do(func() {
		next := w.fault
		w.fault = func(n *node, q *kv.Request) fault {
			f := next(n, q)
			if q.Read != nil && !q.Read.Claim.IsZero() && string(w.keyspaces[0].UserKey(q.Read.Keys[0])) == "z" {
				select {
				case <-between:
				default: // both change once a was claimed and read
					close(between)
					for _, p := range w.parts {
						for _, k := range []string{"a", "z"} {
							if full := w.keyspaces[0].FullKey([]byte(k)); p.d.Keyspace == w.keyspaces[0].ID && p.d.Span.Contains(full) {
								p.rows[string(full)] = append(p.rows[string(full)], kv.Row{Key: full, Value: []byte("2"), Version: w.draw()})
							}
						}
					}
				}
			}
			return f
		}
	})
	states := ""
	done := both(t, c, func(attempt int) {
		if attempt == 1 {
			put("a", "1")
		}
	})
	for _, k := range []string{"a", "z"} {
		states += get(t, c, k) + " "
	}
	if got := reads(); got != "[a! z a! z! a a z]" || states != "2+ 2+ " || done.Stats.Attempts != 2 {
		t.Errorf("read %s, then there was %s, %+v", got, states, done.Stats)
	}
}

func TestGetForUpdateClaims(t *testing.T) {
	_, c, reads := claiming(t)
	update(t, c, func(ctx context.Context, tx *client.Tx) error {
		text(t, tx, "z")
		p, err := tx.GetForUpdate(ctx, []byte("a"))
		if err != nil {
			return err
		}
		tx.Put([]byte("a"), append(p.Value, '+'))
		return nil
	})
	if got := reads(); got != "[z z a!]" {
		t.Errorf("read %s", got)
	}
}

// TestRepeatedLossesProtectAllReads also checks that claims are released if no commit does that.
func TestRepeatedLossesProtectAllReads(t *testing.T) {
	for commits, want := range map[bool][]string{true: {"a!(1,1,1)"}, false: {"a!(1,1,1)", "a!(0,0,0)"}} {
		w, c, reads := claiming(t)
		other := w.open(t)
		done := update(t, c, func(ctx context.Context, tx *client.Tx) error {
			for _, err := range tx.Scan(ctx, client.Prefix([]byte("c"))) {
				return err
			}
			_, err := tx.GetMany(ctx, []byte("a"), []byte("b"))
			if tx.Attempt() < 3 {
				put(t, other, "b", "changed")
			}
			if tx.Attempt() < 3 || commits {
				tx.Put([]byte("a"), nil)
				tx.Add([]byte("unread"), 1)
			}
			return err
		})
		claims := slices.DeleteFunc(strings.Fields(strings.Trim(reads(), "[]")), func(s string) bool { return !strings.Contains(s, "!") })
		if done.Stats.Attempts != 3 || !slices.Equal(claims, want) {
			t.Errorf("claimed %q in %d attempts, want %q in 3", claims, done.Stats.Attempts, want)
		}
	}
}

// TestClaimedValuesAreOfTheViewsTimestamp: what a claim has found before a read failed does not count at another timestamp,
// or the transaction would overwrite what it has never read.
func TestClaimedValuesAreOfTheViewsTimestamp(t *testing.T) {
	fixes := map[string]func(context.Context, *client.Tx) error{
		"a scan": func(ctx context.Context, tx *client.Tx) error {
			for _, err := range tx.Scan(ctx, client.All()) {
				return err
			}
			return nil
		},
		"a claim after a read": func(ctx context.Context, tx *client.Tx) error {
			if _, err := tx.Get(ctx, []byte("a")); err != nil {
				return err
			}
			_, err := tx.GetForUpdate(ctx, []byte("b"))
			return err
		},
	}
	for about, fix := range fixes {
		w, c := opened(t)
		w.do(func() { w.split(w.keyspaces[0].FullKey([]byte("m"))) })
		other := w.open(t)
		for _, k := range []string{"a", "b", "z"} {
			put(t, c, k, "0")
		}
		both(t, c, func(attempt int) { // so z is hot
			if attempt == 1 {
				put(t, other, "z", "1")
			}
		})
		update(t, c, func(ctx context.Context, tx *client.Tx) error {
			if tx.Attempt() == 1 {
				brief, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
				defer cancel()
				w.do(func() {
					w.fault = func(_ *node, q *kv.Request) fault {
						if q.Read != nil && q.Read.Claim.IsZero() {
							return silent
						}
						return none
					}
				})
				_, err := tx.GetMany(brief, []byte("z"), []byte("a"))
				w.do(func() { w.fault = nil })
				if err == nil {
					t.Error(about, "the read has not failed")
				}
				put(t, other, "z", "other")
			}
			if err := fix(ctx, tx); err != nil {
				return err
			}
			p, err := tx.Get(ctx, []byte("z"))
			tx.Put([]byte("z"), append(p.Value, '+'))
			return err
		})
		if got := get(t, c, "z"); got != "other+" {
			t.Errorf("%s: %q is left", about, got)
		}
	}
}
