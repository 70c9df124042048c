package upgrade

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/cluster"
)

// TestNewRequestsDuringAnUpgrade checks that this tree's client gets exact results from nodes that do
// not know requests across partitions, and that a condition with bounds has no effect before version 9.
func TestNewRequestsDuringAnUpgrade(t *testing.T) {
	t.Parallel()
	nodes, ctx := cluster.New(t, 3), t.Context()
	nodes.Nodes[2].KVD = cluster.BuildReleased(t, second.commit).KVD
	nodes.Restart(t)
	nodes.WaitHealthy(t)
	reachesVersion(t, nodes, second.version)
	var keys [][]byte
	for i := range 30 {
		keys = append(keys, fmt.Appendf(nil, "k%02d", i))
	}
	c := nodes.Client(t).In("many")
	if err := c.Admin().CreateKeyspace(ctx, "many", client.ByRange(keys[1:]...)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Put(ctx, keys[29], []byte("5")); err != nil {
		t.Fatal(err)
	}
	transfer := func(from []byte) error {
		_, err := c.Update(ctx, func(_ context.Context, tx *client.Tx) error {
			tx.Add(keys[28], 5)
			tx.AddIf(from, client.AtLeast(5), -5)
			return nil
		})
		return err
	}
	for _, from := range keys[:6] { // these partitions have leaders of both releases
		if err := transfer(from); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("a transfer from %s before version 9: %v", from, err)
		}
	}
	var found []string
	for p, err := range nodes.Client(t).In("many").Scan(ctx, client.All(), client.Limit(2)) {
		if err != nil {
			t.Fatal(err)
		}
		found = append(found, string(p.Key))
	}
	pairs, err := c.GetMany(ctx, keys)
	if err != nil || len(found) != 1 || found[0] != "k29" || string(pairs[29].Value) != "5" || pairs[28].Version != 0 {
		t.Fatalf("scanned %q, and read %v, %v", found, pairs, err)
	}
	replace(t, nodes, nodes.Nodes[2], nodes.Binaries.KVD)
	reachesVersion(t, nodes, kv.VersionNewest)
	nodes.Eventually(t, "a transfer at version 9", func() error { return transfer(keys[29]) })
	if err := transfer(keys[29]); !errors.Is(err, client.ErrCAS) {
		t.Errorf("a transfer from an empty account: %v", err)
	}
}
