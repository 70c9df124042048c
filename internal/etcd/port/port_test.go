package port

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/server"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/kv"
)

// startNode starts a one-node cluster with a Port for the keyspace "etcd", and returns the addresses
// of the node and the port. configure may be nil.
func startNode(t *testing.T, configure func(*host.Options)) (node, port string) {
	t.Helper()
	node, port, _ = startMember(t, configure, func(string) Options { return Options{} })
	return node, port
}

// startMember is like startNode, but gets the port's options from a function that is called with
// the node's address before the node starts. stop ends the node before the test does.
func startMember(t *testing.T, configure func(*host.Options), options func(address string) Options) (node, port string, stop func()) {
	t.Helper()
	if testing.Short() {
		t.Skip("it starts a node, and waits until that can create revisioned keyspaces")
	}
	o := host.Options{
		Data: t.TempDir(), Listen: "127.0.0.1:0",
		Storage: host.Storage{MemTableBytes: 8 << 20, LogSegmentBytes: 4 << 20, ReserveBytes: 1 << 20},
	}
	o.Limits.Ports = 1
	if configure != nil {
		configure(&o)
	}
	n := Node{Log: hclog.NewNullLogger()}
	o.Admin = server.AdminDialer{Certs: o.Network.Dialer()}.Ask
	o.Services = func(r grpc.ServiceRegistrar, h *host.Host) mux.Protocols {
		n.Clients = server.Register(r, h, server.Options{Certs: o.Network.Dialer()})
		return n.Clients.Protocols()
	}
	var err error
	n.Host, err = host.Open(o)
	noError(t, err)
	closeNode := sync.OnceFunc(func() {
		if n.Clients != nil {
			_ = n.Clients.Close() // it never fails
		}
		noError(t, n.Host.Close())
	})
	t.Cleanup(closeNode)
	po := options(n.Host.Address())
	po.Keyspace, po.Addresses, po.ScratchDir = "etcd", []string{"127.0.0.1:0"}, o.Data
	p, err := Listen(po)
	noError(t, err)
	t.Cleanup(p.Close)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	noError(t, n.Host.Start(t.Context()))
	p.Open(n)
	p.Await(ctx)
	noError(t, ctx.Err())
	return n.Host.Address(), p.Addresses()[0], func() {
		p.Close()
		closeNode()
	}
}

// startWithEtcdPort returns the address of a new node, and a connection to its etcd port.
func startWithEtcdPort(t *testing.T, configure func(*host.Options)) (string, *grpc.ClientConn) {
	t.Helper()
	node, port := startNode(t, configure)
	return node, dial(t, port)
}

func dial(t *testing.T, port string) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+port, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	noError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func TestListenReportsAnAddressInUse(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	defer taken.Close()
	_, err = Listen(Options{Keyspace: "etcd", Addresses: []string{"127.0.0.1:0", taken.Addr().String()}})
	if kv.KindOf(err) != kv.Unavailable {
		t.Errorf("got %v", err)
	}
}

// TestPortFollowsTheKeyspaceName checks that after a drop the same port serves a new keyspace of that name.
func TestPortFollowsTheKeyspaceName(t *testing.T) {
	address, conn := startWithEtcdPort(t, nil)
	put := func() (revision int64, err error) {
		a, err := pb.NewKVClient(conn).Put(t.Context(), &pb.PutRequest{Key: []byte("k")}, grpc.WaitForReady(true))
		return a.GetHeader().GetRevision(), err
	}
	for want := range int64(3) {
		if got, err := put(); err != nil || got != want+2 {
			t.Fatalf("revision %d, %v", got, err)
		}
	}
	if _, err := new(server.AdminDialer).Ask(t.Context(), address, &kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Name: "etcd"}}); err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(30 * time.Second); ; time.Sleep(20 * time.Millisecond) {
		a, err := pb.NewKVClient(conn).Put(t.Context(), &pb.PutRequest{Key: []byte("k"), PrevKv: true})
		if err == nil && a.GetPrevKv() == nil {
			if got := a.GetHeader().GetRevision(); got <= 4 {
				t.Errorf("the new keyspace has reused revision %d", got)
			}
			return
		}
		if time.Now().After(end) {
			t.Fatalf("got %v, %v", a, err)
		}
	}
}
