package membership

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// awaitReason waits until a launched node's /readyz has a text. The node must have an admin address.
func awaitReason(t *testing.T, n *cluster.Node, text string) {
	t.Helper()
	n.Eventually(t, fmt.Sprintf("node %d says %q", n.Index, text), func() error {
		if err := n.Serving(t.Context()); err == nil || !strings.Contains(err.Error(), text) {
			return fmt.Errorf("it says %v", err)
		}
		return nil
	})
}

// The three nodes in --join lose their volumes, while two later nodes survive.
func TestEmptyFoundersKeepToTheirCluster(t *testing.T) {
	testenv.Long(t)
	c := cluster.New(t, 5)
	founders, admins := c.Nodes[:3], cluster.FreeAddresses(t, 3)
	join := founders[0].Address + "," + founders[1].Address + "," + founders[2].Address
	c.SetFlags("--join", join)
	c.Restart(t)
	before, err := c.Status(t)
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range founders {
		n.Kill(t)
	}
	for i, n := range founders {
		n.Data += "-empty"
		n.SetAdmin(admins[i])
		n.Flags = []string{"--cluster-id", before.ClusterID}
		n.Launch(t)
	}
	for i, n := range founders {
		awaitReason(t, n, before.ClusterID+") in --join, because --cluster-id forbids founding")
		awaitReason(t, n, founders[(i+1)%3].Address+" is empty")
		awaitReason(t, n, founders[(i+2)%3].Address+" is empty")
		if !strings.Contains(n.Log(), "--cluster-id forbids founding") {
			t.Errorf("node %d has not logged why it waits:\n%s", i, n.LogTail())
		}
	}

	// Two volumes return. The setting does not apply to them, and the third node joins their cluster.
	for _, n := range founders[:2] {
		n.Kill(t)
		n.Data, n.Flags = strings.TrimSuffix(n.Data, "-empty"), []string{"--cluster-id", "1"}
		n.Launch(t)
	}
	founders[2].WaitReady(t)
	if after, err := c.Status(t); err != nil || after.ClusterID != before.ClusterID || founders[2].ID != 6 {
		t.Errorf("the empty node is node %d, and the cluster is %q: %v", founders[2].ID, after.ClusterID, err)
	}
}
