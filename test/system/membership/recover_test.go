package membership

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/recovery"
	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// kvdRecover runs kvd recover, which must end with a code and say something.
func kvdRecover(t *testing.T, c *cluster.Cluster, code int, says string, args ...string) string {
	t.Helper()
	r := cluster.Run(t, nil, c.Binaries.KVD, append([]string{"recover"}, args...)...)
	if r.Code != code || !strings.Contains(r.Stdout+r.Stderr, says) {
		t.Fatalf("expected code %d and %q:\n%s", code, says, r)
	}
	return r.Stdout
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// pairLoad commits transactions that write two new keys, mostly of different partitions.
type pairLoad struct {
	stop  func()
	count atomic.Int64
	acked sync.Map // key -> client.Timestamp
}

func startPairLoad(t *testing.T, db *client.Client) *pairLoad {
	ctx, cancel := context.WithCancel(t.Context())
	var group sync.WaitGroup
	l := &pairLoad{stop: func() { cancel(); group.Wait() }}
	t.Cleanup(l.stop)
	for w := range 8 {
		group.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				a, b := fmt.Sprintf("%c-%d-%d", 'a'+i%26, w, i), fmt.Sprintf("%c+%d-%d", 'a'+(7*i+w)%26, w, i)
				if done, err := db.Update(ctx, func(_ context.Context, tx *client.Tx) error {
					tx.Put([]byte(a), []byte(b))
					tx.Put([]byte(b), []byte(a))
					return nil
				}); err == nil {
					l.acked.Store(a, done.Timestamp)
					l.acked.Store(b, done.Timestamp)
					l.count.Add(1)
				}
			}
		})
	}
	return l
}

func (l *pairLoad) await(t *testing.T, c *cluster.Cluster, more int64) {
	want := l.count.Load() + more
	c.Eventually(t, "commits", func() error {
		if l.count.Load() < want {
			return errors.New("too few")
		}
		return nil
	})
}

// verify reads everything, which no lock may prevent. It insists on the acknowledged keys that are due, and on later timestamps.
func (l *pairLoad) verify(t *testing.T, db *client.Client, due func(string, client.Timestamp) bool) {
	ctx, cancel := context.WithTimeout(t.Context(), cluster.Patience)
	defer cancel()
	first, err := db.Put(ctx, []byte("afterwards"), nil)
	noError(t, err)
	found, checked := map[string]client.Timestamp{}, 0
	for p, err := range db.Scan(ctx, client.All()) {
		noError(t, err)
		found[string(p.Key)] = p.Version
	}
	for k, v := range l.acked.Range {
		key, at := k.(string), v.(client.Timestamp)
		if at >= first.Timestamp {
			t.Fatalf("time goes back from %v to %v", at, first.Timestamp)
		}
		if due(key, at) {
			if checked++; found[key] != at {
				t.Fatalf("%s was written at %v, and has the version %v", key, at, found[key])
			}
		}
	}
	if t.Logf("keys: %d acknowledged, %d due, %d found", 2*l.count.Load(), checked, len(found)); checked == 0 {
		t.Fatal("no key was due")
	}
}

// fileSums has a checksum of each file of a data directory.
func fileSums(t *testing.T, dir string) map[string][32]byte {
	sums := map[string][32]byte{}
	noError(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || e.Name() == "lock" {
			return err
		}
		b, err := os.ReadFile(path)
		sums[path] = sha256.Sum256(b)
		return err
	}))
	return sums
}

func refusedStart(t *testing.T, n *cluster.Node, says string) {
	t.Helper()
	n.Launch(t)
	exitsDenied(t, n, says)
}

// fencingToken takes a lock. Its token is a revision of a revisioned keyspace.
func fencingToken(t *testing.T, c *cluster.Cluster) (token uint64) {
	noError(t, second(fmt.Sscan(c.MustCLI(t, "lock", "l", "--", "sh", "-c", "echo $KVD_LOCK_TOKEN"), &token)))
	return token
}

// heal starts new nodes in place of the lost ones.
func heal(t *testing.T, c *cluster.Cluster, lost []*cluster.Node) {
	for _, n := range lost {
		n.Wipe(t)
	}
	c.Restart(t)
	c.WaitHealthy(t)
	c.Check(t)
}

// TestRecoverOneOfThree: one node dies first, so the survivor has acknowledged every write, and none may be missing,
// although it cannot know that its last entries are committed.
func TestRecoverOneOfThree(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, 3)
	left, lost := c.Nodes[2], c.Nodes[:2]
	c.MustCLI(t, "keyspace", "create", "pairs", "--split-at", "h,p")
	token := fencingToken(t, c)
	before, err := c.Status(t)
	noError(t, err)
	confirmed := []string{"--data", left.Data, "--confirm", before.ClusterID}
	kvdRecover(t, c, 1, "in use by process", confirmed...)
	lost[1].Kill(t)
	kvdRecover(t, c, 7, "is not lost", "--data", lost[1].Data, "--confirm", before.ClusterID)
	db := c.Client(t)
	load := startPairLoad(t, db.In("pairs"))
	load.await(t, c, 300)
	c.MustCLI(t, "--keyspace", "pairs", "split", "d", "t", "w")
	load.await(t, c, 200)
	c.KillAll(t)
	load.stop()

	sums := fileSums(t, left.Data)
	kvdRecover(t, c, 2, "--data is missing")
	kvdRecover(t, c, 2, "not a kvd data directory", "--data", c.Dir)
	kvdRecover(t, c, 2, "twice", "--data", left.Data, "--data", left.Data+"/")
	kvdRecover(t, c, 7, "nothing was changed", "--data", left.Data, "--confirm", "yes")
	kvdRecover(t, c, 0, "Nothing to recover", append(confirmed, "--data", lost[0].Data)...)
	report := kvdRecover(t, c, 2, "again with --confirm", "--data", left.Data)
	if t.Log(report); !regexp.MustCompile(`(?s)pairs +\["h", "p"\) +\d +20\S+Z +writes from.*revision \d.*only partly present`).MatchString(report) {
		t.Error("the report lacks something")
	}
	if !strings.Contains(report, before.ClusterID) {
		t.Errorf("the report lacks the ID %s, which kvcli status printed", before.ClusterID)
	}
	if !maps.Equal(sums, fileSums(t, left.Data)) {
		t.Fatal("files were changed without a confirmation")
	}
	kvdRecover(t, c, 0, "is recovered", confirmed...)
	kvdRecover(t, c, 0, "Nothing to recover", confirmed...)

	left.Restart(t)
	c.Eventually(t, "a status that misses replicas", func() error {
		if s, err := c.Status(t); err != nil || s.Partitions.UnderReplicated != s.Partitions.Total {
			return errors.Join(err, fmt.Errorf("%+v", s))
		}
		return nil
	})
	everything := func(string, client.Timestamp) bool { return true }
	load.verify(t, c.Client(t).In("pairs"), everything)
	if next := fencingToken(t, c); next < token+1e9 {
		t.Errorf("revision %d follows %d", next, token)
	}
	refusedStart(t, lost[0], "an empty directory joins as a new node")
	heal(t, c, lost)
	left.Kill(t)
	load.verify(t, c.Client(t).In("pairs"), everything)
}

// TestRecoverTwoOfFive takes the three steps, with partitions that have two replicas left, one, and none.
func TestRecoverTwoOfFive(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := cluster.Start(t, 5)
	c.WaitHealthy(t)
	c.MustCLI(t, "keyspace", "create", "pairs", "--split-at", "c,e,g,i,k,m,o,q,s,u,w")
	before, err := c.Status(t)
	noError(t, err)
	db := c.Client(t).In("pairs")
	load := startPairLoad(t, db)
	load.await(t, c, 200)
	early, err := db.Put(t.Context(), []byte("early"), nil)
	noError(t, err)
	c.Check(t) // all replicas have what is older
	left, lost := loseOnePartition(t, c)
	c.MustCLI(t, "--keyspace", "pairs", "split", "b", "d", "f", "h", "j")
	left[0].Kill(t) // so the survivors disagree on spans
	c.MustCLI(t, "--keyspace", "pairs", "split", "l", "n", "p", "r", "t", "v")
	load.await(t, c, 100)
	c.KillAll(t)
	load.stop()

	file := filepath.Join(c.Dir, "plan")
	for _, n := range left {
		kvdRecover(t, c, 0, "describes", "describe", "--data", n.Data, "--out", n.Data+".store")
	}
	t.Log(kvdRecover(t, c, 0, "only partly present", "plan", left[0].Data+".store", left[1].Data+".store", "--out", file))
	kvdRecover(t, c, 2, "exists", "plan", left[0].Data+".store", "--out", file)
	kvdRecover(t, c, 2, "is not a plan file", "apply", left[0].Data+".store", "--data", left[0].Data)
	apply := func(n *cluster.Node, more ...string) []string {
		return append([]string{"apply", file, "--data", n.Data, "--confirm", before.ClusterID}, more...)
	}
	kvdRecover(t, c, 7, "counts as lost", apply(lost[0])...)
	plan := beginPlan(t, file, left[0])
	refusedStart(t, left[0], "was interrupted")
	kvdRecover(t, c, 0, "is recovered", apply(left[0])...)
	kvdRecover(t, c, 0, "is recovered", apply(left[0])...)
	runAlone(t, c, left[1])
	kvdRecover(t, c, 7, "has run since", apply(left[1])...)
	kvdRecover(t, c, 0, "is recovered", apply(left[1], "--restarted")...)

	left[0].Launch(t)
	left[1].Restart(t)
	heal(t, c, lost)
	pairs := plan.Core.Keyspaces[slices.IndexFunc(plan.Core.Keyspaces, func(k kv.Keyspace) bool { return k.Name == "pairs" })]
	load.verify(t, c.Client(t).In("pairs"), func(key string, at client.Timestamp) bool {
		return at < early.Timestamp && slices.ContainsFunc(plan.Partitions, func(p recovery.Partition) bool {
			return p.Action != recovery.Empty && p.Descriptor.Span.Contains(pairs.FullKey([]byte(key)))
		})
	})
}

// loseOnePartition chooses the nodes of the last partition to be lost.
func loseOnePartition(t *testing.T, c *cluster.Cluster) (left, lost []*cluster.Node) {
	all, err := c.Partitions(t)
	noError(t, err)
	left = slices.Clone(c.Nodes)
	for _, r := range all[len(all)-1].Replicas[:3] { // a fourth may be on its way
		i := slices.IndexFunc(left, func(n *cluster.Node) bool { return n.ID == r.Node })
		lost = append(lost, left[i])
		left = slices.Delete(left, i, i+1)
	}
	return left, lost
}

// beginPlan leaves a directory as a crash at the start of an apply does. Package node tests the later moments.
func beginPlan(t *testing.T, file string, n *cluster.Node) *recovery.Plan {
	b, err := os.ReadFile(file)
	noError(t, err)
	plan, err := recovery.DecodePlan(b)
	noError(t, err)
	s, err := host.OpenSurvivor(n.Data)
	noError(t, err)
	defer s.Close()
	foreign := *plan
	foreign.Cluster++
	if err := s.Check(&foreign, false); err == nil || !strings.Contains(err.Error(), "the plan is for cluster") {
		t.Fatalf("the plan of another cluster: %v", err)
	}
	noError(t, s.Begin(plan))
	return plan
}

// runAlone starts a node without the others, until it has noted that it runs.
func runAlone(t *testing.T, c *cluster.Cluster, n *cluster.Node) {
	noError(t, os.Remove(n.File("probe")))
	n.Launch(t)
	c.Eventually(t, "a start", func() error { return second(os.Stat(n.File("probe"))) })
	n.Kill(t)
}

// TestRecoverWithoutCore: before version 13, only one of two founders has the core, and it is lost.
func TestRecoverWithoutCore(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, 2, "--cluster-version-max", "12")
	c.WaitHealthy(t)
	c.MustCLI(t, "keyspace", "create", "named", "--split-at", "b,c,d")
	db := c.Client(t).In("named")
	for _, k := range []string{"a", "b", "c", "d"} {
		noError(t, second(db.Put(t.Context(), []byte(k), []byte("v"))))
	}
	before, err := c.Status(t)
	noError(t, err)
	c.KillAll(t)
	left := c.Nodes[slices.IndexFunc(c.Nodes, func(n *cluster.Node) bool { return n.ID != before.CoreLeader })]
	report := kvdRecover(t, c, 0, "No replica of the core is left", "--data", left.Data, "--confirm", before.ClusterID)
	if !strings.Contains(report, "EVERYTHING") {
		t.Errorf("no partition is called empty:\n%s", report)
	}
	left.Restart(t)
	if n, err := c.Client(t).In("recovered-2").Count(t.Context(), client.All()); err != nil || n == 0 || !strings.Contains(report, fmt.Sprint(n, " intact and unchanged")) {
		t.Errorf("%d keys, %v, after\n%s", n, err, report)
	}
}
