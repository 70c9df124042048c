package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/assembly"
	"github.com/kvd-db/kvd/internal/etcd/port"
	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/testkit/certstest"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

const (
	// The measured requests come from a user whose grant covers only a prefix, so that each of their
	// keys is authorized.
	userName, granted = "app", "k/"
	etcdKeyspace      = "etcd"
)

// node is a node in this process, and a client for each of its interfaces.
type node struct {
	admin, user *client.Client
	grpc        apipb.KeysClient
	etcd        pb.KVClient
	http        *http.Client
	address     string
	keyspaces   map[string]kv.KeyspaceID
	prefixes    int // number of fresh prefixes that the cases have used
}

func startNode(t *testing.T) *node {
	ctx, ca := t.Context(), certstest.New(t)
	folder, err := certs.OpenNode(ca.Node())
	check(t, err)
	parts, err := assembly.Open(assembly.Options{Host: host.Options{
		Data: t.TempDir(), Listen: "127.0.0.1:0", Network: host.Network{Certs: folder},
		Storage: host.Storage{LogSegmentBytes: 8 << 20, ReserveBytes: 1 << 20},
	}})
	check(t, err)
	t.Cleanup(func() { check(t, parts.Close()) })
	check(t, parts.Start(ctx, nil))
	check(t, parts.AwaitCluster(ctx))
	etcd, err := port.Listen(port.Options{
		Keyspace: etcdKeyspace, Addresses: []string{"127.0.0.1:0"}, ScratchDir: t.TempDir(),
		TxnOpsMax: kv.CommitKeysMax,
	})
	check(t, err)
	t.Cleanup(etcd.Close)
	etcd.Open(port.Node{Host: parts.Host, Clients: parts.Server, Log: hclog.NewNullLogger()})
	etcd.Await(ctx)

	n := &node{address: parts.Host.ListenAddress(), keyspaces: map[string]kv.KeyspaceID{}}
	open := func(dir string) *client.Client {
		c, err := client.Open(ctx, n.address, client.WithCerts(dir))
		check(t, err)
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	n.admin = open(ca.Client(kv.UserAdmin))
	check(t, n.admin.Admin().AddUser(ctx, userName))
	check(t, n.grant(ctx, etcdKeyspace))
	dir := ca.Client(userName)
	n.user = open(dir)
	dial := func(address string) *grpc.ClientConn {
		c, err := grpc.NewClient(address, grpc.WithTransportCredentials(credentials.NewTLS(tlsConfig(t, dir))))
		check(t, err)
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	n.grpc = apipb.NewKeysClient(dial(n.address))
	n.etcd = pb.NewKVClient(dial(etcd.Addresses()[0]))
	n.http = &http.Client{Transport: &http.Transport{TLSClientConfig: tlsConfig(t, dir)}}
	t.Cleanup(n.http.CloseIdleConnections)
	return n
}

func (n *node) grant(ctx context.Context, keyspace string) error {
	g := client.Grant{Verb: client.VerbWrite, Keyspace: keyspace, Prefix: []byte(granted)}
	return n.admin.Admin().Grant(ctx, userName, g)
}

func tlsConfig(t *testing.T, dir string) *tls.Config {
	pair, err := tls.LoadX509KeyPair(filepath.Join(dir, certs.CertFile), filepath.Join(dir, certs.KeyFile))
	check(t, err)
	ca, err := os.ReadFile(filepath.Join(dir, certs.CAFile))
	check(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: roots, ServerName: certs.NodeName}
}
