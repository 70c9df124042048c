package daemon

import (
	"regexp"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// TestEtcdListen checks that the ready line names every etcd port, and that ports of the same
// keyspace share its revisions.
func TestEtcdListen(t *testing.T) {
	if testing.Short() {
		t.Skip("it starts a node, and waits until that can create revisioned keyspaces")
	}
	s := startServer(t, "--data", t.TempDir(), "--listen", "127.0.0.1:0",
		"--etcd-listen", "127.0.0.1:0,127.0.0.1:0=other", "--etcd-listen", "127.0.0.1:0=etcd")
	ports := regexp.MustCompile(` etcd=([\d.:]+) etcd=([\d.:]+) etcd=([\d.:]+)=other`).FindStringSubmatch(s.said())
	if ports == nil {
		t.Fatalf("the ready line lacks a port: %s", s.said())
	}
	for i, want := range []int64{2, 3, 2} {
		conn, err := grpc.NewClient("passthrough:///"+ports[i+1], grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		r, err := pb.NewKVClient(conn).Put(t.Context(), &pb.PutRequest{Key: []byte("k")}, grpc.WaitForReady(true))
		if got := r.GetHeader().GetRevision(); err != nil || got != want {
			t.Errorf("port %d: revision %d, %v; want %d", i, got, err, want)
		}
	}
}
