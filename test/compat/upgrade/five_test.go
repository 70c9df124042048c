package upgrade

import (
	"fmt"
	"os"
	"testing"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestFiveReplicasOfReleaseOpenWhole starts a cluster on five stores that a release wrote. Its
// keyspace must still have five replicas, and serve without two nodes.
func TestFiveReplicasOfReleaseOpenWhole(t *testing.T) {
	eachReleaseFrom(t, fourth, func(t *testing.T, r release) {
		// The stores name each other's old ports, which another test may be using by now.
		c := cluster.NewIsolated(t, 5)
		c.Entrance = "" // kvcli runs inside the nodes' network
		must(t, unpack(r.file("five.tar.gz"), c.Dir))
		c.Inside(func() {
			c.Restart(t)
			awaitFiveVoters(t, c)
			reachesVersion(t, c, kv.VersionNewest)
			checkAnswers(t, c, nil, r.file("five.txt"))
			c.Check(t)
			c.Nodes[0].Kill(t)
			c.Nodes[1].Kill(t)
			commitToMerged(t, c, "five")
		})
	})
}

// TestWriteFiveReplicas has a release write the stores of five nodes, and ends them with SIGKILL.
func TestWriteFiveReplicas(t *testing.T) {
	r := releaseToWrite(t, fourth)
	c := cluster.New(t, 5)
	c.Binaries = cluster.BuildReleased(t, r.commit)
	c.Restart(t)
	c.WaitHealthy(t)
	reachesVersion(t, c, r.version)
	questions := writeMerged(t, c, "five", "--replicas", "5")
	c.MustCLI(t, "put", "three", "replicas")
	awaitFiveVoters(t, c)
	saveAnswers(t, c, nil, r.file("five.txt"), append(questions, "export", "keyspace list")...)
	c.KillAll(t)
	for _, n := range c.Nodes {
		must(t, os.Remove(n.Data+".log"))
	}
	must(t, pack(c.Dir, r.file("five.tar.gz")))
}

// awaitFiveVoters waits until the core and the two partitions of the keyspace "five" have five
// voters each.
func awaitFiveVoters(t *testing.T, c *cluster.Cluster) {
	c.WaitHealthy(t)
	c.Eventually(t, "five voters", func() error {
		all, err := c.Partitions(t)
		voters := map[string]int{}
		for _, p := range all {
			for _, r := range p.Replicas {
				if r.Role == "voter" {
					voters[p.Keyspace]++
				}
			}
		}
		if err == nil && (voters["(system)"] != 5 || voters["five"] != 2*5) {
			err = fmt.Errorf("the voters by keyspace are %v", voters)
		}
		return err
	})
}
