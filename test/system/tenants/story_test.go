package tenants

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

const orderCount = 200_000

var allOrders = client.Prefix([]byte("orders/"))

func orderKey(i int) []byte { return fmt.Appendf(nil, "orders/%06d", i) }

// A user floods the cluster and deletes all orders. The admin finds it, limits it and undoes the deletion
// while a node is killed. Another user writes orders throughout, and loses none.
func TestFindLimitUndo(t *testing.T) {
	w := newWorld(t, 3)
	w.cli("--keyspace", "shop", "split", string(orderKey(orderCount/2)))
	w.addUser("careless")
	w.addUser("shop")
	for from := 0; from < orderCount; from += 2000 {
		w.must(errOf(w.admin.Update(t.Context(), func(_ context.Context, tx *client.Tx) error {
			for i := range 2000 {
				tx.Put(orderKey(from+i), []byte("original"))
			}
			return nil
		})))
	}
	stopWriter := w.writeOrders(w.client("shop"))
	defer stopWriter()
	defer flood(w.Context(), w.connect("go", "careless", 0), 500)()
	w.must(errOf(w.client("careless").DeleteInBatches(t.Context(), allOrders, nil)))

	w.eventually("the busiest client", func() error {
		var busiest struct{ User string }
		if w.must(json.Unmarshal([]byte(w.cli("clients", "--limit", "1")), &busiest)); busiest.User != "careless" {
			return fmt.Errorf("it is %q", busiest.User)
		}
		return nil
	})
	w.cli("user", "limit", "careless", "--requests", "50")
	w.eventually("the limit applies", func() error {
		if w.usage("careless", "shop").Limited == 0 {
			return errors.New("nothing is limited")
		}
		return nil
	})

	commits := w.deletionsBy("careless")
	undo := []string{"--keyspace", "shop", "undo", "orders/", "--since", fmt.Sprint(slices.Min(commits)), "--until", fmt.Sprint(slices.Max(commits)), "--yes"}
	victim := w.cluster.BusiestLeader(t)
	wait := w.cluster.StartCLI(t, undo...)
	w.eventually("the undo has begun", func() error {
		if n, err := w.admin.Count(t.Context(), allOrders); n < orderCount/20 {
			time.Sleep(500 * time.Millisecond) // counts in quick succession would slow the undo down
			return fmt.Errorf("%d keys exist: %v", n, err)
		}
		return nil
	})
	victim.Kill(t)
	if r := wait(); r.Code != 0 && r.Code != 4 { // 4 means that later writes were left alone
		t.Fatal(r)
	}

	written, found := stopWriter(), 0
	for p, err := range w.admin.Scan(t.Context(), allOrders) {
		w.must(err)
		want, ok := written[string(p.Key)]
		if !ok {
			want = "original"
		}
		if found++; string(p.Value) != want {
			t.Fatalf("%s is %q instead of %q", p.Key, p.Value, want)
		}
	}
	if found != orderCount || len(written) == 0 {
		t.Errorf("%d orders exist, and the writer has changed %d", found, len(written))
	}
}

// writeOrders overwrites random orders until stop is called, which returns their last values.
func (w world) writeOrders(c *client.Client) (stop func() map[string]string) {
	written := map[string]string{}
	var stopped atomic.Bool
	var writer sync.WaitGroup
	writer.Go(func() {
		for n := 0; !stopped.Load(); n++ {
			ctx, cancel := context.WithTimeout(w.Context(), cluster.Patience)
			key, value := orderKey(rand.IntN(orderCount)), fmt.Sprint("later ", n)
			if _, err := c.Put(ctx, key, []byte(value)); err != nil {
				w.Errorf("the other user's put: %v", err)
			}
			cancel()
			written[string(key)] = value
			time.Sleep(20 * time.Millisecond)
		}
	})
	return func() map[string]string {
		stopped.Store(true)
		writer.Wait()
		return written
	}
}

// deletionsBy waits until the audit logs say that a user has deleted all orders, and returns its commits.
func (w world) deletionsBy(user string) (commits []uint64) {
	w.eventually("the audit logs list the deletion", func() error {
		deleted := map[string]bool{}
		for _, r := range w.cluster.AuditRecords(w, `"op":"delete"`) {
			if r.User == user && r.Result == "ok" {
				commits = append(commits, r.Timestamp)
				for _, k := range r.Keys {
					if k.Op == "delete" { // each commit also puts the record of its idempotency key
						deleted[k.Key] = true
					}
				}
			}
		}
		if len(deleted) != orderCount {
			return fmt.Errorf("they list %d keys", len(deleted))
		}
		return nil
	})
	return commits
}
