package forwarding

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"path/filepath"
	"sync"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// terminateTLS puts a proxy at the node's advertised address. It speaks only HTTP/2 on both sides,
// and presents the admin's certificate to the node.
func terminateTLS(t *testing.T, c *cluster.Cluster, n *cluster.Node) {
	config := func(dir string) *tls.Config {
		pair, err := tls.LoadX509KeyPair(filepath.Join(dir, "tls.crt"), filepath.Join(dir, "tls.key"))
		must(t, err)
		return &tls.Config{Certificates: []tls.Certificate{pair}, NextProtos: []string{"h2"}, InsecureSkipVerify: true}
	}
	listener, err := tls.Listen("tcp", anyPort, config(n.Certs))
	must(t, err)
	node, dialer := n.Address, tls.Dialer{Config: config(c.ClientCerts)}
	n.Address = listener.Addr().String()
	var group sync.WaitGroup
	t.Cleanup(func() {
		_ = listener.Close()
		group.Wait()
	})
	group.Go(func() {
		for in, err := listener.Accept(); err == nil; in, err = listener.Accept() {
			context.AfterFunc(t.Context(), func() { _ = in.Close() })
			group.Go(func() {
				defer in.Close()
				out, err := dialer.DialContext(t.Context(), "tcp", node)
				if err != nil {
					return
				}
				group.Go(func() {
					_, _ = io.Copy(out, in)
					_ = out.Close()
				})
				_, _ = io.Copy(in, out)
			})
		}
	})
}

// TestProxyTerminatesTLS makes the Go client fall back from its own protocol to gRPC.
func TestProxyTerminatesTLS(t *testing.T) {
	c := cluster.New(t, 1)
	c.Secure(t)
	c.Nodes[0].WithoutJoin = true // the proxy cannot carry calls between nodes
	terminateTLS(t, c, c.Nodes[0])
	c.Restart(t)
	db, ctx, key := c.Client(t), patient(t), []byte("k")
	for _, size := range []int{1, kv.ValueBytesMax} {
		value := bytes.Repeat([]byte("v"), size)
		_, err := db.Update(ctx, func(_ context.Context, tx *client.Tx) error {
			tx.Put(key, value)
			return nil
		})
		must(t, err)
		c.Nodes[0].Kill(t)
		c.Restart(t)
		got, err := db.Get(ctx, key)
		if err != nil || !bytes.Equal(got.Value, value) {
			t.Fatalf("got %d bytes, want %d: %v", len(got.Value), size, err)
		}
	}
}
