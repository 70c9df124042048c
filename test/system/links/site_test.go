package links

import (
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/internal/testkit/testpki"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "4") // the tests mostly wait; the command line may still override it
	testenv.LongPackage(func() int { return cluster.MainInOwnNetwork(m) })
}

const (
	keyspace = "shop"
	etcdPort = ":2379"
)

// setup describes a cluster.
type setup struct {
	nodes    int
	tls      bool
	asEtcd   bool              // kvd etcd, whose only keyspace has one partition
	etcdPort bool              // kvd start, with --etcd-listen
	binaries *cluster.Binaries // nil means those of this tree
}

// site is a running cluster with clients at every node.
type site struct {
	*cluster.Cluster
	setup
	partitions int
	tlsConfig  *tls.Config // nil without TLS
	http       *http.Client
	endpoints  []endpoint
	stores     map[string]store // by interface
	frozen     *cluster.Node    // paused by the test, or nil
	isolated   bool             // some running node has no link at all
}

// endpoint is one interface of one node. The Go client only starts there, and then reaches all nodes.
type endpoint struct {
	caller
	name string
	node *cluster.Node
}

// launch starts the processes of a cluster, without waiting for them.
func launch(t testing.TB, o setup) *site {
	t.Helper()
	s := &site{Cluster: cluster.NewOnHosts(t, o.nodes), setup: o, partitions: 2 * o.nodes, stores: map[string]store{}}
	if o.binaries != nil {
		s.Binaries = *o.binaries
	}
	for _, n := range s.Nodes {
		if o.asEtcd {
			url := "http://" + n.Host + etcdPort
			n.AsEtcd, n.Flags = true, []string{"--listen-client-urls", url, "--advertise-client-urls", url}
		} else if !o.tls {
			n.Flags = []string{"--insecure"}
		}
		if o.etcdPort {
			n.Flags = append(n.Flags, "--etcd-listen", n.Host+etcdPort)
		}
	}
	switch {
	case o.tls && o.asEtcd:
		s.securePeers(t)
	case o.tls:
		s.Secure(t)
		s.tlsConfig = loadTLS(t, s.ClientCerts, "ca.crt")
		s.tlsConfig.ServerName = certs.NodeName
	}
	for _, n := range s.Nodes {
		n.Launch(t)
	}
	return s
}

// securePeers gives each member a certificate for its own IP address only. Its peers accept that
// certificate from no other source, so not from the address of a relay.
func (s *site) securePeers(t testing.TB) {
	ca := testpki.NewCA(t)
	var members []string
	for _, n := range s.Nodes {
		members = append(members, fmt.Sprintf("node%d=https://%s", n.Index, n.Address))
	}
	for _, n := range s.Nodes {
		own, url := ca.Issue(fmt.Sprint("node", n.Index), n.Host), "https://"+n.Address
		n.Flags = append(n.Flags, "--listen-peer-urls", url, "--initial-advertise-peer-urls", url, "--initial-cluster", strings.Join(members, ","),
			"--peer-cert-file", own.Cert, "--peer-key-file", own.Key, "--peer-trusted-ca-file", ca.Cert, "--peer-client-cert-auth")
	}
	s.ClientCerts = t.TempDir()
	operator := ca.Issue("operator", s.ClientHost)
	for name, from := range map[string]string{"peer-ca.crt": ca.Cert, "tls.crt": operator.Cert, "tls.key": operator.Key} {
		text, err := os.ReadFile(from)
		check(t, err)
		check(t, os.WriteFile(filepath.Join(s.ClientCerts, name), text, 0o600))
	}
	s.tlsConfig = loadTLS(t, s.ClientCerts, "peer-ca.crt")
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func loadTLS(t testing.TB, dir, ca string) *tls.Config {
	own, err := tls.LoadX509KeyPair(filepath.Join(dir, "tls.crt"), filepath.Join(dir, "tls.key"))
	check(t, err)
	roots, err := os.ReadFile(filepath.Join(dir, ca))
	check(t, err)
	c := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{own}}
	c.RootCAs.AppendCertsFromPEM(roots)
	return c
}

// connect waits for the nodes, creates the keyspace, and opens the clients.
func (s *site) connect(t testing.TB) *site {
	t.Helper()
	for _, n := range s.Nodes {
		n.WaitReady(t)
	}
	s.WaitHealthy(t)
	s.http = &http.Client{Transport: &http.Transport{TLSClientConfig: s.tlsConfig.Clone(), MaxIdleConnsPerHost: 64}}
	t.Cleanup(s.http.CloseIdleConnections)
	if s.asEtcd {
		s.partitions = 1
	} else {
		var bounds []string
		for p := 1; p < s.partitions; p++ {
			bounds = append(bounds, prefix(p))
		}
		s.MustCLI(t, "--timeout", "50s", "keyspace", "create", keyspace, "--split-at", strings.Join(bounds, ","))
	}
	for _, n := range s.Nodes {
		if !s.asEtcd {
			s.add(viaGo, n, goCaller{s.open(t, n).In(keyspace)})
			s.add(viaHTTP, n, httpCaller{s.http, s.url(n.Address, "/v1/"+keyspace)})
		}
		if s.asEtcd || s.etcdPort {
			s.add(viaEtcd, n, etcdCaller{etcdserverpb.NewKVClient(dial(t, n.Host+etcdPort, nil))})
		}
	}
	return s
}

func (s *site) add(name string, n *cluster.Node, c caller) {
	s.endpoints = append(s.endpoints, endpoint{c, name, n})
	if st, ok := c.(store); ok {
		s.stores[name] = st
	}
}

func (s *site) open(t testing.TB, seed *cluster.Node) *client.Client {
	s.Entrance = seed.Address
	defer func() { s.Entrance = "" }()
	return s.Client(t)
}

func dial(t testing.TB, address string, config *tls.Config) *grpc.ClientConn {
	transport := insecure.NewCredentials()
	if config != nil {
		transport = credentials.NewTLS(config)
	}
	conn, err := grpc.NewClient(address, grpc.WithNoProxy(), grpc.WithTransportCredentials(transport),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)))
	check(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func (s *site) url(address, path string) string {
	if s.tlsConfig != nil {
		return "https://" + address + path
	}
	return "http://" + address + path
}

// prefix returns the start of the keys of a partition.
func prefix(partition int) string { return fmt.Sprintf("p%02d-", partition) }

// leaderFirst returns the nodes, starting with the leader of the core, or of kvd etcd's keyspace.
func (s *site) leaderFirst(t testing.TB) []*cluster.Node {
	t.Helper()
	at := -1
	s.Eventually(t, "find the leader", func() error {
		all, err := s.Partitions(t)
		for _, p := range all {
			if s.asEtcd && p.Keyspace == "etcd" || !s.asEtcd && p.ID == kv.SystemPartition {
				at = slices.IndexFunc(s.Nodes, func(n *cluster.Node) bool { return n.ID == p.Leader })
			}
		}
		if at < 0 {
			return fmt.Errorf("the partitions are %v: %v", all, err)
		}
		return nil
	})
	return slices.Concat(s.Nodes[at:], s.Nodes[:at])
}
