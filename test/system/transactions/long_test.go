package transactions

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestLongTransactionFinishes runs slow transactions beside four writers of their keys, which must not fail.
func TestLongTransactionFinishes(t *testing.T) {
	c := cluster.Start(t, 3, "--leaders", "spread")
	db, a, z := apart(t, c), []byte("a"), []byte("z")
	ctx, stop := context.WithTimeout(t.Context(), 2*cluster.Patience)
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for _, write := range []func(context.Context, *client.Tx) error{
		func(_ context.Context, tx *client.Tx) error { tx.Put(a, []byte("0")); return nil },
		func(_ context.Context, tx *client.Tx) error { tx.Add(z, 1); return nil },
		func(_ context.Context, tx *client.Tx) error { tx.Add(a, 1); tx.Add(z, 1); return nil },
		func(ctx context.Context, tx *client.Tx) error {
			_, err := tx.GetMany(ctx, a, z)
			tx.Put(a, []byte("1"))
			return err
		},
	} {
		writers.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
				if _, err := db.Update(ctx, write); err != nil && ctx.Err() == nil {
					t.Errorf("a writer failed: %v", err)
				}
			}
		})
	}
	slow := func(ctx context.Context, tx *client.Tx) error {
		_, err := tx.GetMany(ctx, a, z)
		time.Sleep(3 * time.Second) // the length of the transaction under test
		tx.Put(a, []byte("2"))
		return err
	}
	done, err := db.Update(ctx, slow, client.WithProtection(client.ProtectionMax), client.WithMaxAttempts(5))
	if t.Logf("%d attempts", done.Stats.Attempts); err != nil {
		t.Error(err)
	}
	c.Eventually(t, "an unprotected transaction learns the key and the remedy", func() error {
		short, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		_, err := db.Update(short, slow)
		if text := fmt.Sprint(err); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(text, `on key "`) || !strings.Contains(text, "WithProtection") {
			return fmt.Errorf("its error is %v", err)
		}
		return nil
	})
}

// TestProtectionUnderFaults disturbs the first protected attempt of a transaction that moves the sum of 100
// counters into a total. Their writers must go on, and no addition may be lost.
func TestProtectionUnderFaults(t *testing.T) {
	cluster.NeedStrace(t)
	c := cluster.Start(t, 3, "--leaders", "spread")
	db, keys := apart(t, c), [][]byte{[]byte("total")}
	for i := range 100 {
		keys = append(keys, fmt.Appendf(nil, "%c%d", "az"[i%2], i))
	}
	ctx, cancel := context.WithTimeout(t.Context(), 4*cluster.Patience)
	var writers sync.WaitGroup
	var added atomic.Int64
	var stopped atomic.Bool
	defer cancel()
	defer writers.Wait()
	defer stopped.Store(true)
	for range 16 {
		writers.Go(func() {
			for ; !stopped.Load(); time.Sleep(50 * time.Millisecond) {
				if _, _, err := db.Add(ctx, keys[1+rand.IntN(100)], 1); err != nil {
					t.Errorf("a writer failed: %v", err)
					return
				}
				added.Add(1)
			}
		})
	}
	collect := func(db *client.Client, work func(attempt int)) (int64, client.Commit, error) {
		attempt := 0
		return client.UpdateValue(ctx, db, func(ctx context.Context, tx *client.Tx) (sum int64, _ error) {
			pairs, err := tx.GetMany(ctx, keys...)
			for i, p := range pairs {
				n, _ := strconv.ParseInt(string(p.Value), 10, 64)
				sum += n
				tx.Delete(keys[i])
			}
			tx.Put(keys[0], fmt.Append(nil, sum))
			attempt++
			work(attempt)
			return sum, err
		}, client.WithProtection(4*time.Second))
	}
	writersProceed := func(*client.Client) {
		want := added.Load() + 32
		c.Eventually(t, "the writers proceed", func() error {
			if n := added.Load(); n < want {
				return fmt.Errorf("%d of %d additions are done", n, want)
			}
			return nil
		})
	}
	for _, fault := range []struct {
		name string
		do   func(*client.Client)
	}{
		{"a frozen leader", func(*client.Client) { c.Nodes[1].Pause(t); time.Sleep(time.Second); c.Nodes[1].Continue(t) }},
		{"a restarted leader", func(*client.Client) { c.Nodes[0].Kill(t); c.Restart(t) }},
		{"a stuck function", writersProceed},
		{"a closed client", func(own *client.Client) { _ = own.Close(); writersProceed(own) }},
		{"slow disks", func(*client.Client) {
			for _, n := range c.Nodes {
				n.DelaySyncs(t, 100*time.Millisecond)
			}
		}},
	} {
		own := c.Client(t).In("apart")
		_, done, err := collect(own, func(attempt int) {
			switch attempt {
			case 1:
				writersProceed(own)
			case 2:
				fault.do(own)
			}
			time.Sleep(1200 * time.Millisecond) // each attempt is slow
		})
		if t.Logf("%s: %d attempts", fault.name, done.Stats.Attempts); (err != nil) != (fault.name == "a closed client") {
			t.Errorf("%s: %v", fault.name, err)
		}
	}
	stopped.Store(true)
	writers.Wait()
	if sum, _, err := collect(db, func(int) {}); err != nil || sum != added.Load() {
		t.Errorf("%d additions sum to %d: %v", added.Load(), sum, err)
	}
	_, _, err := collect(db, func(attempt int) {
		if attempt == 1 {
			c.MustCLI(t, "--keyspace", "apart", "add", "z1", "1")
		} else {
			c.CLI(t, "keyspace", "drop", "apart", "--yes")
		}
	})
	if kv.KindOf(err) != kv.NotFound {
		t.Errorf("after a drop: %v", err)
	}
}

// TestRateLimiterSendsFewRequests checks that an addition which keeps its key's TTL is a single request.
func TestRateLimiterSendsFewRequests(t *testing.T) {
	const additions = 200
	c := cluster.Start(t, 3, "--leaders", "spread")
	db := c.Client(t)
	add := func() error {
		_, _, err := db.Add(t.Context(), []byte("calls"), 1, client.KeepTTL(), client.WithTTL(time.Hour))
		return err
	}
	requests := func() float64 { return sumMetrics(t, c)["kvd_requests_total"] }
	c.Eventually(t, "the first addition creates the key", add)
	c.WaitHealthy(t)
	c.Eventually(t, "an addition takes few requests", func() error { // once the leaders have settled
		before := requests()
		for range additions {
			if err := add(); err != nil {
				return err
			}
		}
		if each := (requests() - before) / additions; each < 0.9 || each > 1.1 {
			return fmt.Errorf("it took %.1f requests", each)
		}
		return nil
	})
}
