package kvtest_test

import (
	"bytes"
	"context"
	"log"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
)

// conflictWithItself runs a transaction whose first attempts each write, through the client, the key
// that they have read. That write has a higher priority, so that it does not wait for claims.
func conflictWithItself(ctx context.Context, t *testing.T, c *client.Client, conflicts int) {
	t.Helper()
	key := []byte("next-order")
	done, err := c.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
		if _, err := tx.GetMany(ctx, key); err != nil {
			return err
		}
		tx.Put([]byte("order"), nil)
		if tx.Attempt() > conflicts {
			return nil
		}
		_, err := c.Update(ctx, func(_ context.Context, tx *client.Tx) error {
			tx.Add(key, 1)
			return nil
		}, client.WithPriority(1))
		return err
	})
	succeed(t, err)
	if done.Stats.Attempts != conflicts+1 {
		t.Fatalf("%d conflicts took %d attempts", conflicts, done.Stats.Attempts)
	}
}

func TestEndlessConflictsAreLogged(t *testing.T) {
	nodes := kvtest.NewServer(t)
	var lines bytes.Buffer
	before := log.Writer()
	log.SetOutput(&lines) // the destination of slog.Default
	t.Cleanup(func() { log.SetOutput(before) })
	expect := func(when string, want int) {
		t.Helper()
		if n := strings.Count(lines.String(), "keeps conflicting keyspace=default key=next-order"); n != want {
			t.Fatalf("%s, the log has %d warnings instead of %d: %s", when, n, want, &lines)
		}
	}
	c := nodes.Client()
	conflictWithItself(t.Context(), t, c, 7)
	expect("after a few conflicts", 0)
	bounded, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	conflictWithItself(bounded, t, c, 8)
	expect("with a deadline", 0)
	conflictWithItself(t.Context(), t, c, 10)
	expect("without a deadline", 1)
}

// The warning never ends a transaction, however often it has lost.
func TestHotKeyWithoutDeadline(t *testing.T) {
	const workers, turns = 16, 5
	c, key := kvtest.NewServer(t).Client(client.WithLogger(slog.New(slog.DiscardHandler))), []byte("hot")
	var all sync.WaitGroup
	for range workers {
		all.Go(func() {
			for range turns {
				if _, err := c.Update(t.Context(), func(ctx context.Context, tx *client.Tx) error {
					found, err := tx.GetMany(ctx, key)
					if err == nil {
						tx.Put(key, append(found[0].Value, '.'))
					}
					return err
				}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	p, err := c.Get(t.Context(), key)
	succeed(t, err)
	if len(p.Value) != workers*turns {
		t.Fatalf("%d of %d transactions took effect", len(p.Value), workers*turns)
	}
}
