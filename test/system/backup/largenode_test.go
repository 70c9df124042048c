package backup

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/load/machine"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// usage is the CPU time of a process, and the bytes that it has passed through read and write calls.
type usage struct {
	cpu           time.Duration
	read, written int64
}

func usageOf(b *testing.B, n *cluster.Node) usage {
	p, err := machine.ReadProcess(n.PID())
	must(b, err)
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", n.PID()))
	must(b, err)
	u := usage{cpu: p.CPU}
	_, err = fmt.Sscanf(string(text), "rchar: %d\nwchar: %d", &u.read, &u.written)
	must(b, err)
	return u
}

// engineBytes returns the size of a running node's engine files.
func engineBytes(n *cluster.Node) (sum int64) {
	_ = filepath.Walk(n.File("state"), func(_ string, info fs.FileInfo, err error) error {
		if err == nil { // otherwise the node has just removed the file
			sum += info.Size()
		}
		return nil
	})
	return sum
}

// BenchmarkLargeNode prints the cost of each job on one node with -keys keys. Run it at two sizes to see
// which costs grow faster than the data. It needs Linux.
func BenchmarkLargeNode(b *testing.B) {
	c := startAsUsersDo(b, 1)
	n, db := c.Nodes[0], c.Client(b).In("data")
	must(b, db.Admin().CreateKeyspace(b.Context(), "data", client.ByRange()))
	var before usage
	step := func(name string, f func()) {
		took := secondsOf(f)
		after := usageOf(b, n)
		peak, err := machine.PeakResidentBytes(n.PID())
		must(b, err)
		fmt.Printf("%-8s %7.2f s, CPU %7.2f s, read %9.2f MiB, written %9.2f MiB, files %6d MiB, peak memory %5d MiB\n", name, took,
			(after.cpu - before.cpu).Seconds(), float64(after.read-before.read)/(1<<20), float64(after.written-before.written)/(1<<20), engineBytes(n)>>20, peak>>20)
		before = after
	}
	idle := func() { time.Sleep(30 * time.Second) }
	step("load", func() { loadPlainly(b, db, *bulkKeys) })
	step("settle", idle)
	step("idle", idle)
	n.Kill(b)
	before = usage{}
	step("restart", func() {
		n.Restart(b)
		last, _ := bulkRow(*bulkKeys - 1)
		_, err := db.Get(b.Context(), last)
		must(b, err)
	})
	step("idle", idle)
	step("scan", func() { mustHaveRows(b, db, *bulkKeys) })
	saved := filepath.Join(b.TempDir(), "backup")
	step("backup", func() { must(b, command(b, c, "backup", saved).Run()) })
	must(b, os.RemoveAll(saved))
	full := engineBytes(n)
	step("drop", func() { c.MustCLI(b, "keyspace", "drop", "data", "--yes") })
	step("reclaim", func() {
		c.Eventually(b, "the files are deleted", func() error {
			if left := engineBytes(n); left > full/20 {
				return fmt.Errorf("%d of %d bytes are left", left, full)
			}
			return nil
		})
	})
}
