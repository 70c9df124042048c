package upgrade

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// openEtcdPorts gives every node an etcd port from its next start on, and returns one connection for
// each. Calls on them wait while the node is down.
func openEtcdPorts(t *testing.T, c *cluster.Cluster) (conns []*grpc.ClientConn) {
	t.Helper()
	reconnect := grpc.ConnectParams{
		Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1, MaxDelay: 50 * time.Millisecond},
		MinConnectTimeout: cluster.Patience,
	}
	for i, address := range cluster.FreeAddresses(t, len(c.Nodes)) {
		c.Nodes[i].Flags = []string{"--etcd-listen", address}
		if c.Nodes[i].AsEtcd {
			c.Nodes[i].Flags = []string{"--listen-client-urls", "http://" + address, "--advertise-client-urls", "http://" + address}
		}
		conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy(),
			grpc.WithConnectParams(reconnect), grpc.WithDefaultCallOptions(grpc.WaitForReady(true)))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		conns = append(conns, conn)
	}
	return conns
}

// etcdLoad puts keys into a revisioned keyspace through every node. Each key is put once, so a key
// with a version above 1 was applied twice. A put may fail: its own node is restarted under it.
type etcdLoad struct {
	t       *testing.T
	c       *cluster.Cluster
	writers []*etcdWriter
	stop    func()
}

type etcdWriter struct {
	client    pb.KVClient
	revisions map[string]int64 // of the acknowledged puts; read only after the load has stopped
	failed    int
	acked     atomic.Int64
}

func startEtcdLoad(t *testing.T, c *cluster.Cluster, conns []*grpc.ClientConn) *etcdLoad {
	ctx, cancel := context.WithCancel(t.Context())
	var group sync.WaitGroup
	l := &etcdLoad{t: t, c: c, stop: func() { cancel(); group.Wait() }}
	t.Cleanup(l.stop)
	for i, conn := range conns {
		w := &etcdWriter{client: pb.NewKVClient(conn), revisions: map[string]int64{}}
		l.writers = append(l.writers, w)
		group.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				key := fmt.Sprintf("load/%d/%d", i, n)
				if r, err := w.client.Put(ctx, &pb.PutRequest{Key: []byte(key)}); err == nil {
					w.revisions[key] = r.Header.Revision
					w.acked.Add(1)
				} else if ctx.Err() == nil {
					w.failed++
				}
				time.Sleep(10 * time.Millisecond)
			}
		})
	}
	return l
}

// progress waits until a put that began after the call has succeeded through every node.
func (l *etcdLoad) progress() {
	l.t.Helper()
	for i, w := range l.writers {
		want := w.acked.Load() + 2
		l.c.Eventually(l.t, "a put to the revisioned keyspace", func() error {
			if w.acked.Load() < want {
				return fmt.Errorf("none succeeds through node %d", i)
			}
			return nil
		})
	}
}

// verify stops the load. Every acknowledged put must be stored at its revision, and none twice.
func (l *etcdLoad) verify() {
	l.t.Helper()
	l.stop()
	var all *pb.RangeResponse
	l.c.Eventually(l.t, "read the revisioned keyspace", func() (err error) {
		all, err = l.writers[0].client.Range(l.t.Context(), &pb.RangeRequest{Key: []byte("load/"), RangeEnd: []byte("load0")})
		return err
	})
	stored := map[string]int64{}
	for _, p := range all.Kvs {
		if stored[string(p.Key)] = p.ModRevision; p.Version != 1 {
			l.t.Errorf("%s was put once and has version %d", p.Key, p.Version)
		}
	}
	for i, w := range l.writers {
		for key, revision := range w.revisions {
			if stored[key] != revision {
				l.t.Errorf("%s was acknowledged at revision %d and is stored at %d", key, revision, stored[key])
			}
		}
		l.t.Logf("through node %d: %d puts succeeded, %d failed", i, len(w.revisions), w.failed)
	}
}
