package chaos

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// The load is large enough to keep every kind of operation in flight, and small enough to leave CPU
// time for the nodes on a small machine.
const (
	writers       = 8
	keysPerWriter = 4
	counters      = 3
	addersEach    = 2
	chains        = 2
	climbersEach  = 3
	readers       = 2
)

// Load runs single-key operations and scans on a cluster, and records the responses.
type Load struct {
	crew
	clients []*client.Client // alternating between the two keyspaces
	reads   atomic.Int64

	registers []*register
	counts    []*counter
	climbs    []*chain
}

// StartLoad creates a hash keyspace, and starts the load on it and on the default keyspace.
func StartLoad(t testing.TB, c *cluster.Cluster) *Load {
	t.Helper()
	const spread = "spread"
	c.WaitHealthy(t)
	c.MustCLI(t, "keyspace", "create", spread, "--scheme", "hash", "--partitions", "4")
	l := &Load{crew: crew{t: t, cluster: c}}
	for range 2 {
		one := c.Client(t, client.WithLogger(slog.New(slog.DiscardHandler)))
		l.clients = append(l.clients, one, one.In(spread))
	}
	l.begin()
	for i := range writers {
		l.startWriter(i)
	}
	for i := range counters {
		l.startCounter(i)
	}
	for i := range chains {
		l.startChain(i)
	}
	for i := range readers {
		l.run(func() { l.readForever(i) })
		l.run(func() { l.scanForever(i) })
	}
	return l
}

// client returns the client for worker i. The parity of i selects the keyspace.
func (l *Load) client(i int) *client.Client { return l.clients[i%len(l.clients)] }

// other returns a client for the same keyspace as client(i), with separate connections.
func (l *Load) other(i int) *client.Client { return l.clients[(i+2)%len(l.clients)] }

// Verify stops the load and waits for the cluster to become healthy. It then checks all keys
// against the recorded outcomes, and compares the replicas with each other.
func (l *Load) Verify() {
	l.t.Helper()
	l.end()
	l.cluster.WaitHealthy(l.t)
	for _, r := range l.registers {
		r.verify(l)
	}
	for _, k := range l.counts {
		k.verify(l)
	}
	for _, k := range l.climbs {
		k.verify(l)
	}
	l.cluster.Check(l.t)
	l.report()
	l.t.Logf("%d writes happened, %d were refused, of %d the answer was lost; %d reads", l.committed.Load(), l.refused.Load(), l.unknown.Load(), l.reads.Load())
}

// get reads a key for Verify, with retries. An absent key is not an error.
func (l *Load) get(c *client.Client, key string) (value []byte, found bool) {
	l.t.Helper()
	l.cluster.Eventually(l.t, "read "+key, func() error {
		p, err := c.Get(context.Background(), []byte(key))
		value, found = p.Value, err == nil
		if errors.Is(err, client.ErrNotFound) {
			return nil
		}
		return err
	})
	return value, found
}
