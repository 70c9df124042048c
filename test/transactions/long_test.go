package transactions

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/test/cluster"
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
		time.Sleep(3 * time.Second)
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

func TestRateLimiterSendsFewRequests(t *testing.T) {
	c := cluster.Start(t, 3, "--leaders", "spread")
	db := c.Client(t)
	c.Eventually(t, "an addition finds the TTL in the first shard", func() error { // once the leaders have settled
		const additions = 200
		before := sumMetrics(t, c)["kvd_requests_total"]
		for range additions {
			if _, _, err := db.Add(t.Context(), []byte("calls"), 1, client.KeepTTL(), client.WithTTL(time.Hour)); err != nil {
				return err
			}
		}
		each := (sumMetrics(t, c)["kvd_requests_total"] - before) / additions
		if t.Logf("%.1f requests, including those in the background", each); each < 2 || each > 12 {
			return fmt.Errorf("it took %.1f requests", each)
		}
		return nil
	})
}
