package memory

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"runtime"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestKeysOnlyReadsNoValues lists keys whose values are on disk and do not fit in the caches.
func TestKeysOnlyReadsNoValues(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the test reads /proc")
	}
	const keys = 30
	c, ports := cluster.New(t, 3, "--cache-bytes", "4MiB"), cluster.FreeAddresses(t, 3)
	for i, n := range c.Nodes {
		n.Flags = []string{"--etcd-listen", ports[i]}
	}
	c.Restart(t)
	c.WaitHealthy(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*cluster.Patience)
	defer cancel()
	writer, value := pb.NewKVClient(dial(t, ports[0])), make([]byte, len(megabyte))
	rand.Read(value)
	for i := range keys {
		if _, err := writer.Put(ctx, &pb.PutRequest{Key: fmt.Append(nil, "a/", i), Value: value}); err != nil {
			t.Fatal(err)
		}
	}
	for i, n := range c.Nodes {
		n.Stop(t) // flushes the values
		n.Restart(t)
		c.WaitHealthy(t)
		reader, q := pb.NewKVClient(dial(t, ports[i])), listing("a/")
		q.KeysOnly, q.Serializable = true, true
		c.Eventually(t, "a listing that reads little", func() error {
			before := bytesRead(t, n)
			r, err := reader.Range(ctx, q)
			if read := bytesRead(t, n) - before; err == nil && (len(r.Kvs) != keys || r.Kvs[0].Version != 1 || read > keys*len(value)/10) {
				return fmt.Errorf("node %d read %d bytes to list %d of %d keys", n.ID, read, len(r.Kvs), keys)
			}
			return err
		})
	}
}

// bytesRead returns how many bytes a node has read from files and sockets.
func bytesRead(t *testing.T, n *cluster.Node) (bytes int) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", n.PID()))
	if err == nil {
		_, err = fmt.Sscanf(string(text), "rchar: %d", &bytes)
	}
	if err != nil {
		t.Fatal(err)
	}
	return bytes
}
