package health

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// keepWriting sends puts whose failures show in the metrics.
func keepWriting(t *testing.T, db *client.Client, writers, valueBytes int, timeout time.Duration) {
	value := make([]byte, valueBytes)
	for i := range writers {
		repeat(t, 20*time.Millisecond, func(ctx context.Context) {
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			_, _ = db.Put(ctx, fmt.Append(nil, "k", i), value)
		})
	}
}

func TestAlertsForBrokenLinksAndDeadNodes(t *testing.T) {
	alertCase(t)
	c := cluster.NewBehindProxies(t, 3)
	c.Restart(t)
	awaitHealthy(t, c)
	c.Network.Cut(cluster.Way{From: 0, To: 2}, cluster.Way{From: 2, To: 0})
	lacks(t, fires(t, c, "KvdLinkRelayed"), "KvdNodeDown")
	c.Network.Cut(cluster.Way{From: 1, To: 2}, cluster.Way{From: 2, To: 1})
	lacks(t, fires(t, c, "KvdLinkDown"), "KvdNodeDown")
	c.Nodes[2].Kill(t)
	for _, n := range c.Nodes[:2] {
		c.Eventually(t, "the link is down", func() error {
			return matches(metricsOf(t, n), fmt.Sprintf(`kvd_peer_up\{peer="%d"\} 0`, c.Nodes[2].ID))
		})
	}
	lacks(t, fires(t, c, "KvdNodeDown", "KvdPartitionsUnderReplicated", "KvdUnhealthy"), "KvdLinkDown")
	c.Nodes[1].Kill(t)
	lacks(t, fires(t, c, "KvdCoreLeaderless"), "KvdClusterDown")
	c.Nodes[0].Kill(t)
	fires(t, c, "KvdClusterDown")
}

// One keyspace of two loses its majority, while transactions write both.
func TestAlertsForAnUnavailablePartition(t *testing.T) {
	slowAlertCase(t)
	c := cluster.Start(t, 5)
	db := c.Client(t)
	check(t, db.Admin().CreateKeyspace(t.Context(), "safe", client.ByRange(), client.WithReplicas(5)))
	awaitCLI(t, c, "status", `"healthy":true.*"name":"safe","replicas":5,"survives_failures":2`)
	p, voters := partitionOf(t, c, "default")
	c.MoveLeader(t, p, voters[0])
	for i, names := range [][]string{{"safe", "default"}, {"default", "safe"}} {
		repeat(t, 10*time.Millisecond, func(ctx context.Context) {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			_, _ = db.Update(ctx, func(_ context.Context, tx *client.Tx) error {
				for _, name := range names {
					tx.In(name).Put(fmt.Append(nil, i, time.Now().UnixNano()), nil)
				}
				return nil
			})
		})
	}
	awaitPage(t, c, "/metrics", `kvd_request_duration_seconds_count\{request="transaction"\} \d\d`)
	voters[1].Kill(t)
	voters[2].Kill(t)
	fires(t, c, "KvdPartitionsUnavailable", "KvdRequestsFail")
	fires(t, c, "KvdTransactionsUnresolved")
}

func TestAlertsForAWrongClockAndUnsteadyLeaders(t *testing.T) {
	slowAlertCase(t)
	if !invariant.Expensive {
		t.Skip("only a build with the tag invariants takes a wrong clock")
	}
	c := cluster.New(t, 3)
	check(t, os.WriteFile(c.Nodes[1].Data+".clock", []byte("1h"), 0o600))
	c.Restart(t)
	fires(t, c, "KvdClusterTimeWrong")
	p, voters := partitionOf(t, c, "default")
	moves := func() *recording {
		r := record(t, c, 1)
		for _, n := range voters {
			c.MoveLeader(t, p, n)
			r.scrape(t, c)
		}
		return r
	}
	awaitAlerts(t, c, moves, "KvdLeadersFlap")
}

func TestAlertsForRefusals(t *testing.T) {
	alertCase(t)
	c := cluster.StartSecure(t, 1, "--requests-max", "4")
	keepWriting(t, c.Client(t), 32, 1, time.Second)
	repeat(t, 100*time.Millisecond, func(context.Context) { // a client that lacks TLS
		if conn, err := net.Dial("tcp", c.Nodes[0].Address); err == nil {
			_, _ = fmt.Fprint(conn, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
			_ = conn.Close()
		}
	})
	fires(t, c, "KvdNodeFull", "KvdConnectionsRefused")
}

func TestAlertsForShortMemory(t *testing.T) {
	slowAlertCase(t)
	c := cluster.Start(t, 1, "--memory-limit", "192MiB")
	cluster.NeedStrace(t)
	c.Nodes[0].DelaySyncs(t, time.Second)
	for range 4 {
		keepWriting(t, c.Client(t), 32, 1<<20, cluster.Patience)
	}
	fires(t, c, "KvdMemoryShort")
}

func TestAlertsForASlowDisk(t *testing.T) {
	slowAlertCase(t)
	cluster.NeedStrace(t)
	c := cluster.Start(t, 1, "--memtable-bytes", "1MiB", "--log-segment-bytes", "64MiB", "--log-keep-bytes", "256MiB")
	db := c.Client(t)
	c.Nodes[0].DelaySyncs(t, 300*time.Millisecond)
	keepWriting(t, db, 1, 1, cluster.Patience)
	fires(t, c, "KvdDiskSlow", "KvdRequestsSlow")
	keepWriting(t, db, 64, 256<<10, cluster.Patience)
	fires(t, c, "KvdWritesStall")
}

func TestAlertForADamagedLog(t *testing.T) {
	alertCase(t)
	c := cluster.Start(t, 1)
	n, db, needle := c.Nodes[0], c.Client(t), []byte("a value that the disk spoils")
	for _, value := range [][]byte{needle, nil, nil, nil} {
		_, err := db.Put(t.Context(), []byte("k"), value)
		check(t, err)
	}
	n.Kill(t)
	segments, err := filepath.Glob(n.File("log", "0*.log"))
	check(t, err)
	for _, path := range segments {
		data, err := os.ReadFile(path)
		check(t, err)
		check(t, os.WriteFile(path, bytes.ReplaceAll(data, needle, bytes.ToUpper(needle)), 0o600))
	}
	n.Restart(t)
	fires(t, c, "KvdReplicaDamaged")
}

// A copy from the time when the founder was alone accepts a write, and then meets the cluster.
func TestAlertForContradictedHistory(t *testing.T) {
	slowAlertCase(t)
	c := cluster.New(t, 3)
	all, founder, copied := c.Nodes, c.Nodes[0], filepath.Join(c.Dir, "copy")
	c.Nodes = all[:1]
	c.Restart(t)
	founder.Stop(t)
	check(t, os.CopyFS(copied, os.DirFS(founder.Data)))
	founder.Restart(t)
	for _, n := range all[1:] {
		n.Flags = []string{"--join", founder.Address}
	}
	c.Nodes = all
	c.Restart(t)
	awaitCLI(t, c, "status", `"healthy":true.*"survives_loss_of":\["any node"`)
	c.MustCLI(t, "put", "k", "of the cluster")
	for _, n := range slices.Backward(all) {
		n.Stop(t)
	}
	founder.Wipe(t)
	check(t, os.Rename(copied, founder.Data))
	c.Nodes = all[:1]
	c.Restart(t)
	c.MustCLI(t, "put", "k", "of the copy")
	c.Nodes = all
	for _, n := range all[1:] {
		n.Launch(t)
	}
	founder.Wait(t)
	for _, n := range all[1:] {
		n.WaitReady(t)
	}
	fires(t, c, "KvdHistoryContradicted")
}
