package backup

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

var faultRounds = flag.Int("fault-rounds", 2, "how often the follower, the S3 server and a node are each killed")

const moments = 20

// moment is a snapshot of the keyspaces with timestamps.
type moment struct {
	at      kv.Timestamp
	content map[string]string
}

func readMoment(ctx context.Context, db *client.Client) (m moment, _ error) {
	ctx, cancel := context.WithTimeout(ctx, cluster.Patience)
	defer cancel()
	err := db.View(ctx, func(ctx context.Context, s *client.Snapshot) error {
		m.content = map[string]string{}
		for _, name := range []string{"bank", "lists"} {
			for p, err := range s.In(name).Scan(ctx, client.All()) {
				if err != nil {
					return err
				}
				m.content[name+"/"+string(p.Key)] = string(p.Value)
			}
		}
		m.at = s.Timestamp()
		return nil
	})
	return m, err
}

// etcdWrite is an acknowledged transaction of the etcd client.
type etcdWrite struct {
	sent, acknowledged time.Time
	revision           kv.Revision
}

// writeToEtcd sends transactions of two keys through all ports until ctx ends.
func writeToEtcd(ctx context.Context, addresses []string) (all []etcdWrite) {
	var ports []etcdserverpb.KVClient
	for _, a := range addresses {
		conn, _ := grpc.NewClient(a, grpc.WithTransportCredentials(insecure.NewCredentials()))
		defer conn.Close()
		ports = append(ports, etcdserverpb.NewKVClient(conn))
	}
	for i := 0; ctx.Err() == nil; i++ {
		q := &etcdserverpb.TxnRequest{}
		for _, side := range "ab" {
			put := &etcdserverpb.PutRequest{Key: fmt.Appendf(nil, "%c%d", side, rand.IntN(20)), Value: fmt.Append(nil, i)}
			q.Success = append(q.Success, &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestPut{RequestPut: put}})
		}
		sent := time.Now()
		if a, err := ports[i%len(ports)].Txn(ctx, q); err == nil {
			all = append(all, etcdWrite{sent, time.Now(), kv.Revision(a.Header.Revision)})
		}
		time.Sleep(20 * time.Millisecond)
	}
	return all
}

// askEtcd sends a request, which it builds from all keys, to the keyspace "etcd".
func askEtcd(t *testing.T, db *client.Client, build func(kv.Keys) kv.RevisionedRequest) (answer *kv.RevisedAnswer) {
	eventually(t, "the revisioned keyspace responds", func() bool {
		topology, err := db.Admin().Topology(t.Context(), "etcd")
		if err != nil {
			return false
		}
		k := topology.Keyspaces[0]
		a, bad := db.Admin().Router().Revisioned(t.Context(), k, new(build(kv.Keys{Key: k.Span().Start, End: k.Span().End})))
		if bad == nil {
			answer = a.Revisioned
		}
		return bad == nil
	})
	return answer
}

func describeRow(x kv.KeyValue) (key, state string) {
	return string(x.Key[kv.KeyspacePrefixBytes:]), fmt.Sprintf("%s %d %d %d", x.Value, x.CreateRevision, x.ModRevision, x.Version)
}

// disturb kills the follower, the S3 server and nodes, and splits partitions, in random order.
func disturb(t *testing.T, c *cluster.Cluster, w *weed, follow func() *child.Process) (followers []*child.Process) {
	followers = []*child.Process{follow(), follow()}
	awaitRestorable(t, c)
	pause := func() { time.Sleep(rand.N(time.Second)) }
	faults := []func(){
		func() {
			for _, p := range followers {
				if code := endWith(p, syscall.SIGKILL); code != -1 {
					t.Errorf("a follower had ended with code %d", code)
				}
			}
			pause()
			// A new follower gives up if a server that is still starting refuses its credentials.
			eventually(t, "SeaweedFS is ready", func() bool {
				return c.CLI(t, "backup", "list", "s3://backups/moments", "--s3-endpoint", w.url).Code == 0
			})
			followers = []*child.Process{follow(), follow()}
		},
		func() { w.process.Kill(); pause(); w.launch(t) },
		func() { n := c.Nodes[rand.IntN(len(c.Nodes))]; n.Kill(t); pause(); n.Restart(t) },
		func() {
			c.CLI(t, "split", "--keyspace", "bank", fmt.Sprintf("account%05d", rand.IntN(100)))
		},
		func() { c.CLI(t, "split", "--keyspace", "lists", fmt.Sprintf("list/%d", rand.IntN(100))) },
	}
	for range *faultRounds {
		for _, i := range rand.Perm(len(faults)) {
			faults[i]()
			pause()
		}
	}
	return followers
}

// anyMomentIsRestored compares restores with snapshots that were read during faults, after all
// data directories have been deleted.
func anyMomentIsRestored(t *testing.T, w *weed) {
	c, ports, identity := cluster.New(t, 3), cluster.FreeAddresses(t, 3), filepath.Join(t.TempDir(), "key")
	for i, n := range c.Nodes {
		n.Flags = []string{"--etcd-listen", ports[i]}
	}
	c.Restart(t)
	db, dest := c.Client(t), []string{"s3://backups/moments", "--s3-endpoint", w.url}
	must(t, db.Admin().CreateKeyspace(t.Context(), "bank", client.ByRange()))
	must(t, db.Admin().CreateKeyspace(t.Context(), "lists", client.ByHash(2)))
	key := strings.TrimSpace(c.MustCLI(t, "backup", "keygen", identity))
	var loads []*child.Process
	for name, workload := range map[string]string{"bank": "bank", "lists": "list-append"} {
		cmd := command(t, c, "bench", "run", "--keyspace", name, "--workload", workload, "--rate", "30", "--workers", "4", "--duration", "1h", "--no-warmup")
		cmd.Stderr = nil
		loads = append(loads, start(t, cmd))
	}
	ctx, stop := context.WithCancel(t.Context())
	var background sync.WaitGroup
	defer func() { stop(); background.Wait() }()
	var writes []etcdWrite
	var seen []moment
	background.Go(func() { writes = writeToEtcd(ctx, ports) })
	var count atomic.Int64
	background.Go(func() {
		for ctx.Err() == nil {
			time.Sleep(rand.N(400 * time.Millisecond))
			if s, err := db.Admin().Status(ctx); len(seen) == 0 && (err != nil || s.Backup == nil) {
				continue
			}
			if m, err := readMoment(ctx, db); err == nil {
				seen = append(seen, m)
				count.Add(1)
			}
		}
	})
	followers := disturb(t, c, w, func() *child.Process {
		return start(t, command(t, c, append([]string{"backup", "--follow", "--keep", "7d", "--encrypt-to", key}, dest...)...))
	})
	eventually(t, "enough snapshots are read", func() bool { return count.Load() >= moments })
	stop()
	background.Wait()
	for _, p := range loads {
		p.Kill()
	}
	awaitRestorable(t, c)
	var history []kv.Change
	for after, more := kv.Revision(1), true; more; {
		a := askEtcd(t, db, func(all kv.Keys) kv.RevisionedRequest {
			return kv.RevisionedRequest{Changes: &kv.Changes{Keys: all, After: after}}
		})
		history, after, more = append(history, a.Changes...), a.Revision, len(a.Changes) > 0
	}
	for _, p := range followers {
		p.Kill()
	}
	c.KillAll(t)
	for _, n := range c.Nodes {
		n.Wipe(t)
	}
	rand.Shuffle(len(seen), func(i, j int) { seen[i], seen[j] = seen[j], seen[i] })
	compareMoments(t, append(dest, "--identity", identity), seen[:moments], writes, history)
}

func compareMoments(t *testing.T, dest []string, seen []moment, writes []etcdWrite, history []kv.Change) {
	c := cluster.Start(t, 1)
	db, distinct := c.Client(t), map[string]bool{}
	var ahead time.Duration
	for _, want := range seen {
		undated := restoreAt(t, c, fmt.Sprint(uint64(want.at)), dest...)
		fresh := c.Client(t) // knows no dropped keyspace
		got, err := readMoment(t.Context(), fresh)
		if must(t, err); !maps.Equal(got.content, want.content) {
			t.Fatalf("at %v: %d keys differ from the snapshot of %d", want.at, len(got.content), len(want.content))
		}
		distinct[fmt.Sprint(want.content)] = true

		a := askEtcd(t, fresh, func(all kv.Keys) kv.RevisionedRequest { return kv.RevisionedRequest{Range: &kv.Range{Keys: all}} })
		rows, whole := map[string]string{}, map[string]string{}
		for _, x := range a.Result.Rows {
			key, state := describeRow(x)
			rows[key] = state
		}
		for _, x := range history {
			if key, state := describeRow(x.KeyValue); x.ModRevision <= a.Revision {
				whole[key] = state
			}
		}
		if !maps.Equal(rows, whole) {
			t.Fatalf("at %v: %v is not revision %d, %v", want.at, rows, a.Revision, whole)
		}
		ahead = max(ahead, checkRevision(t, time.UnixMilli(want.at.UnixMillis()), a.Revision, writes, undated))
		must(t, fresh.Close())
		for _, name := range []string{"default", "bank", "lists", "etcd"} {
			must(t, db.Admin().DropKeyspace(t.Context(), name))
		}
	}
	if !slices.ContainsFunc(seen, func(m moment) bool { return len(m.content) > 100 }) || len(distinct) < 2 || len(writes) == 0 {
		t.Errorf("the workloads did not run: %d distinct snapshots, %d writes through etcd's API", len(distinct), len(writes))
	}
	t.Logf("%d distinct snapshots, %d writes through etcd's API, revisions at most %v ahead", len(distinct), len(writes), ahead)
}

// restoreAt restores a moment, and reports whether that lies in an outage of the core.
func restoreAt(t *testing.T, c *cluster.Cluster, at string, flags ...string) (undated bool) {
	t.Helper()
	args := append([]string{"restore", "--at", at, "--revisions", "exact"}, flags...)
	r := c.CLI(t, args...)
	if undated = r.Code == 1 && strings.Contains(r.Stderr, "no timestamp"); undated {
		r = c.CLI(t, append(args, "--accept-loss")...)
	}
	if r.Code != 0 {
		t.Fatal(r)
	}
	return undated
}

// checkRevision checks that a restored revision shortly precedes a moment, as far as the clocks
// tell, and returns how far it is ahead.
func checkRevision(t *testing.T, at time.Time, restored kv.Revision, writes []etcdWrite, undated bool) (ahead time.Duration) {
	t.Helper()
	aheadMax, behindMax := kv.TimeErrorMax, 2250*time.Millisecond+kv.TimeErrorMax
	if undated {
		aheadMax = 2 * time.Second
	}
	for _, x := range writes {
		if x.revision <= restored {
			ahead = max(ahead, x.sent.Sub(at))
		}
		if ahead > aheadMax || x.revision > restored && at.Sub(x.acknowledged) > behindMax {
			t.Fatalf("at %v the restore has revision %d, but %+v", at, restored, x)
		}
	}
	return ahead
}

// revisionsKeepTheirTimeWithoutTheCore stops three of five nodes, so that the core has no leader
// while a revisioned keyspace accepts writes.
func revisionsKeepTheirTimeWithoutTheCore(t *testing.T, w *weed) {
	c := cluster.Start(t, 5)
	db, dest := c.Client(t), []string{"s3://backups/no-core", "--s3-endpoint", w.url}
	must(t, db.Admin().CreateKeyspace(t.Context(), "etcd", client.Revisioned()))
	start(t, command(t, c, append([]string{"backup", "--follow"}, dest...)...))
	awaitRestorable(t, c)
	c.WaitHealthy(t)
	topology, err := db.Admin().Topology(t.Context(), "etcd")
	must(t, err)
	k, replicas := topology.Keyspaces[0], topology.Partitions[0].Descriptor.Replicas
	var writes []etcdWrite
	put := func() {
		q := &kv.RevisionedRequest{Transaction: &kv.Transaction{Then: []kv.Operation{{Put: &kv.RevisionPut{Key: k.FullKey([]byte("a"))}}}}}
		sent := time.Now()
		if a, err := db.Admin().Router().Revisioned(t.Context(), k, q); err == nil {
			writes = append(writes, etcdWrite{sent, time.Now(), a.Revisioned.Revision})
		}
	}
	put()
	stopped := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *cluster.Node) bool { return n.ID == replicas[0].Node || n.ID == replicas[1].Node })
	for _, n := range stopped {
		n.Pause(t)
	}
	began := time.Now()
	eventually(t, "the keyspace accepts writes without the core", func() bool {
		put()
		return len(writes) > 0 && writes[len(writes)-1].sent.Sub(began) > 5*time.Second
	})
	for _, n := range stopped {
		n.Continue(t)
	}
	awaitRestorable(t, c)
	for _, after := range []time.Duration{time.Second, 2500 * time.Millisecond} {
		at := began.Add(after)
		must(t, db.Admin().DropKeyspace(t.Context(), "etcd"))
		restoreAt(t, c, at.Format(time.RFC3339Nano), append([]string{"--keyspace", "etcd"}, dest...)...)
		a := askEtcd(t, db, func(all kv.Keys) kv.RevisionedRequest { return kv.RevisionedRequest{Range: &kv.Range{Keys: all}} })
		t.Logf("the restore is %v ahead", checkRevision(t, at, a.Revision, writes, false))
	}
}
