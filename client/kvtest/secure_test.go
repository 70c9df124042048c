package kvtest_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/kv"
)

func TestSecureCluster(t *testing.T) {
	cluster := kvtest.NewSecureCluster(t, 3)
	c, key := cluster.Client(), []byte("k")
	for node, size := range []int{1, 20 << 10, 1 << 20} {
		cluster.MoveLeader("default", key, node)
		want := bytes.Repeat([]byte{byte(node)}, size)
		if _, err := c.Put(t.Context(), key, want); err != nil {
			t.Fatal(err)
		}
		if got, err := c.Get(t.Context(), key); err != nil || !bytes.Equal(got.Value, want) {
			t.Fatalf("%d of %d bytes: %v", len(got.Value), size, err)
		}
	}
	if _, err := client.Open(t.Context(), cluster.Target()); kv.KindOf(err) != kv.Denied || !strings.Contains(err.Error(), "WithCerts") {
		t.Errorf("a plain client: %v", err)
	}
}
