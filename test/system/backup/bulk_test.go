package backup

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/binary"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

var bulkKeys = flag.Int("keys", 1_000_000, "number of keys in BenchmarkMove and BenchmarkLargeNode")

// bulkRow returns row i. Its value is random text.
func bulkRow(i int) (key, value []byte) {
	random, raw := rand.NewPCG(uint64(i), 0), make([]byte, 0, *valueBytes+8)
	for 4*len(raw) < 3**valueBytes {
		raw = binary.LittleEndian.AppendUint64(raw, random.Uint64())
	}
	return fmt.Appendf(nil, "user%012d", i), base64.RawURLEncoding.AppendEncode(nil, raw)[:*valueBytes]
}

// loadPlainly is the loader that a user would write: eight workers commit 1,000 consecutive rows at a time.
func loadPlainly(b *testing.B, db *client.Client, keys int) {
	loadInOrder(b, db, keys, func(i int) int { return i })
}

// loadInOrder is like loadPlainly, but writes row(i) in place of row i.
func loadInOrder(b *testing.B, db *client.Client, keys int, row func(i int) int) {
	const workers, rows = 8, 1000
	ctx, cancel := context.WithCancelCause(b.Context())
	defer cancel(nil)
	var next atomic.Int64
	var all sync.WaitGroup
	for range workers {
		all.Go(func() {
			for end := int(next.Add(rows)); end-rows < keys && ctx.Err() == nil; end = int(next.Add(rows)) {
				if _, err := db.Update(ctx, func(_ context.Context, tx *client.Tx) error {
					for i := end - rows; i < min(end, keys); i++ {
						tx.Put(bulkRow(row(i)))
					}
					return nil
				}); err != nil {
					cancel(err)
				}
			}
		})
	}
	all.Wait()
	must(b, context.Cause(ctx))
}

// writeRows writes the given rows to a new file of JSON lines.
func writeRows(b *testing.B, rows []int) (file string) {
	f, err := os.Create(filepath.Join(b.TempDir(), "rows.jsonl"))
	must(b, err)
	w := bufio.NewWriter(f)
	for _, i := range rows {
		key, value := bulkRow(i)
		fmt.Fprintf(w, "{\"key\":\"%s\",\"value\":\"%s\"}\n", key, value)
	}
	must(b, w.Flush())
	must(b, f.Sync())
	must(b, f.Close())
	return f.Name()
}

func secondsOf(f func()) float64 {
	began := time.Now()
	f()
	return time.Since(began).Seconds()
}

// mustHaveRows scans a whole keyspace, and checks the number of its keys.
func mustHaveRows(b *testing.B, db *client.Client, want int, opts ...client.ScanOption) {
	got := 0
	for _, err := range db.Scan(b.Context(), client.All(), opts...) {
		if got++; err != nil {
			b.Fatal(err)
		}
	}
	if got != want {
		b.Fatalf("the keyspace has %d keys, want %d", got, want)
	}
}

// BenchmarkMove compares the commands that move data with the plain loader. Each load has a new cluster,
// so that it does not pay for the compactions of another.
func BenchmarkMove(b *testing.B) {
	rows := rand.New(rand.NewPCG(1, 0)).Perm(*bulkKeys)
	shuffled := writeRows(b, rows)
	sorted := writeRows(b, slices.Sorted(slices.Values(rows)))
	for b.Loop() {
		c, saved := startAsUsersDo(b, 3), filepath.Join(b.TempDir(), "backup")
		db := c.Client(b)
		plain := secondsOf(func() { loadPlainly(b, db, *bulkKeys) })
		line := fmt.Sprintf("rows per second: plain loader %.0f", float64(*bulkKeys)/plain)
		measure := func(name string, c *cluster.Cluster, args ...string) {
			took := secondsOf(func() { must(b, command(b, c, args...).Run()) })
			line += fmt.Sprintf(", %s %.0f (%.2f)", name, float64(*bulkKeys)/took, plain/took)
		}
		discard := func(c *cluster.Cluster) {
			c.KillAll(b)
			for _, n := range c.Nodes {
				n.Wipe(b)
			}
		}
		load := func(name string, args ...string) {
			c := startAsUsersDo(b, 3)
			measure(name, c, args...)
			mustHaveRows(b, c.Client(b), *bulkKeys, client.KeysOnly())
			discard(c)
		}
		measure("backup", c, "backup", saved)
		measure("export", c, "export")
		discard(c)
		load("sorted import", "import", "--jsonl", sorted)
		load("shuffled import", "import", "--jsonl", shuffled)
		c = startAsUsersDo(b, 3)
		took := secondsOf(func() { loadInOrder(b, c.Client(b), *bulkKeys, func(i int) int { return rows[i] }) })
		line += fmt.Sprintf(", shuffled loader %.0f (%.2f)", float64(*bulkKeys)/took, plain/took)
		discard(c)
		load("restore", "restore", saved)
		b.Log(line)
	}
}
