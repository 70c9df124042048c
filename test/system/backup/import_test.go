package backup

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// pipedImport is a kvcli import into the keyspace "data". It reads rows with random keys from a
// pipe, so it cannot finish before a fault. The value of a row is its number.
type pipedImport struct {
	pipe   io.WriteCloser
	packed *gzip.Writer // writes to pipe
	wait   func() error
	output bytes.Buffer
	random *rand.Rand
	rows   int
}

func startImport(t *testing.T, c *cluster.Cluster, flags ...string) *pipedImport {
	cmd := command(t, c, append([]string{"--keyspace", "data", "import", "--jsonl", "-", "--allow-replaced"}, flags...)...)
	x := &pipedImport{wait: cmd.Wait, random: rand.New(rand.NewPCG(1, 2))}
	cmd.Stdout, cmd.Stderr = &x.output, &x.output
	var err error
	x.pipe, err = cmd.StdinPipe()
	must(t, err)
	x.packed = gzip.NewWriter(x.pipe)
	must(t, cmd.Start())
	return x
}

// send writes compressed rows. A failed write means that the command has ended, which end
// reports.
func (x *pipedImport) send(rows int) {
	for range rows {
		x.rows++
		_, _ = fmt.Fprintf(x.packed, `{"key":"%04d","value":"%d"}`+"\n", x.random.IntN(4000), x.rows)
	}
	_ = x.packed.Flush()
}

func (x *pipedImport) end() error {
	_ = x.packed.Close()
	_ = x.pipe.Close()
	return x.wait()
}

// TestImportUnderFaults checks with a watch that each row is applied once, and after the earlier
// rows of its key.
func TestImportUnderFaults(t *testing.T) {
	cluster.NeedStrace(t)
	c := cluster.NewBehindProxies(t, 3)
	c.Restart(t)
	c.MustCLI(t, "keyspace", "create", "data", "--split-at", "2000")
	db := c.Client(t).In("data")
	before, err := db.Delete(t.Context(), []byte("none"))
	must(t, err)
	var responses []cluster.Way
	for i := range c.Nodes {
		responses = append(responses, cluster.Way{From: i, To: cluster.Clients})
	}
	x := startImport(t, c, "--timeout", "2s")
	for _, fault := range []func(){
		func() { c.MustCLI(t, "--keyspace", "data", "split", "1000") },
		func() {
			c.Network.Cut(responses...)
			x.send(2000)
			time.Sleep(3 * time.Second) // outlasts the import's timeout
			c.Network.Heal(responses...)
		},
		func() { c.BusiestLeader(t).Kill(t); x.send(2000); c.Restart(t) },
		func() {
			c.Eventually(t, "a merge", func() error { _, err := db.Admin().Merge(t.Context(), []byte("2000")); return err })
		},
		func() { c.KillAll(t); c.Restart(t) },
		func() {
			for _, n := range c.Nodes {
				n.DelaySyncs(t, 100*time.Millisecond)
			}
			x.send(2000)
		},
	} {
		x.send(4000)
		fault()
	}
	if err := x.end(); err != nil || !strings.Contains(x.output.String(), fmt.Sprintf(`"imported":%d,`, x.rows)) {
		t.Fatalf("the import of %d rows ended with %v: %s", x.rows, err, &x.output)
	}
	t.Log(&x.output)
	after, err := db.Delete(t.Context(), []byte("none"))
	must(t, err)
	last, applied := map[string]int{}, 0
	for e, err := range db.Watch(t.Context(), client.All(), client.FromTimestamp(before.Timestamp)) {
		if must(t, err); e.Pair.Version >= after.Timestamp {
			break
		}
		if row, _ := strconv.Atoi(string(e.Pair.Value)); e.Kind == client.Put {
			if key := string(e.Pair.Key); row <= last[key] {
				t.Fatalf("row %d of key %s was applied after row %d", row, key, last[key])
			}
			last[string(e.Pair.Key)] = row
			applied++
		}
	}
	if applied != x.rows {
		t.Errorf("%d of %d rows were applied", applied, x.rows)
	}
}

// An import must not continue in a keyspace that has replaced its own.
func TestImportIntoADroppedKeyspace(t *testing.T) {
	c := cluster.Start(t, 1)
	c.MustCLI(t, "keyspace", "create", "data")
	db, x := c.Client(t).In("data"), startImport(t, c)
	x.send(1000)
	c.Eventually(t, "the first rows arrive", func() error {
		if n, err := db.Count(t.Context(), client.All()); err != nil || n == 0 {
			return fmt.Errorf("there are %d keys: %v", n, err)
		}
		return nil
	})
	c.MustCLI(t, "keyspace", "drop", "data", "--yes")
	c.MustCLI(t, "keyspace", "create", "data")
	x.send(1000)
	if err := x.end(); err == nil || !strings.Contains(x.output.String(), "dropped") {
		t.Errorf("the import ended with %v: %s", err, &x.output)
	}
	if n, err := c.Client(t).In("data").Count(t.Context(), client.All()); err != nil || n != 0 {
		t.Errorf("the new keyspace has %d keys: %v", n, err)
	}
}
