package outage

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

func TestMain(m *testing.M) {
	if err := os.Chdir("../../../.."); err != nil { // package cluster builds the module that it runs in
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// store is a cluster whose nodes serve etcd's clients.
type store struct {
	*cluster.Cluster
	t         *testing.T
	ctx       context.Context
	endpoints []string    // by node index
	tls       *tls.Config // nil: plain connections
}

// newStore prepares a cluster without starting it.
func newStore(t *testing.T, nodes int, flags ...string) *store {
	s := &store{Cluster: cluster.New(t, nodes, flags...), t: t, endpoints: cluster.FreeAddresses(t, nodes)}
	var cancel context.CancelFunc
	s.ctx, cancel = context.WithTimeout(t.Context(), 2*cluster.Patience)
	t.Cleanup(cancel)
	for i, n := range s.Nodes {
		n.Flags = []string{"--etcd-listen", s.endpoints[i]}
	}
	return s
}

func startStore(t *testing.T, nodes int, flags ...string) *store {
	s := newStore(t, nodes, flags...)
	s.Restart(t)
	s.WaitHealthy(t)
	return s
}

// dial opens a client of some nodes.
func (s *store) dial(nodes ...*cluster.Node) *clientv3.Client {
	s.t.Helper()
	config := clientv3.Config{Logger: zap.NewNop(), TLS: s.tls}
	for _, n := range nodes {
		config.Endpoints = append(config.Endpoints, s.endpoints[n.Index])
	}
	c, err := clientv3.New(config)
	s.ok(nil, err)
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

func (s *store) ok(_ any, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// roles returns the keyspace's leader and the other nodes.
func (s *store) roles() (leader *cluster.Node, others []*cluster.Node) {
	c := s.dial(s.Nodes[0])
	s.Eventually(s.t, "find the leader", func() error {
		status, err := c.Status(s.ctx, s.endpoints[0])
		if err != nil || status.Leader == 0 {
			return fmt.Errorf("the status is %v, %v", status, err)
		}
		for _, n := range s.Nodes {
			if uint64(n.ID) == status.Leader {
				leader = n
			} else {
				others = append(others, n)
			}
		}
		return nil
	})
	return leader, others
}
