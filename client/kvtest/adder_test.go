package kvtest_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
)

// TestAdderAppliesEachCallOnce runs transfers beside callers that overdraw, add to text, or give up
// early, and while a node restarts. The balances must reflect exactly the calls that were reported as
// committed, and no call may receive another call's error.
func TestAdderAppliesEachCallOnce(t *testing.T) {
	const accounts, workers, transfers, opening = 5, 16, 60, 30
	nodes, ctx := kvtest.NewCluster(t, 3), t.Context()
	c := nodes.Client().In("bank")
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	check(c.Admin().CreateKeyspace(ctx, "bank", client.ByHash(8)))
	account := func(i int) []byte { return fmt.Append(nil, "account", i) }
	adder := c.NewAdder()
	var want [accounts]int64
	for i := range want {
		_, err := adder.Add(ctx, client.Addition{Key: account(i), Delta: opening})
		check(err)
		want[i] = opening
	}
	_, err := c.Put(ctx, []byte("text"), []byte("not a number"))
	check(err)

	var mu sync.Mutex
	commits, committed, refused := map[client.TxID]bool{}, 0, 0
	transfer := func(rng *rand.Rand) {
		from, amount := rng.IntN(accounts), 1+rng.Int64N(opening)
		to := (from + 1 + rng.IntN(accounts-1)) % accounts
		additions := []client.Addition{{Key: account(from), Delta: -amount, If: client.AtLeast(amount)}, {Key: account(to), Delta: amount}}
		bad, short, timeout := rng.IntN(40) == 0, rng.IntN(10) == 0, time.Minute
		if bad {
			additions[1].Key = []byte("text")
		}
		if short {
			timeout = time.Duration(rng.Int64N(int64(20 * time.Millisecond)))
		}
		limited, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		done, err := adder.Add(limited, additions...)
		var unknown *client.AmbiguousError
		var unmet *client.ExpectationError
		applied := err == nil
		switch {
		case err == nil && !bad, bad && errors.Is(err, client.ErrInvalid):
		case short && errors.As(err, &unknown):
			outcome, err := c.OutcomeOf(ctx, unknown.Token)
			if applied = outcome == client.Committed; err != nil {
				t.Error(err)
			}
		case short && errors.Is(err, context.DeadlineExceeded):
		case errors.As(err, &unmet):
			if n, _ := strconv.ParseInt(string(unmet.Actual.Value), 10, 64); string(unmet.Key) != string(account(from)) || n >= amount || n < 0 {
				t.Errorf("a transfer of %d from %s was refused because %s holds %d", amount, account(from), unmet.Key, n)
			}
		default:
			t.Errorf("%+v: %v", additions, err)
		}
		mu.Lock()
		defer mu.Unlock()
		if unmet != nil {
			refused++
		}
		if applied {
			want[from], want[to], commits[done.ID] = want[from]-amount, want[to]+amount, true
			committed++
		}
	}
	var group sync.WaitGroup
	for w := range uint64(workers) {
		group.Go(func() {
			rng := rand.New(rand.NewPCG(w, 35))
			for range transfers {
				transfer(rng)
			}
		})
	}
	nodes.Kill(1)
	nodes.Restart(1)
	group.Wait()

	for i := range want {
		p, err := c.Get(ctx, account(i))
		check(err)
		if string(p.Value) != fmt.Sprint(want[i]) || want[i] < 0 {
			t.Errorf("%s holds %s, and the reported transfers leave %d", p.Key, p.Value, want[i])
		}
	}
	if t.Logf("%d transfers took %d commits, and %d were refused", committed, len(commits), refused); len(commits) >= committed || refused == 0 {
		t.Error("want some transfers that share a commit, and some that are refused")
	}
}

func TestAdderRejectsBadCalls(t *testing.T) {
	adder, k := kvtest.NewServer(t).Client().NewAdder(), []byte("k")
	for name, additions := range map[string][]client.Addition{
		"no addition":       nil,
		"a repeated key":    {{Key: k, Delta: 1}, {Key: k, Delta: 2}},
		"another condition": {{Key: k, Delta: 1, If: client.Absent()}},
	} {
		if _, err := adder.Add(t.Context(), additions...); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("%s: got %v, want ErrInvalid", name, err)
		}
	}
}

// TestAdderInDroppedKeyspace checks that every waiting call fails with the cause, and none hangs.
func TestAdderInDroppedKeyspace(t *testing.T) {
	c, ctx := kvtest.NewServer(t).Client().In("gone"), t.Context()
	adder, one := c.NewAdder(), client.Addition{Key: []byte("k"), Delta: 1}
	if err := c.Admin().CreateKeyspace(ctx, "gone", client.ByHash(2)); err != nil {
		t.Fatal(err)
	}
	if _, err := adder.Add(ctx, one); err != nil {
		t.Fatal(err)
	}
	var callers sync.WaitGroup
	for range 20 {
		callers.Go(func() {
			limited, cancel := context.WithTimeout(ctx, time.Minute)
			defer cancel()
			var err error
			for err == nil || errors.Is(err, client.ErrAmbiguous) {
				_, err = adder.Add(limited, one)
			}
			if !errors.Is(err, client.ErrNoKeyspace) {
				t.Errorf("got %v, want ErrNoKeyspace", err)
			}
		})
	}
	if err := c.Admin().DropKeyspace(ctx, "gone"); err != nil {
		t.Error(err)
	}
	callers.Wait()
}
