package elastic

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// seedVariable has the seed of TestChurn, which runs only with one. It fixes the choices, not the timing of the processes.
const seedVariable = "KVD_CHURN"

const (
	churnSteps = 40
	nodesMin   = 3
	nodesMax   = 7
)

// churn is a life in which an administrator does one thing after the other, without a pause.
type churn struct {
	*life
	rng *rand.Rand
}

// TestChurn: nodes come, go and fail in any order, and the core moves among them. After each step the cluster is whole again, and
// transactions see nothing but retries. The simulator cannot show this: all its nodes are there from the beginning.
func TestChurn(t *testing.T) {
	if os.Getenv(seedVariable) == "" {
		t.Skip("it takes minutes: set KVD_CHURN to a seed")
	}
	seed, err := strconv.ParseUint(os.Getenv(seedVariable), 10, 64)
	if err != nil {
		t.Fatalf("%s must be a number: %v", seedVariable, err)
	}
	l := &life{Cluster: cluster.New(t, nodesMin+churnSteps), t: t}
	l.Nodes, l.spare = slices.Clone(l.Nodes[:nodesMin]), l.Nodes[nodesMin:]
	l.Restart(t)
	l.succeed("split", "account00030", "account00060", "list/")
	c := &churn{l, rand.New(rand.NewPCG(seed, 0))}
	steps := []func(){c.add, c.add, c.add, c.remove, c.remove, c.declareLost, c.drain, c.restart, c.pause, c.move, c.move, c.moveBehindItsBack}
	load := &traffic{t: t, cluster: l.Cluster, least: time.Second}
	defer load.report()
	load.phase("churn", func() {
		for range churnSteps {
			steps[c.rng.IntN(len(steps))]()
			l.succeed("status", "--strict")
		}
	})
	l.Check(t)
}

// pick is the node that leads the core, or any.
func (c *churn) pick(step string) *cluster.Node {
	n := c.Nodes[c.rng.IntN(len(c.Nodes))]
	if s, err := c.Status(c.t); c.rng.IntN(2) == 0 && err == nil {
		if i := slices.IndexFunc(c.Nodes, func(n *cluster.Node) bool { return n.ID == s.CoreLeader }); i >= 0 {
			n = c.Nodes[i]
		}
	}
	c.t.Logf("%s: node %d", step, n.ID)
	return n
}

func (c *churn) add() {
	if len(c.Nodes) < nodesMax {
		c.Nodes = append(c.Nodes, c.start())
	}
}

// start starts a new node, which the others' --join does not name yet.
func (c *churn) start() *cluster.Node {
	n := c.spare[0]
	c.spare = c.spare[1:]
	n.Restart(c.t)
	c.t.Logf("node %d has joined", n.ID)
	return n
}

func (c *churn) remove() {
	if len(c.Nodes) > nodesMin {
		c.takeOut(c.pick("decommission"))
	}
}

func (c *churn) declareLost() {
	if len(c.Nodes) > nodesMin {
		c.lose(c.pick("lose"))
	}
}

func (c *churn) drain() {
	n := c.pick("drain")
	c.MustCLI(c.t, "drain", n.Address)
	c.MustCLI(c.t, "drain", n.Address, "--undo")
}

func (c *churn) restart() {
	n := c.pick("restart")
	if c.rng.IntN(2) == 0 {
		n.Kill(c.t)
	} else {
		n.Stop(c.t)
	}
	n.Restart(c.t)
}

func (c *churn) pause() {
	n := c.pick("pause")
	n.Pause(c.t)
	time.Sleep(time.Duration(c.rng.Int64N(int64(5 * time.Second))))
	n.Continue(c.t)
}

func (c *churn) move() { c.moveCore(c.pick("move the core from"), c.pick("to")) }

// moveCore moves a replica of the core and then its leader. Either may be refused, as when the nodes do not fit.
func (c *churn) moveCore(from, to *cluster.Node) {
	c.CLI(c.t, "move-replica", fmt.Sprint(kv.SystemPartition), from.Address, to.Address)
	c.CLI(c.t, "move-leader", fmt.Sprint(kv.SystemPartition), fmt.Sprint(to.ID))
}

// moveBehindItsBack gives a new node the place in the core of one that is down meanwhile.
func (c *churn) moveBehindItsBack() {
	if len(c.Nodes) == nodesMax {
		return
	}
	away := c.pick("away")
	away.Kill(c.t)
	n := c.start()
	c.moveCore(away, n)
	away.Restart(c.t)
	c.Nodes = append(c.Nodes, n)
}
