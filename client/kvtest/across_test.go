package kvtest_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
)

// TestRequestsPerNode counts the requests of a scan and a read on a single node, where no leader can
// move. Package router checks the exact numbers in virtual time.
//
// Shows D14.
func TestRequestsPerNode(t *testing.T) {
	const partitions, requestsMax = 40, 20
	const attemptsMax = 50
	const portionWait = 250 * time.Millisecond // a slower response may leave portions to the client
	var requests, incomplete atomic.Int64
	c, ctx := kvtest.NewServer(t).Client(client.WithHooks(client.Hooks{RPC: func(_ context.Context, i client.RPCInfo) {
		if requests.Add(1); i.Elapsed >= portionWait {
			incomplete.Add(1)
		}
	}})).In("ranged"), t.Context()
	var keys [][]byte
	for i := range partitions {
		keys = append(keys, fmt.Appendf(nil, "k%03d", i))
	}
	succeed(t, c.Admin().CreateKeyspace(ctx, "ranged", client.ByRange(keys[1:]...)))
	_, err := c.Count(ctx, client.All()) // waits for the leader of every partition
	succeed(t, err)
	// A slow response excuses only its own attempt. Some attempt must stay within the limit.
	count := func(name string, call func()) {
		for attempt := 1; ; attempt++ {
			requests.Store(0)
			incomplete.Store(0)
			call()
			n, slow := requests.Load(), incomplete.Load()
			if n > 0 && n <= requestsMax {
				return
			}
			if slow == 0 || attempt == attemptsMax {
				t.Errorf("attempt %d of the %s took %d requests (%d slow), want 1 to %d", attempt, name, n, slow, requestsMax)
				return
			}
		}
	}
	count("scan", func() {
		for p, err := range c.Scan(ctx, client.All(), client.Limit(1)) {
			t.Errorf("the empty keyspace has %q, %v", p.Key, err)
		}
	})
	count("read", func() {
		_, err := c.GetMany(ctx, keys)
		succeed(t, err)
	})
}

// TestResultsAcrossPartitions checks that reads, scans and watches over many partitions stay exact
// when the client's map is stale.
//
// Shows D14.
func TestResultsAcrossPartitions(t *testing.T) {
	if testing.Short() {
		t.Skip("creates hundreds of partitions")
	}
	nodes, ctx := kvtest.NewCluster(t, 3), t.Context()
	key := func(i int) []byte { return fmt.Appendf(nil, "k%03d", i) }
	var keys [][]byte
	for i := range 201 {
		keys = append(keys, key(i))
	}
	for name, scheme := range map[string]client.Scheme{"ranged": client.ByRange(keys[1:]...), "hashed": client.ByHash(64)} {
		c := nodes.Client().In(name)
		if err := c.Admin().CreateKeyspace(ctx, name, scheme); err != nil {
			t.Fatal(err)
		}
		put := func(i int) {
			if _, err := nodes.Client().In(name).Put(ctx, key(i), key(i)); err != nil {
				t.Fatal(err)
			}
		}
		scan := func(want []int, opts ...client.ScanOption) {
			t.Helper()
			var got []int
			for p, err := range c.Scan(ctx, client.All(), opts...) {
				if err != nil {
					t.Fatal(err)
				}
				n, _ := strconv.Atoi(string(p.Key[1:]))
				got = append(got, n)
			}
			if !slices.Equal(got, want) {
				t.Fatalf("%s: scanned %v, want %v", name, got, want)
			}
		}
		scan(nil)
		put(200)
		scan([]int{200}, client.Limit(1))
		for _, i := range []int{0, 5, 66, 67, 130} {
			put(i)
		}
		if _, err := nodes.Client().In(name).Admin().Split(ctx, append(key(129), '5')); err != nil {
			t.Fatal(err)
		}
		scan([]int{0, 5, 66, 67, 130, 200})
		scan([]int{200, 130, 67, 66, 5, 0}, client.Reverse())
		pairs, err := c.GetMany(ctx, keys)
		for i, p := range pairs {
			if there := slices.Contains([]int{0, 5, 66, 67, 130, 200}, i); there != (string(p.Value) == string(key(i))) {
				t.Fatalf("%s: key %d is %q", name, i, p.Value)
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	c, next := nodes.Client().In("ranged"), 0
	for e, err := range c.Watch(ctx, client.All()) {
		if err != nil {
			t.Fatal(err)
		}
		if e.Kind == client.Resolved && next > 0 {
			continue
		}
		if next > 0 && string(e.Pair.Key) != string(key(next*37%201)) {
			t.Fatalf("event %d is for the key %q", next, e.Pair.Key)
		}
		if next++; next == 10 {
			nodes.Kill(1)
		} else if next == 15 {
			break
		}
		if _, err := c.Put(ctx, key(next*37%201), nil); err != nil {
			t.Fatal(err)
		}
	}
}

// TestBoundedTransfers moves money without reading it, between hot accounts in several partitions.
func TestBoundedTransfers(t *testing.T) {
	t.Parallel()
	c, ctx := kvtest.NewCluster(t, 3).Client().In("bank"), t.Context()
	accounts := [][]byte{[]byte("a"), []byte("b"), []byte("c")}
	if err := c.Admin().CreateKeyspace(ctx, "bank", client.ByRange(accounts[1:]...)); err != nil {
		t.Fatal(err)
	}
	var failed *client.ExpectationError
	if _, _, err := c.Add(ctx, accounts[0], -1, client.If(client.AtLeast(1))); !errors.As(err, &failed) || failed.Found {
		t.Fatalf("a withdrawal from a missing account: %v", err)
	}
	if sum, _, err := c.Add(ctx, accounts[0], 10, client.If(client.AtMost(0))); sum != 10 || err != nil {
		t.Fatalf("the first deposit: %d, %v", sum, err)
	}
	var expected [3]atomic.Int64
	expected[0].Store(10)
	var workers sync.WaitGroup
	for w := range 6 {
		workers.Go(func() {
			from, to := w%3, (w+1+w/3)%3
			for range 15 {
				_, err := c.Update(ctx, func(_ context.Context, tx *client.Tx) error {
					tx.AddIf(accounts[from], client.AtLeast(4), -3)
					tx.Add(accounts[from], -1) // keeps the condition
					tx.Add(accounts[to], 4)
					return nil
				})
				if err == nil {
					expected[from].Add(-4)
					expected[to].Add(4)
				} else if !errors.Is(err, client.ErrCAS) {
					t.Error(err)
				}
				pairs, err := c.GetMany(ctx, accounts)
				sum := 0
				for _, p := range pairs {
					n, _ := strconv.Atoi(string(p.Value))
					if sum += n; n < 0 {
						t.Errorf("account %s is overdrawn: %d", p.Key, n)
					}
				}
				if sum != 10 || err != nil {
					t.Errorf("the accounts hold %d, %v", sum, err)
				}
			}
		})
	}
	workers.Wait()
	for i, a := range accounts {
		n := expected[i].Load()
		if _, _, err := c.Add(ctx, a, 0, client.If(client.Between(n, n))); err != nil {
			t.Errorf("account %s does not hold %d: %v", a, n, err)
		}
	}
	_, err := c.Update(ctx, func(_ context.Context, tx *client.Tx) error {
		tx.Add(accounts[0], 1)
		tx.AddIf(accounts[0], client.AtLeast(1), -1)
		return nil
	})
	_, _, swapped := c.Add(ctx, accounts[0], 1, client.If(client.Between(2, 1)))
	if !errors.Is(err, client.ErrInvalid) || !errors.Is(swapped, client.ErrInvalid) {
		t.Errorf("a condition after a write: %v; swapped bounds: %v", err, swapped)
	}
}
