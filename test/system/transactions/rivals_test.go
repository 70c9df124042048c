package transactions

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestIdleClientsYield gives each attempt of a protected transaction a rival from another client,
// whose previous request preceded that transaction. A rival's age is its client's newest timestamp,
// so without the nodes' heartbeats every rival would be older, and pass the claims.
func TestIdleClientsYield(t *testing.T) {
	const attemptsMax = 10
	c, key := cluster.Start(t, 1), []byte("a")
	var idle []*client.Client
	for range attemptsMax {
		idle = append(idle, c.Client(t))
		if _, err := idle[len(idle)-1].Put(t.Context(), key, nil); err != nil {
			t.Fatal(err)
		}
	}
	db := c.Client(t)
	if _, err := db.Put(t.Context(), key, nil); err != nil {
		t.Fatal(err)
	}
	var rivals sync.WaitGroup
	defer rivals.Wait()
	_, err := db.Update(t.Context(), func(ctx context.Context, tx *client.Tx) error {
		_, err := tx.Get(ctx, key)
		rivals.Go(func() {
			_, err := idle[tx.Attempt()-1].Update(t.Context(), func(_ context.Context, tx *client.Tx) error {
				tx.Put(key, []byte("rival"))
				return nil
			})
			if err != nil {
				t.Errorf("a rival failed: %v", err)
			}
		})
		time.Sleep(time.Second) // slow work, during which the rival arrives
		tx.Put(key, []byte("slow"))
		return err
	}, client.WithProtection(client.ProtectionMax), client.WithMaxAttempts(attemptsMax))
	if err != nil {
		t.Error(err)
	}
}

// TestProtectedRivalsFinish runs slow transactions that increment the same keys in opposite orders,
// while the partitions merge and split. Claims that outlived their attempts would deadlock them.
func TestProtectedRivalsFinish(t *testing.T) {
	const rivals = 4
	c := cluster.Start(t, 3, "--leaders", "spread")
	db, keys := apart(t, c), [][]byte{[]byte("a"), []byte("z")}
	ctx, cancel := context.WithTimeout(t.Context(), 2*cluster.Patience)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	retried := make(chan struct{})
	signal := sync.OnceFunc(func() { close(retried) })
	for rival := range rivals {
		own := c.Client(t).In("apart")
		running.Go(func() {
			defer signal()
			done, err := own.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
				for _, key := range [][]byte{keys[rival%2], keys[1-rival%2]} {
					pairs, err := tx.GetMany(ctx, key)
					if err != nil {
						return err
					}
					if tx.Attempt() > 1 {
						signal()
					}
					n, _ := strconv.Atoi(string(pairs[0].Value))
					tx.Put(key, fmt.Append(nil, n+1))
					time.Sleep(600 * time.Millisecond) // slow work, during which the other takes its first key
				}
				return nil
			}, client.WithProtection(4*time.Second))
			if t.Logf("%d attempts", done.Stats.Attempts); err != nil {
				t.Error(err)
			}
		})
	}
	<-retried
	mergeAtM(t, c, db)
	c.MustCLI(t, "--keyspace", "apart", "split", "m")
	running.Wait()
	pairs, err := db.GetMany(ctx, keys)
	if want := strconv.Itoa(rivals); err != nil || string(pairs[0].Value) != want || string(pairs[1].Value) != want {
		t.Errorf("after %d increments, the keys are %q: %v", rivals, pairs, err)
	}
}
