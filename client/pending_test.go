package client_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// pendingOnce returns a world in which the key a has the value "old", and the first read that accepts it
// finds the pending version "new". The keys from m on lie in another partition.
func pendingOnce(t testing.TB, commits bool) (*world, *client.Client) {
	w := newWorld(t, 3)
	offered := false
	w.do(func() {
		w.split(w.keyspaces[0].FullKey([]byte("m")))
		w.pending = func(p *part, key kv.Key, at kv.Timestamp) ([]byte, bool) {
			if offered {
				return nil, false
			}
			offered = true
			if commits {
				p.rows[string(key)] = append(p.rows[string(key)], kv.Row{Key: key, Value: []byte("new"), Version: at})
			}
			return []byte("new"), true
		}
	})
	c := w.open(t)
	must[client.Commit](t)(c.Put(t.Context(), []byte("a"), []byte("old")))
	return w, c
}

// pendingUses are the ways in which an attempt can go on after it has read the value of a. Each returns the
// error of the transaction's function, and calls goesOn once a further read has returned.
var pendingUses = map[string]func(ctx context.Context, tx *client.Tx, value []byte, goesOn func()) error{
	"no write": func(context.Context, *client.Tx, []byte, func()) error { return nil },
	"an error": func(_ context.Context, _ *client.Tx, value []byte, _ func()) error {
		return errors.New(string(value))
	},
	"an invalid write": func(_ context.Context, tx *client.Tx, _ []byte, _ func()) error {
		tx.Put(nil, nil)
		return nil
	},
	"a write of the key": func(_ context.Context, tx *client.Tx, value []byte, _ func()) error {
		tx.Put([]byte("z"), value)
		tx.Put([]byte("a"), value)
		return nil
	},
	"a write elsewhere": func(_ context.Context, tx *client.Tx, value []byte, _ func()) error {
		tx.Put([]byte("z"), value)
		return nil
	},
	"a get": func(ctx context.Context, tx *client.Tx, _ []byte, goesOn func()) error {
		if _, err := tx.GetMany(ctx, []byte("z")); err == nil {
			goesOn()
		}
		return nil
	},
	"a scan": func(ctx context.Context, tx *client.Tx, _ []byte, goesOn func()) error {
		for _, err := range tx.Scan(ctx, client.Prefix([]byte("z"))) {
			if err != nil {
				return err
			}
		}
		goesOn()
		return nil
	},
	"its timestamp": func(ctx context.Context, tx *client.Tx, _ []byte, goesOn func()) error {
		_, err := tx.Timestamp(ctx)
		if err == nil {
			goesOn()
		}
		return err
	},
}

// usePending runs each use of a pending version. Only the value want may get anywhere, in the given attempt.
func usePending(t testing.TB, commits bool, want string, attempts int) {
	for name, use := range pendingUses {
		w, c := pendingOnce(t, commits)
		var last string
		var escapes []string // reported afterward, because Update discards a failure that panics in a lost attempt
		check := func(what string) {
			if last != want {
				escapes = append(escapes, fmt.Sprintf("%s after it has read %q", what, last))
			}
		}
		done, err := c.Update(t.Context(), func(ctx context.Context, tx *client.Tx) error {
			p, err := tx.GetForUpdate(ctx, []byte("a"))
			if err != nil {
				return err
			}
			if !commits && tx.Attempt() == 1 {
				w.do(func() { w.elect(w.partOf("default", "a")) })
			}
			last = string(p.Value)
			tx.OnCommit(func(client.Commit) { check("the transaction commits") })
			return use(ctx, tx, p.Value, func() { check("the attempt reads on") })
		})
		check(fmt.Sprintf("Update returns %v", err))
		if escapes != nil {
			t.Errorf("%s: %q", name, escapes)
		}
		if done.Stats.Attempts != attempts || (err != nil) != (name == "an error" || name == "an invalid write") {
			t.Errorf("%s: %v after %d attempts", name, err, done.Stats.Attempts)
		}
		if got := get(t, c, "a"); got != want {
			t.Errorf("%s: the key has %q", name, got)
		}
	}
}

func lostVersionsHaveNoEffect(t testing.TB) { usePending(t, false, "old", 2) }

// Shows F18.
func TestLostVersionsHaveNoEffect(t *testing.T) { lostVersionsHaveNoEffect(t) }

func TestPendingVersionsNeedNoSecondAttempt(t *testing.T) { usePending(t, true, "new", 1) }

// The leader that has the pending version refuses the commit because of it, and then loses it.
func TestRefusalDoesNotRestOnLostVersion(t *testing.T) {
	_, c := pendingOnce(t, false)
	done := update(t, c, func(ctx context.Context, tx *client.Tx) error {
		p, err := tx.GetForUpdate(ctx, []byte("a"))
		tx.Put([]byte("a"), []byte("next"), client.If(client.ValueIs(p.Value)))
		return err
	})
	if got := get(t, c, "a"); got != "next" || done.Stats.Attempts != 2 {
		t.Errorf("the key has %q after %d attempts", got, done.Stats.Attempts)
	}
}

func TestOnlyUpdateReadsPendingVersions(t *testing.T) {
	_, c := pendingOnce(t, false)
	tx := must[*client.Tx](t)(c.Begin(t.Context()))
	defer tx.Rollback(t.Context())
	if p := must[client.Pair](t)(tx.GetForUpdate(t.Context(), []byte("a"))); string(p.Value) != "old" {
		t.Errorf("read %q", p.Value)
	}
}

func TestClaimAndReadTakeOneRequest(t *testing.T) {
	_, c := pendingOnce(t, true)
	done := update(t, c, func(ctx context.Context, tx *client.Tx) error {
		a, b := []byte("a"), []byte("b")
		found, err := tx.GetManyForUpdate(ctx, [][]byte{a, a}, b, a)
		if err != nil {
			return err
		}
		if got := fmt.Sprintf("%s,%s,%s,%s", found[0].Value, found[1].Value, found[2].Value, found[3].Value); got != "new,new,,new" {
			t.Errorf("read %s", got)
		}
		tx.Put(a, b)
		return nil
	})
	if done.Stats.RPCs != 2 {
		t.Errorf("a read and a commit took %d requests", done.Stats.RPCs)
	}
}

func TestPanicDoesNotRestOnLostVersion(t *testing.T) {
	for commits, want := range map[bool]string{true: "new", false: "old"} {
		_, c := pendingOnce(t, commits)
		func() {
			defer func() {
				if got := recover(); got != want {
					t.Errorf("Update panics with %v, want %s", got, want)
				}
			}()
			_, _ = c.Update(t.Context(), func(ctx context.Context, tx *client.Tx) error {
				panic(string(must[client.Pair](t)(tx.GetForUpdate(ctx, []byte("a"))).Value))
			})
		}()
	}
}

// A node of cluster version 12 demands a write grant for every key of a read that claims some.
func TestOlderNodesGetOnlyClaimedKeysInAClaim(t *testing.T) {
	_, c, reads := claiming(t)
	update(t, c, func(ctx context.Context, tx *client.Tx) error {
		_, err := tx.GetManyForUpdate(ctx, [][]byte{[]byte("a")}, []byte("b"))
		return err
	})
	if got := reads(); got != "[a! b]" {
		t.Errorf("the reads are %s", got)
	}
}

func TestClaimThatTimesOutReportsTheCause(t *testing.T) {
	w, c := pendingOnce(t, true)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	w.do(func() { w.fault = func(*node, *kv.Request) fault { return unavailable } })
	_, err := c.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
		_, err := tx.GetForUpdate(ctx, []byte("a"))
		return err
	})
	if !strings.Contains(fmt.Sprint(err), "overloaded") {
		t.Errorf("the error lacks the leader's refusal: %v", err)
	}
}
