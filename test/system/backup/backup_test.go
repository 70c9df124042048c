package backup

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

var (
	megabytes  = flag.Int("megabytes", 100, "of the benchmark's keyspace")
	valueBytes = flag.Int("value-bytes", 1000, "of the benchmark's values")
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// load makes the keyspace "data", with values of random letters.
func load(t testing.TB, c *cluster.Cluster, partitions, keys, size int, opts ...client.WriteOption) {
	key := func(i int) []byte { return fmt.Appendf(nil, "user%012d", i) }
	var bounds [][]byte
	for i := 1; i < partitions; i++ {
		bounds = append(bounds, key(i*keys/partitions))
	}
	db := c.Client(t).In("data")
	must(t, db.Admin().CreateKeyspace(t.Context(), "data", client.ByRange(bounds...)))
	random, each := rand.NewChaCha8([32]byte{}), min(max(1, 500_000/(size+16)), 2000)
	for first := 0; first < keys; first += each {
		values := make([]byte, each*size)
		_, _ = random.Read(values)
		for i, b := range values {
			values[i] = 'a' + b%26
		}
		ctx, cancel := context.WithTimeout(t.Context(), 3*cluster.Patience) // the load can outrun the nodes
		_, err := db.Update(ctx, func(_ context.Context, tx *client.Tx) error {
			for i := range min(each, keys-first) {
				tx.Put(key(first+i), values[i*size:][:size], opts...)
			}
			return nil
		})
		cancel()
		must(t, err)
	}
}

func command(t testing.TB, c *cluster.Cluster, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), c.Binaries.KVCLI, append([]string{"--target", c.Target()}, args...)...)
	cmd.Env, cmd.Stderr = cluster.Environment(), t.Output()
	child.EndWithParent(cmd, syscall.SIGKILL)
	return cmd
}

// kill runs kvcli, and kills it after 3 MB of traffic. The network forwards no more than that, so a
// command that transfers more cannot finish first.
func kill(t *testing.T, c *cluster.Cluster, args ...string) {
	t.Helper()
	var ways []cluster.Way
	for i := range c.Nodes {
		ways = append(ways, cluster.Way{From: cluster.Clients, To: i}, cluster.Way{From: i, To: cluster.Clients})
	}
	cut := c.Network.CutAfter(3e6, ways...)
	defer c.Network.Heal(ways...)
	cmd, ended := command(t, c, append(args, "--workers", "1")...), make(chan error, 1)
	must(t, cmd.Start())
	go func() { ended <- cmd.Wait() }()
	select {
	case err := <-ended:
		t.Fatalf("%s ended before it was killed: %v", args[0], err)
	case <-cut:
		must(t, cmd.Process.Kill())
		<-ended
	}
}

func TestKilledInTheMiddle(t *testing.T) {
	c, dir := cluster.NewBehindProxies(t, 3), t.TempDir()
	c.Restart(t)
	load(t, c, 32, 8000, 1000)
	want := c.MustCLI(t, "export", "--keyspace", "data")
	kill(t, c, "backup", dir)
	files, _ := filepath.Glob(filepath.Join(dir, "*.kvb"))
	if len(files) < 3 || len(files) >= 32 {
		t.Fatalf("the killed backup left %d files, want a part of the 32 partitions", len(files))
	}
	c.MustCLI(t, "put", "--keyspace", "data", "written later", "1")
	c.MustCLI(t, "backup", dir)

	restore, db := []string{"restore", dir, "--keyspace", "data", "--as", "copy"}, c.Client(t).In("copy")
	kill(t, c, restore...)
	if n, err := db.Count(t.Context(), client.All()); err != nil || n == 0 || n >= 8000 {
		t.Fatalf("the killed restore left %d keys, want a part of the 8000: %v", n, err)
	}
	c.BusiestLeader(t).Kill(t)
	c.MustCLI(t, restore...)
	if got := c.MustCLI(t, "export", "--keyspace", "copy"); got != want {
		t.Errorf("the copy's export has %d bytes, and is not the original's, of %d", len(got), len(want))
	}

	ends := func(code int, says string, args ...string) {
		t.Helper()
		if r := c.CLI(t, args...); r.Code != code || !strings.Contains(r.Stdout+r.Stderr, says) {
			t.Errorf("%v, want %d and %q", r, code, says)
		}
	}
	ends(4, "not empty", restore...)
	ends(0, `"keys":8001`, "backup", t.TempDir(), "--since", dir)
	c.KillAll(t)
	ends(2, "--keyspace", "restore", dir, "--as", "x")
	ends(2, "--since is empty", "backup", dir, "--since", "")
	ends(0, `"keys":8000`, "restore", dir, "--check")
	must(t, os.Truncate(files[1], 100))
	ends(1, files[1]+" is truncated", "restore", dir, "--check")
}

// BenchmarkAgainstExport runs the two in turns, into files on one disk. Only the backup syncs its files.
func BenchmarkAgainstExport(b *testing.B) {
	c := startAsUsersDo(b, 3)
	load(b, c, 8, *megabytes*1e6 / *valueBytes, *valueBytes)
	timed := func(args ...string) float64 {
		cmd := command(b, c, args...)
		cmd.Dir = b.TempDir()
		out, err := os.Create(filepath.Join(cmd.Dir, "out"))
		must(b, err)
		cmd.Stdout = out
		began := time.Now()
		must(b, cmd.Run())
		took := time.Since(began)
		must(b, out.Close())
		must(b, os.RemoveAll(cmd.Dir))
		return took.Seconds()
	}
	timed("backup", "warm-up")
	var exports, backups float64
	for b.Loop() {
		export, backup := timed("export", "--keyspace", "data"), timed("backup", "backup")
		b.Logf("%d MB: export %.2f s, backup %.2f s, ratio %.2f", *megabytes, export, backup, export/backup)
		exports, backups = exports+export, backups+backup
	}
	b.ReportMetric(exports/backups, "export/backup")
}
