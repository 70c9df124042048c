package health

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/testkit/testpki"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func matches(text, expression string) error {
	if !regexp.MustCompile(expression).MatchString(text) {
		return fmt.Errorf("no %s in:\n%s", expression, text)
	}
	return nil
}

// awaitCLI waits until the JSON output of a command matches an expression.
func awaitCLI(t *testing.T, c *cluster.Cluster, command, expression string) {
	t.Helper()
	c.Eventually(t, "kvcli "+command, func() error {
		time.Sleep(200 * time.Millisecond) // Several clusters share the CPUs with these processes.
		return matches(c.CLI(t, "-o", "jsonl", command).String(), expression)
	})
}

// awaitPage waits until a page on the admin port of some node matches an expression.
func awaitPage(t *testing.T, c *cluster.Cluster, path, expression string) {
	t.Helper()
	c.Eventually(t, path, func() error {
		var all bytes.Buffer
		for _, n := range c.Nodes {
			if n.Running() {
				r, err := http.Get("http://" + n.Admin + path)
				check(t, err)
				_, err = io.Copy(&all, r.Body)
				check(t, errors.Join(err, r.Body.Close()))
			}
		}
		return matches(all.String(), expression)
	})
}

// awaitProblem waits until the status has a sentence, and metrics and console count its sort.
func awaitProblem(t *testing.T, c *cluster.Cluster, sort, sentence string) {
	t.Helper()
	awaitCLI(t, c, "status", `"healthy":false.*`+sentence)
	awaitPage(t, c, "/metrics", `kvd_problems\{sort="`+sort+`"\} [1-9]`)
	if c.CA == nil { // With certificates the console needs a login.
		awaitPage(t, c, "/console/overview.json", `"sort":"`+sort+`","count":[1-9]`)
	}
}

func awaitHealthy(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	awaitCLI(t, c, "status", `"healthy":true`)
}

func partitionOf(t *testing.T, c *cluster.Cluster, keyspace string) (id string, voters []*cluster.Node) {
	t.Helper()
	all, err := c.Partitions(t)
	check(t, err)
	p := all[slices.IndexFunc(all, func(p cluster.Partition) bool { return p.Keyspace == keyspace })]
	for _, r := range p.Replicas {
		voters = append(voters, c.Nodes[slices.IndexFunc(c.Nodes, func(n *cluster.Node) bool { return n.ID == r.Node })])
	}
	return fmt.Sprint(p.ID), voters
}

// withEtcd starts a cluster, and connects to the etcd port of each node.
func withEtcd(t *testing.T, nodes int) (*cluster.Cluster, []*grpc.ClientConn) {
	c := cluster.New(t, nodes)
	var conns []*grpc.ClientConn
	for i, address := range cluster.FreeAddresses(t, nodes) {
		c.Nodes[i].Flags = []string{"--etcd-listen", address}
		conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDefaultCallOptions(grpc.WaitForReady(true)))
		check(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		conns = append(conns, conn)
	}
	c.Restart(t)
	awaitCLI(t, c, "partitions", `"keyspace":"etcd"`)
	awaitHealthy(t, c)
	return c, conns
}

func TestFailureDomains(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, 5)
	for i, zone := range "aaabc" {
		c.Nodes[i].Flags = []string{"--locality", "zone=" + string(zone)}
	}
	c.Restart(t)
	const safe = `"healthy":true.*"survives_loss_of":\["any node","any zone"\]`
	awaitCLI(t, c, "status", safe)

	id, voters := partitionOf(t, c, "default")
	spare := c.Nodes[slices.IndexFunc(c.Nodes, func(n *cluster.Node) bool { return !slices.Contains(voters, n) })]
	c.MustCLI(t, "move-replica", id, c.Nodes[4].Address, spare.Address)
	awaitProblem(t, c, kv.ProblemDomains, `majority of its voters in zone=a.*"stops_on_loss_of":\["zone=a"\]`)
	fires(t, c, "KvdMajorityInOneDomain")
	awaitPage(t, c, "/metrics", `kvd_fatal_domains\{tier="zone"\} 1`)
	awaitPage(t, c, "/console/overview.json", `"fatal":\["zone=a"\]`)
	c.MustCLI(t, "move-replica", id, spare.Address, c.Nodes[4].Address)
	awaitCLI(t, c, "status", safe)

	for _, n := range c.Nodes[:3] {
		n.Kill(t)
	}
	c.MustCLI(t, "--timeout", "30s", "put", "k", "v")
	awaitCLI(t, c, "status", `"stops_on_loss_of":\["any node","any zone"\]`)
}

// Two partitions lose their majorities in turn, while the core keeps its own.
func TestStalledFeeds(t *testing.T) {
	t.Parallel()
	c, conns := withEtcd(t, 5)
	_, voters := partitionOf(t, c, "etcd")

	ctx, cancel := context.WithCancel(t.Context())
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	stream, err := pb.NewWatchClient(conns[voters[0].Index]).Watch(ctx)
	check(t, err)
	check(t, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}}))
	_, err = stream.Recv()
	check(t, err)
	events, _ := client.WatchChan(ctx, c.Client(t), client.Range{})
	<-events
	watching.Go(func() {
		for range events {
		}
	})

	voters[1].Kill(t)
	voters[2].Kill(t)
	awaitProblem(t, c, kv.ProblemFeeds, "the watches of its etcd port have made no progress")
	fires(t, c, "KvdWatchesStalled", "KvdPartitionsUnavailable")
	c.Restart(t)
	awaitHealthy(t, c)
	native, voters := partitionOf(t, c, "default")
	voters[1].Kill(t)
	voters[2].Kill(t)
	awaitProblem(t, c, kv.ProblemFeeds, "a watch of partition "+native+" has made no progress")
	c.Restart(t)
	awaitHealthy(t, c)
}

func TestHistory(t *testing.T) {
	t.Parallel()
	c, conns := withEtcd(t, 1)
	for range 80 {
		_, err := pb.NewKVClient(conns[0]).Put(t.Context(), &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 1<<20)})
		check(t, err)
	}
	awaitProblem(t, c, kv.ProblemHistory, `keyspace \\"etcd\\" keeps \d+ MiB of old versions for 1 MiB of live data: compact it`)
	fires(t, c, "KvdHistoryLarge")
}

func TestExpiredCertificate(t *testing.T) {
	t.Parallel()
	c := cluster.StartSecure(t, 3)
	awaitHealthy(t, c)
	s, err := c.Status(t)
	check(t, err)
	n := c.Nodes[slices.IndexFunc(c.Nodes, func(n *cluster.Node) bool { return n.ID != s.CoreLeader })]
	_, err = c.CA.MakeNode(certs.Request{Dir: n.Certs, Renew: true, Lifetime: 24 * time.Hour})
	check(t, err)
	awaitCLI(t, c, "status", `"healthy":true.*"advice":\["node \d+ at `+n.Address+`: its node certificate expires at .*--renew`)
	fires(t, c, "KvdCertificateExpiresSoon", "KvdCertificateExpires")
	_, err = c.CA.MakeNode(certs.Request{Dir: n.Certs, Renew: true, Lifetime: 6 * time.Second})
	check(t, err)
	n.Hangup(t)
	awaitProblem(t, c, kv.ProblemCertificates, n.Address+": its node certificate expired")
	_, err = c.CA.MakeNode(certs.Request{Dir: n.Certs, Renew: true})
	check(t, err)
	awaitCLI(t, c, "status", `"healthy":true.*"advice":\[\]`)
}

func TestExpiredCAOfEtcdClients(t *testing.T) {
	t.Parallel()
	c, url := cluster.New(t, 1), "https://"+cluster.FreeAddresses(t, 1)[0]
	own, trusted := testpki.NewCA(t).Issue("server", "127.0.0.1"), testpki.NewCAUntil(t, time.Now().Add(3*time.Second))
	c.Nodes[0].AsEtcd, c.Nodes[0].Flags = true, []string{
		"--listen-client-urls", url, "--advertise-client-urls", url, "--cert-file", own.Cert, "--key-file", own.Key, "--trusted-ca-file", trusted.Cert,
	}
	c.Nodes[0].Restart(t)
	awaitProblem(t, c, kv.ProblemCertificates, "its etcd-ca certificate expired")
	fires(t, c, "KvdCertificateExpired")
	trusted.Replace(testpki.NewCA(t))
	awaitHealthy(t, c)
}

// The node in question leads the core, so it cannot log its own absence.
func TestEventsOfNodes(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, 3)
	awaitCLI(t, c, "status", fmt.Sprintf(`"healthy":true.*"version":%d`, kv.VersionNewest))
	s, err := c.Status(t)
	check(t, err)
	n := c.Nodes[slices.IndexFunc(c.Nodes, func(n *cluster.Node) bool { return n.ID == s.CoreLeader })]
	await := func(kind string, node *cluster.Node, text string) {
		t.Helper()
		awaitCLI(t, c, "events", fmt.Sprintf(`"%s".*node %d.*%s`, kind, node.ID, text))
	}
	n.Pause(t)
	await("node-silent", n, "")
	n.Continue(t)
	await("node-frozen", n, "did not run for")
	await("node-back", n, "")
	n.Kill(t)
	n.Restart(t)
	await("node-restarted", n, "incarnation 2")

	c.KillAll(t)
	c.Restart(t)
	for _, other := range c.Nodes {
		await("node-restarted", other, "")
	}
	await("node-restarted", n, "incarnation 3")
	restarts := 0
	for line := range strings.Lines(c.MustCLI(t, "-o", "jsonl", "events")) {
		var e struct{ Kind string }
		if check(t, json.Unmarshal([]byte(line), &e)); e.Kind == "node-restarted" {
			restarts++
		}
	}
	if restarts != 4 {
		t.Errorf("4 restarts have left %d events", restarts)
	}
}

func TestAlertRules(t *testing.T) {
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("promtool, which comes with Prometheus, is not on the PATH")
	}
	if r := cluster.Run(t, nil, promtool, "test", "rules", "testdata/alerts.yml"); r.Code != 0 {
		t.Error(r)
	}
}
