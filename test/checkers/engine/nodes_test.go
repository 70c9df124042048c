package engine

import (
	"bytes"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/checkers/limits/chosen"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// node is a process with the clients of its etcd port.
type node struct {
	*cluster.Node
	pb.KVClient
	pb.WatchClient
	pb.MaintenanceClient

	log       *os.File
	unread    []byte // the incomplete last line of the log
	snapshots int    // of the revisioned keyspace, that the node has begun to receive
}

// retention is the shortest that the nodes accept.
var retention = chosen.Value("/retention", kv.RetentionMin)

// startNodes starts a cluster whose logs are so short that a node soon needs a snapshot.
func startNodes(t *testing.T, r *rand.Rand) (c *cluster.Cluster, nodes []*node) {
	flags := []string{"--loops", oneOf(r, "1", "2"), "--read-mode", oneOf(r, "lease", "lease", "quorum")}
	if comparesReplicas(t) {
		flags = append(flags, "--compare-interval", "10s")
	}
	t.Log(flags)
	c = cluster.New(t, 3, append(flags,
		"--log-segment-bytes", "1MiB", "--log-keep-bytes", "1MiB", "--entry-cache-bytes", "1MiB", "--snapshot-bytes-per-second", "off",
		"--retention", retention.String(), "--slow-request", "1m", "--dead-after", deadAfter.String())...)
	reconnect := grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1, MaxDelay: time.Second}, MinConnectTimeout: waitMax}
	for i, address := range cluster.FreeAddresses(t, len(c.Nodes)) {
		c.Nodes[i].Flags = []string{"--etcd-listen", address}
		c.Nodes[i].Launch(t)
		conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy(),
			grpc.WithConnectParams(reconnect), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)))
		must(t, err)
		log, err := os.Open(c.Nodes[i].Data + ".log")
		must(t, err)
		t.Cleanup(func() { _, _ = conn.Close(), log.Close() })
		nodes = append(nodes, &node{Node: c.Nodes[i], KVClient: pb.NewKVClient(conn), WatchClient: pb.NewWatchClient(conn), MaintenanceClient: pb.NewMaintenanceClient(conn), log: log})
	}
	for _, n := range nodes {
		n.WaitReady(t)
	}
	c.WaitHealthy(t)
	return c, nodes
}

// comparesReplicas reports whether the nodes compare replicas in the background. KVD_TEST_BINARIES may
// name a release that does not.
func comparesReplicas(t *testing.T) bool {
	return strings.Contains(cluster.Run(t, nil, cluster.Build(t).KVD, "start", "--help").String(), "--compare-interval")
}

var mismatches = regexp.MustCompile(`(?m)^kvd_replica_mismatches (.+)$`)

// checkNoRepairs checks that the background comparison has never found a difference. Its repair would
// hide that difference from the other checks.
func (s *soak) checkNoRepairs() {
	if !comparesReplicas(s.t) {
		return
	}
	s.cluster.Eventually(s.t, "read the metrics of the core's leader", func() error {
		for _, n := range s.nodes {
			response, err := http.Get("http://" + n.Admin + "/metrics")
			if err != nil {
				return err
			}
			text, _ := io.ReadAll(response.Body) // if the metric is cut off, this is repeated
			_ = response.Body.Close()
			if found := mismatches.FindSubmatch(text); found != nil {
				if string(found[1]) != "0" {
					s.finding("repaired replica", "node %d reports %s", n.ID, found[0])
				}
				return nil
			}
		}
		return fmt.Errorf("no metric matches %s", mismatches)
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// reachable maps a random number to a node that is neither paused nor killed.
func (s *soak) reachable(choice int) *node {
	i := choice % len(s.nodes)
	if s.nodes[i] == s.absent.Load() {
		i = (i + 1) % len(s.nodes)
	}
	return s.nodes[i]
}

// readLog processes the new lines of a node's log. Unlike the metrics, the log survives a restart.
func (s *soak) readLog(n *node) {
	text, err := io.ReadAll(n.log)
	must(s.t, err)
	text = append(n.unread, text...)
	end := bytes.LastIndexByte(text, '\n') + 1
	n.unread = text[end:]
	for line := range strings.Lines(string(text[:end])) {
		if strings.Contains(line, fmt.Sprintf(" partition=%d ", s.partition)) && strings.Contains(line, "receiving a snapshot") {
			n.snapshots++
		}
	}
}
