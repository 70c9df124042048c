package health

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// tamper stops a node, and changes its replica of a partition past the log.
func tamper(t *testing.T, n *cluster.Node, partition string, change func(*mvcc.Batch, kv.KeyspaceID) error) {
	t.Helper()
	n.Stop(t)
	e, err := mvcc.Open(mvcc.Options{Dir: n.File("state")})
	check(t, err)
	all, err := e.Replicas()
	check(t, err)
	i := slices.IndexFunc(all, func(s mvcc.ReplicaState) bool { return fmt.Sprint(s.Descriptor.Partition) == partition })
	b := e.NewBatch()
	b.Late()
	check(t, errors.Join(change(b, all[i].Descriptor.Keyspace), b.Commit(), e.Flush(), e.Close()))
}

// revive adds an old version without its tombstone. The value is valid in revisioned keyspaces too.
func revive(key string) func(*mvcc.Batch, kv.KeyspaceID) error {
	return func(b *mvcc.Batch, k kv.KeyspaceID) error {
		return b.Put(kv.MakeKey(k, []byte(key)), 2, kv.TxID{}, []byte("\x00\x01\x00old"))
	}
}

// compareEvery restarts all nodes with another interval.
func compareEvery(t *testing.T, c *cluster.Cluster, interval string) {
	t.Helper()
	c.KillAll(t)
	for _, n := range c.Nodes {
		n.Flags = append(n.Flags, "--compare-interval", interval)
	}
	c.Restart(t)
}

// TestDivergedLeaderIsRebuilt revives a key below the compacted revision, with the default interval.
func TestDivergedLeaderIsRebuilt(t *testing.T) {
	t.Parallel()
	c, conns := withEtcd(t, 3)
	etcd, bad := pb.NewKVClient(conns[0]), c.Nodes[0]
	for range 4 {
		_, err := etcd.Put(t.Context(), &pb.PutRequest{Key: []byte("other")})
		check(t, err)
	}
	_, err := etcd.Compact(t.Context(), &pb.CompactionRequest{Revision: 5})
	check(t, err)
	p, _ := partitionOf(t, c, "etcd")
	// The next scheduled comparison is then a day away.
	awaitPage(t, c, "/metrics", `kvd_partitions_unverified 0`)
	tamper(t, bad, p, revive("deleted"))
	bad.Restart(t)
	count := func(want int64) {
		t.Helper()
		var r *pb.RangeResponse
		c.Eventually(t, "a serializable read", func() (err error) {
			r, err = etcd.Range(t.Context(), &pb.RangeRequest{Key: []byte("deleted"), Serializable: true})
			return err
		})
		if r.Count != want {
			t.Fatalf("the node returns %v, want %d keys", r.Kvs, want)
		}
	}
	c.MoveLeader(t, p, bad)
	count(1)
	c.Eventually(t, "the replica stops", func() error {
		c.CLI(t, "check")
		return matches(bad.Log(), "diverged from that of a majority")
	})
	count(0)
	bad.Kill(t)
	awaitProblem(t, c, kv.ProblemDiverged, fmt.Sprintf("on node %d diverged from the majority", bad.ID))
	fires(t, c, "KvdReplicasDiverged", "KvdReplicaMismatchFound")
	bad.Restart(t)
	count(0)
	compareEvery(t, c, "1s")
	awaitHealthy(t, c)
	c.Check(t)
	count(0)
	awaitCLI(t, c, "events", `(?s)replicas-differ.*replicas-agree`)
	awaitPage(t, c, "/metrics", `kvd_replica_mismatch_recent 1(?s:.*)kvd_replica_mismatches 1\n`)
}

func TestDivergedFollowerAndCoreAreRebuiltUnlessTurnedOff(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, 3, "--compare-interval", "off")
	awaitHealthy(t, c)
	c.Check(t) // A follower of a healthy cluster may not have created its replica yet.
	p, _ := partitionOf(t, c, "default")
	bad := c.Nodes[1]
	tamper(t, bad, p, func(b *mvcc.Batch, k kv.KeyspaceID) error {
		return errors.Join(revive("deleted")(b, k), b.PutSystem(fmt.Sprintf("core/agreed/%020d", 999), []byte{1, 1}))
	})
	bad.Restart(t)
	awaitHealthy(t, c)
	for range 2 { // The first check would start a comparison.
		awaitCLI(t, c, "check", fmt.Sprintf(`(?s)"partition":1,"index":\d+,"equal":false.*"partition":%s,"index":\d+,"equal":false`, p))
		time.Sleep(time.Second) // the period in which no comparison may start
	}
	awaitPage(t, c, "/metrics", `kvd_replica_mismatches 0`)

	compareEvery(t, c, "1s")
	for _, id := range []string{p, fmt.Sprint(kv.SystemPartition)} {
		awaitCLI(t, c, "events", fmt.Sprintf(`(?s)partition %s differ: replica \d+ on node %d diverged.*partition %[1]s are identical again`, id, bad.ID))
	}
	awaitHealthy(t, c)
	c.Check(t)
}

// TestDivergenceWithoutMajorityWaitsForTheOperator ends with the procedure of
// docs/operate/troubleshoot.md#replicas-differ.
func TestDivergenceWithoutMajorityWaitsForTheOperator(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, 4, "--compare-interval", "off")
	awaitHealthy(t, c)
	c.Check(t) // A follower of a healthy cluster may not have created its replica yet.
	id := func(n *cluster.Node) string { return fmt.Sprint(n.ID) }
	p, voters := partitionOf(t, c, "default")
	spare := c.Nodes[slices.IndexFunc(c.Nodes, func(n *cluster.Node) bool { return !slices.Contains(voters, n) })]
	spare.Kill(t) // No replica can move there before the alarm.
	tamper(t, voters[1], p, revive("one"))
	tamper(t, voters[2], p, revive("two"))
	for _, interval := range []string{"1s", "off", "1s"} {
		compareEvery(t, c, interval)
		awaitProblem(t, c, kv.ProblemDiverged, "no majority of the 3 voters")
		c.Eventually(t, "the partition serves only without comparisons", func() error {
			r := c.CLI(t, "--timeout", "1s", "put", "k", "v")
			if interval == "off" && r.Code == 0 {
				return nil
			} else if interval == "off" {
				return errors.New(r.String())
			}
			return matches(r.Stderr, "replicas of partition "+p+" differ")
		})
	}
	c.KillAll(t)
	c.Restart(t)
	if r := c.CLI(t, "--timeout", "3s", "get", "k"); r.Code == 0 {
		t.Errorf("a restart has lifted the suspension: %v", r)
	}
	awaitProblem(t, c, kv.ProblemDiverged, "no majority of the 3 voters")
	if r := c.CLI(t, "status", "--strict"); r.Code == 0 {
		t.Errorf("status --strict succeeds: %v", r)
	}
	c.MoveLeader(t, p, voters[0])
	c.MustCLI(t, "move-replica", p, id(voters[1]), id(spare))
	awaitCLI(t, c, "status", `\[\d \d\].*no majority`)
	c.MustCLI(t, "move-replica", p, id(voters[2]), id(voters[1]))
	awaitHealthy(t, c)
	c.MustCLI(t, "get", "k")
	c.Check(t)
	for _, n := range c.Nodes {
		if strings.Contains(n.Log(), "diverged from") {
			t.Errorf("node %d stopped a replica without a majority:\n%s", n.ID, n.LogTail())
		}
	}
}

// TestUnevenCompactionRaisesNoAlarm stops each node right after a compaction that only one other
// node has carried out. Comparisons run all the time, so a shutdown also interrupts them.
func TestUnevenCompactionRaisesNoAlarm(t *testing.T) {
	t.Parallel()
	c, conns := withEtcd(t, 3)
	compareEvery(t, c, "100ms")
	for i, n := range c.Nodes {
		other := conns[(i+1)%3]
		etcd := pb.NewKVClient(other)
		for k := range 20 {
			_, err := etcd.Put(t.Context(), &pb.PutRequest{Key: []byte{'k', byte(k % 10)}, Value: make([]byte, 200<<10)})
			check(t, err)
		}
		r, err := etcd.DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: []byte{'k', byte(i)}})
		check(t, err)
		_, err = etcd.Compact(t.Context(), &pb.CompactionRequest{Revision: r.Header.Revision})
		check(t, err)
		_, err = pb.NewMaintenanceClient(other).Defragment(t.Context(), &pb.DefragmentRequest{})
		check(t, err)
		if code := n.Stop(t); code != 0 {
			t.Fatalf("node %d exited with code %d:\n%s", n.ID, code, n.LogTail())
		}
		n.Restart(t)
		awaitHealthy(t, c)
	}
	compareEvery(t, c, "2s")
	awaitPage(t, c, "/metrics", `kvd_partitions_unverified 0(?s:.*)kvd_replica_mismatches 0`)
}
