package transactions

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

var hotWorkers = flag.Int("hot-workers", 3, "the number of workers of each kind in TestHotKeys")

var (
	sold  = []byte("a/sold")
	stock = []byte("z/stock") // starts at 0 and falls
)

// sellers are the ways to add 1 to sold. A sale also takes 1 from stock and writes a receipt.
var sellers = map[string]func(context.Context, *client.Tx) error{
	"add": func(_ context.Context, tx *client.Tx) error {
		tx.AddIf(sold, client.AtLeast(0), 1)
		return nil
	},
	"read, then claim": func(ctx context.Context, tx *client.Tx) error {
		if _, err := tx.Get(ctx, sold); err != nil {
			return err
		}
		p, err := tx.GetForUpdate(ctx, sold)
		n, _ := strconv.Atoi(string(p.Value))
		tx.Put(sold, []byte(strconv.Itoa(n+1)))
		return err
	},
	"also add in a keyspace that is dropped": func(_ context.Context, tx *client.Tx) error {
		tx.In("doomed").Add(sold, 1)
		tx.Add(sold, 1)
		return nil
	},
}

// TestHotKeys mixes all kinds of access to two keys with clients that cancel or abandon their
// transactions, through a series of faults. Every kind must progress after each fault, and the
// counters must equal the number of receipts in every snapshot and in a restored backup.
func TestHotKeys(t *testing.T) {
	cluster.NeedStrace(t)
	c := cluster.Start(t, 3, "--leaders", "spread")
	db := c.Client(t).In("hot")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(db.Admin().CreateKeyspace(t.Context(), "hot", client.ByRange([]byte("m"))))
	must(db.Admin().CreateKeyspace(t.Context(), "doomed", client.ByRange()))
	_, err := db.Put(t.Context(), sold, []byte("0"))
	must(err)

	ctx, stop := context.WithCancel(t.Context())
	var workers sync.WaitGroup
	defer workers.Wait()
	defer stop()
	completed := map[string]*atomic.Int64{}
	repeat := func(name string, n int, do func() error) {
		count := new(atomic.Int64)
		completed[name] = count
		for range n {
			workers.Go(func() {
				for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
					if do() == nil {
						count.Add(1)
					}
				}
			})
		}
	}
	var sales atomic.Int64
	var acknowledged sync.Map
	sell := func(how string, timeout time.Duration) error {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		receipt := fmt.Sprint("receipt/", sales.Add(1))
		_, err := db.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
			err := sellers[how](ctx, tx)
			tx.Add(stock, -1)
			tx.Put([]byte(receipt), []byte("1"))
			return err
		})
		if err == nil {
			acknowledged.Store(receipt, true)
		}
		return err
	}
	for how := range sellers {
		repeat(how, *hotWorkers, func() error { return sell(how, cluster.Patience) })
	}
	repeat("read, and write elsewhere", *hotWorkers, func() error {
		_, err := db.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
			p, err := tx.Get(ctx, sold)
			tx.Put(fmt.Append(nil, "seen/", rand.IntN(100)), p.Value)
			return err
		})
		return err
	})
	repeat("cancel", 1, func() error {
		_ = sell("add", rand.N(30*time.Millisecond))
		_ = sell("read, then claim", rand.N(30*time.Millisecond))
		return nil
	})
	repeat("abandon", 1, func() error {
		tx, err := db.Begin(ctx)
		if err == nil {
			_, err = tx.GetForUpdate(ctx, sold)
		}
		time.Sleep(200 * time.Millisecond) // the transaction stays open, and is never ended
		return err
	})
	repeat("audit", 1, func() error {
		_, err := auditSales(ctx, t, db)
		return err
	})
	progress := func(when string) {
		want := map[string]int64{}
		for name, count := range completed {
			want[name] = count.Load() + 2
		}
		c.Eventually(t, "progress "+when, func() (err error) {
			for name, count := range completed {
				if count.Load() < want[name] {
					err = errors.Join(err, fmt.Errorf("%q is stalled", name))
				}
			}
			return err
		})
		t.Logf("%d sales begun %s", sales.Load(), when)
	}

	progress("at first")
	p, err := db.Admin().Locate(ctx, stock)
	must(err)
	workers.Go(func() { _ = db.Admin().MoveLeader(ctx, p.Descriptor.Partition, p.Leader%3+1) })
	c.Eventually(t, "split", func() error {
		_, err := db.Admin().Split(ctx, []byte("z"))
		return err
	})
	progress("after a split during a leader transfer")
	heal := c.BusiestLeader(t).DelaySyncs(t, 50*time.Millisecond)
	progress("with a slow disk")
	heal()
	c.BusiestLeader(t).Kill(t)
	progress("on two nodes")
	c.KillAll(t)
	c.Restart(t)
	must(db.Admin().DropKeyspace(ctx, "doomed"))
	must(db.Admin().CreateKeyspace(ctx, "doomed", client.ByRange()))
	progress("after a restart and a drop")
	backup := filepath.Join(t.TempDir(), "backup")
	c.MustCLI(t, "backup", backup)
	stop()
	workers.Wait()

	rows, err := auditSales(t.Context(), t, db)
	must(err)
	for receipt := range acknowledged.Range {
		if rows[receipt.(string)] != 1 {
			t.Errorf("%s was acknowledged, but is lost", receipt)
		}
	}
	c.MustCLI(t, "restore", backup, "--keyspace", "hot", "--as", "copy")
	if rows, err := auditSales(t.Context(), t, db.In("copy")); err != nil || rows[string(sold)] == 0 {
		t.Errorf("the restored keyspace has %d sales: %v", rows[string(sold)], err)
	}
	c.Check(t)
}

// auditSales reads all rows in one snapshot, and compares the counters with the receipts.
func auditSales(ctx context.Context, t *testing.T, db *client.Client) (map[string]int, error) {
	rows, receipts := map[string]int{}, 0
	for p, err := range db.Scan(ctx, client.All()) {
		if err != nil {
			return nil, err
		}
		rows[string(p.Key)], _ = strconv.Atoi(string(p.Value))
		if p.Key[0] == 'r' {
			receipts++
		}
	}
	if rows[string(sold)] != receipts || rows[string(stock)] != -receipts {
		t.Errorf("%d receipts, but sold is %d and stock is %d", receipts, rows[string(sold)], rows[string(stock)])
	}
	return rows, nil
}
