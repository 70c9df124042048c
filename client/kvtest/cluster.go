package kvtest

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/testkit/certstest"
	"github.com/kvd-db/kvd/kv"
)

// waitMax is how long a cluster operation may take before the test fails.
const waitMax = time.Minute

// When selects the point at which FailNextCommit fails a commit.
type When int32

// These are the failure points.
const (
	// BeforeCommitPoint fails a commit with a conflict, so it is never applied. Update runs its
	// function again, and a single write or Tx.Commit returns a *client.ConflictError.
	BeforeCommitPoint When = 1
	// AfterCommitPoint drops the response to a successful commit. The client recovers the outcome,
	// so its caller sees no error.
	AfterCommitPoint When = 2
)

// Cluster is a set of nodes that run in the test's process.
type Cluster struct {
	tb             testing.TB
	nodes          []*node
	faults         faults
	ca             *certstest.CA // nil for plaintext connections
	partitionBytes int64         // 0 means the default
	ahead          atomic.Int64  // offset of the nodes' clocks, in nanoseconds
}

// NewServer starts a single-node cluster, which is shut down when the test ends.
func NewServer(tb testing.TB) *Cluster {
	tb.Helper()
	return NewCluster(tb, 1)
}

// NewCluster starts a cluster of n nodes, which is shut down when the test ends.
func NewCluster(tb testing.TB, n int) *Cluster {
	tb.Helper()
	return NewClusterAt(tb, make([]string, n)...)
}

// NewClusterAt is like NewCluster, with one node for each locality. Localities have the format of
// the nodes' --locality flag: "region=x,zone=y".
func NewClusterAt(tb testing.TB, localities ...string) *Cluster {
	tb.Helper()
	return newCluster(&Cluster{tb: tb}, localities)
}

// NewSplittingCluster is like NewCluster, with partitions that split when they exceed
// partitionBytes, as with the nodes' --partition-size flag. The minimum is 64 KiB.
func NewSplittingCluster(tb testing.TB, n int, partitionBytes int64) *Cluster {
	tb.Helper()
	return newCluster(&Cluster{tb: tb, partitionBytes: partitionBytes}, make([]string, n))
}

// NewSecureCluster is like NewCluster, with nodes that accept only encrypted connections, as with
// the --certs flag. Its Client authenticates as the user admin unless it is given other
// certificates (see Certs).
func NewSecureCluster(tb testing.TB, n int) *Cluster {
	tb.Helper()
	return newCluster(&Cluster{tb: tb, ca: certstest.New(tb)}, make([]string, n))
}

// Certs creates a directory for client.WithCerts with a certificate for user. If user is empty, the
// directory has no client certificate, which suits a client that uses a token.
func (c *Cluster) Certs(user string) string {
	c.tb.Helper()
	if c.ca == nil {
		c.tb.Fatal("kvtest: this cluster has no certificates: start it with NewSecureCluster")
	}
	return c.ca.Client(user)
}

// asAdmin returns the options for a client with full access.
func (c *Cluster) asAdmin() []client.Option {
	if c.ca == nil {
		return nil
	}
	return []client.Option{client.WithCerts(c.Certs(kv.UserAdmin))}
}

func newCluster(c *Cluster, localities []string) *Cluster {
	tb := c.tb
	tb.Helper()
	dir := tb.TempDir()
	tb.Cleanup(c.stop)
	for i, l := range localities {
		f, err := newProxy()
		c.check(err, "node %d", i)
		c.nodes = append(c.nodes, &node{proxy: f, dir: filepath.Join(dir, fmt.Sprint(i)), locality: l})
	}
	var group sync.WaitGroup
	errs := make([]error, len(c.nodes))
	for i, node := range c.nodes {
		c.check(node.open(c.addresses(), c), "node %d", i)
	}
	for i, node := range c.nodes {
		group.Go(func() { errs[i] = c.start(node) })
	}
	group.Wait()
	for i, err := range errs {
		c.check(err, "node %d", i)
	}
	return c
}

// check fails the test unless err is nil.
func (c *Cluster) check(err error, format string, args ...any) {
	c.tb.Helper()
	if err != nil {
		c.tb.Fatalf("kvtest: %s: %v", fmt.Sprintf(format, args...), err)
	}
}

func (c *Cluster) addresses() []string {
	var all []string
	for _, n := range c.nodes {
		all = append(all, n.proxy.address())
	}
	return all
}

// start starts an opened node and waits until it has received a timestamp from the oracle.
func (c *Cluster) start(n *node) error {
	ctx, cancel := context.WithTimeout(context.Background(), waitMax)
	defer cancel()
	if err := n.parts.Start(ctx, nil); err != nil {
		return err
	}
	n.server = n.parts.Server
	return n.parts.AwaitCluster(ctx)
}

func (c *Cluster) stop() {
	var group sync.WaitGroup
	for i, n := range c.nodes {
		group.Go(func() {
			if n.host != nil {
				if err := n.stop(); err != nil {
					c.tb.Errorf("kvtest: node %d: %v", i, err)
				}
			}
		})
	}
	group.Wait()
	for _, n := range c.nodes {
		n.proxy.close()
	}
}

// Target returns the connection string for client.Open.
func (c *Cluster) Target() string { return strings.Join(c.addresses(), ",") }

// Client opens a client, which is closed when the test ends.
func (c *Cluster) Client(opts ...client.Option) *client.Client {
	c.tb.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitMax)
	defer cancel()
	k, err := client.Open(ctx, c.Target(), append(c.asAdmin(), opts...)...)
	c.check(err, "client")
	c.tb.Cleanup(func() { _ = k.Close() })
	return k
}

func (c *Cluster) node(i int) *node {
	c.tb.Helper()
	if i < 0 || i >= len(c.nodes) {
		c.tb.Fatalf("kvtest: there is no node %d: the nodes are 0 to %d", i, len(c.nodes)-1)
	}
	return c.nodes[i]
}

// Kill stops a node abruptly. The node does not transfer its leaderships, and its requests in
// flight get no response.
func (c *Cluster) Kill(i int) {
	c.tb.Helper()
	n := c.node(i)
	if n.host == nil {
		c.tb.Fatalf("kvtest: node %d is not running", i)
	}
	c.check(n.stop(), "node %d", i)
}

// Restart starts a node that was killed.
func (c *Cluster) Restart(i int) {
	c.tb.Helper()
	n := c.node(i)
	if n.host != nil {
		c.tb.Fatalf("kvtest: node %d is already running", i)
	}
	c.check(n.open(c.addresses(), c), "node %d", i)
	c.check(c.start(n), "node %d", i)
}

// Partition disconnects a node from all clients and other nodes, in both directions, until Heal is
// called. The node keeps running and is not notified.
func (c *Cluster) Partition(i int) {
	c.tb.Helper()
	c.node(i).proxy.setCut(true)
}

// Lag blocks the traffic from other nodes to a node until Heal is called. Clients can still reach
// the node, but its data becomes stale.
func (c *Cluster) Lag(i int) {
	c.tb.Helper()
	c.setLag(i, true)
}

func (c *Cluster) setLag(i int, lag bool) {
	to := c.node(i).proxy.address()
	for j, n := range c.nodes {
		if j != i {
			n.proxy.setBlocked(to, lag)
		}
	}
}

// Heal reconnects a node after Partition or Lag.
func (c *Cluster) Heal(i int) {
	c.tb.Helper()
	c.node(i).proxy.setCut(false)
	c.setLag(i, false)
}

// MoveLeader transfers leadership of the partition that contains key to node number to, and
// waits for the transfer to complete.
func (c *Cluster) MoveLeader(keyspace string, key []byte, to int) {
	c.tb.Helper()
	n := c.node(to)
	if n.host == nil {
		c.tb.Fatalf("kvtest: node %d is not running", to)
	}
	ctx, cancel := context.WithTimeout(context.Background(), waitMax)
	defer cancel()
	k, err := client.Open(ctx, c.Target(), c.asAdmin()...)
	c.check(err, "client")
	defer k.Close()
	admin := k.In(keyspace).Admin()
	for {
		p, err := admin.Locate(ctx, key)
		if err == nil && p.Leader == n.host.Info().ID {
			return
		}
		if err == nil {
			err = admin.MoveLeader(ctx, p.Descriptor.Partition, n.host.Info().ID)
		}
		select {
		case <-ctx.Done():
			c.check(err, "the leader of %q in %s did not move to node %d", key, keyspace, to)
			c.tb.Fatalf("kvtest: the leader of %q in %s did not move to node %d", key, keyspace, to)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// FailNextCommit fails the next commit from any client, once. After a TTL, a lease or an idempotency key
// has been used, that may be a commit with which a node maintains the expiry index.
func (c *Cluster) FailNextCommit(when When) { c.faults.next.Store(int32(when)) }

// Advance moves the wall clocks of all nodes forward by d, and with them the timestamps of later
// writes. Advancing by an hour or more causes old versions to be garbage collected. Clients notice
// the change only through timestamps.
func (c *Cluster) Advance(d time.Duration) {
	c.tb.Helper()
	if d < 0 {
		c.tb.Fatalf("kvtest: Advance cannot move the clocks back, got %v", d)
	}
	c.ahead.Add(int64(d))
}

// wall returns the nodes' wall-clock time.
func (c *Cluster) wall() time.Time { return time.Now().Add(time.Duration(c.ahead.Load())) }
