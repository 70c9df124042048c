package placement

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/kv"
)

// cluster does what plans say. A copy takes one round or two.
type cluster struct {
	View
	t     testing.TB
	rng   *rand.Rand
	moves int // of replicas
	took  []time.Duration
}

// newCluster has its partitions on random nodes, spread over the zones, and as many on each node of a zone. Its limits are the core's.
func newCluster(t testing.TB, nodes, zones, partitions int) *cluster {
	c := &cluster{t: t, rng: rand.New(rand.NewPCG(uint64(nodes), uint64(partitions)))}
	c.add(nodes, func(i int) int { return i % zones })
	decks := make([][]kv.NodeID, zones)
	for i := range partitions {
		d := &kv.Descriptor{Partition: kv.PartitionID(i + 2), NextReplica: 1}
		for len(d.Replicas) < 3 {
			zone := (i + len(d.Replicas)) % zones
			if len(decks[zone]) == 0 {
				for _, j := range c.rng.Perm((nodes - zone + zones - 1) / zones) {
					decks[zone] = append(decks[zone], kv.NodeID(1+zone+j*zones))
				}
			}
			addVoter(d, decks[zone][0])
			decks[zone] = decks[zone][1:]
		}
		c.Partitions = append(c.Partitions, Partition{Descriptor: d, Leader: d.Replicas[0].Node, Want: 3, Bytes: (1 + c.rng.Int64N(512)) << 20})
	}
	c.Count()
	return c
}

func addVoter(d *kv.Descriptor, n kv.NodeID) {
	if _, has := d.ReplicaOn(n); !has {
		d.Replicas = append(d.Replicas, kv.Replica{ID: d.NextReplica, Node: n, Role: kv.RoleVoter})
		d.NextReplica++
	}
}

func (c *cluster) add(nodes int, zone func(i int) int) {
	for range nodes {
		i := len(c.Nodes)
		c.Nodes = append(c.Nodes, Node{Candidate: Candidate{Node: kv.NodeID(i + 1), Locality: fmt.Sprint("zone=", zone(i))}, Liveness: kv.NodeLive})
	}
	n := len(c.Nodes)
	c.RepairsMax, c.ReplicaMovesMax, c.LeaderMovesMax, c.DrainMovesMax = n, 2*n, n, 32
}

// hurry lets one round do the work of so many.
func (c *cluster) hurry(by int) {
	for _, limit := range []*int{&c.RepairsMax, &c.ReplicaMovesMax, &c.LeaderMovesMax, &c.DrainMovesMax} {
		*limit *= by
	}
	c.CopiesMax = by * copiesDefault
}

// kill returns how many replicas are lost.
func (c *cluster) kill(nodes ...kv.NodeID) (lost int) {
	for _, n := range nodes {
		c.Nodes[n-1].Liveness = kv.NodeDead
		lost += c.Nodes[n-1].Replicas
	}
	for i := range c.Partitions {
		c.elect(&c.Partitions[i])
	}
	return lost
}

func (c *cluster) elect(p *Partition) {
	for _, has := p.Descriptor.ReplicaOn(p.Leader); !has || c.Nodes[p.Leader-1].lost(); has = true {
		p.Leader = p.Descriptor.Replicas[c.rng.IntN(3)].Node
	}
}

// round reports whether there was anything to do.
func (c *cluster) round() bool {
	begun := time.Now()
	c.Count()
	planned := stepsFor(&c.View)
	c.took = append(c.took, time.Since(begun))
	due := c.Running
	c.Running, c.Round = nil, c.Round+1
	for _, o := range planned {
		p := &c.Partitions[o.Partition-2]
		if p.Busy {
			c.t.Fatalf("a second operator: %v", o)
		}
		if p.Busy = true; o.Kind != MoveLeader && c.rng.IntN(4) == 0 {
			c.Running = append(c.Running, o)
		} else {
			due = append(due, o)
		}
	}
	for _, o := range due {
		c.do(o)
	}
	return len(due)+len(planned) > 0
}

func (c *cluster) do(o Operator) {
	p := &c.Partitions[o.Partition-2]
	if p.Busy = false; o.Kind == MoveLeader {
		p.Leader = o.Node
		return
	}
	d, zones := p.Descriptor, c.zones(p)
	d.Replicas = slices.DeleteFunc(d.Replicas, func(r kv.Replica) bool { return r.Node == o.Old })
	addVoter(d, o.Node)
	if len(d.Replicas) != 3 || o.Cause == ForBalance && c.zones(p) < zones {
		c.t.Fatalf("%v leaves %v", o, d.Replicas)
	}
	c.elect(p)
	c.moves++
}

// zones counts those in which a partition has a replica that stays.
func (c *cluster) zones(p *Partition) int {
	all := make([]string, 0, 3)
	for _, r := range p.Descriptor.Replicas {
		if n := &c.Nodes[r.Node-1]; n.eligible() && !slices.Contains(all, n.Locality) {
			all = append(all, n.Locality)
		}
	}
	return len(all)
}

// settle plans until nothing is left to do.
func (c *cluster) settle(roundsMax int) {
	for quiet := 0; quiet < 3; quiet++ {
		if c.round() {
			quiet = -1
		}
		if c.Round > roundsMax {
			c.t.Fatalf("no end after %d plans and %d moves", c.Round, c.moves)
		}
	}
}

// checkEven: every partition is in three zones, and the nodes of a zone carry about the same.
func (c *cluster) checkEven() {
	for i := range c.Partitions {
		if p := &c.Partitions[i]; c.zones(p) != 3 {
			c.t.Fatalf("partition %d is on %v", i+2, p.Descriptor.Replicas)
		}
	}
	for _, a := range c.Nodes {
		for _, b := range c.Nodes {
			if a.eligible() && b.eligible() && a.Locality == b.Locality && (b.Replicas < a.Replicas*95/100 || b.Bytes < a.Bytes*9/10 || b.Leaders < a.Leaders*9/10) {
				c.t.Fatalf("%+v and %+v are uneven", a.Candidate, b.Candidate)
			}
		}
	}
}

// changes to a cluster that has 100 nodes before or after. Each says how many moves a perfectly even result takes at least.
var changes = []struct {
	name         string
	nodes, zones int
	minor        bool
	do           func(c *cluster) int
}{
	{"growth", 80, 4, false, func(c *cluster) int {
		c.add(len(c.Nodes)/4, func(i int) int { return i % 4 })
		return 3 * len(c.Partitions) / 5
	}},
	{"growth of one zone", 90, 3, true, func(c *cluster) int {
		c.add(len(c.Nodes)/9, func(int) int { return 0 })
		return len(c.Partitions) / 4
	}},
	{"loss", 100, 4, false, func(c *cluster) int { return c.kill(1, 5, 9, 13, 17) }},
	{"leaving", 100, 4, true, func(c *cluster) (held int) {
		for i := range 5 {
			c.Nodes[i].Leaving = true
			held += c.Nodes[i].Replicas
		}
		return held
	}},
	{"new zone", 66, 2, false, func(c *cluster) int {
		c.add(len(c.Nodes)*34/66, func(int) int { return 2 })
		return len(c.Partitions)
	}},
}

// TestScale: 100 nodes become even with few moves, and stay so.
func TestScale(t *testing.T) {
	skipIfShort(t)
	scale(t, 5000, 1)
}

// TestLargeScale has 100,000 partitions. To be quick, its limits are 32 times the core's and it omits
// the minor changes. With KVD_SCALE set, neither is so.
func TestLargeScale(t *testing.T) {
	testenv.Long(t)
	skipIfShort(t)
	hurry := 32
	if os.Getenv("KVD_SCALE") != "" {
		hurry = 1
	}
	scale(t, 100_000, hurry)
}

func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("it plans for seconds")
	}
}

func scale(t *testing.T, partitions, hurry int) {
	for _, change := range changes {
		if change.minor && hurry > 1 {
			continue
		}
		t.Run(change.name, func(t *testing.T) {
			c := newCluster(t, change.nodes, change.zones, partitions)
			least := change.do(c)
			c.hurry(hurry)
			c.settle(3200 / hurry)
			c.checkEven()
			slices.Sort(c.took)
			t.Logf("%d partitions, limits times %d: %d moves, %.2f of the minimum, in %d plans; a plan takes %v, at most %v (floor 1 s, goal 0.1 s)",
				partitions, hurry, c.moves, float64(c.moves)/float64(least), c.Round, c.took[len(c.took)/2].Round(time.Millisecond), slices.Max(c.took).Round(time.Millisecond))
			if c.moves > least*11/10 {
				t.Errorf("%d moves, %d would do", c.moves, least)
			}
			for range 10 {
				if c.round() {
					t.Fatalf("plan %d moves something after all had settled", c.Round)
				}
			}
		})
	}
}

// Sizes are estimates that change with each measurement. That moves next to nothing, and nothing for ever.
func TestNoPingPong(t *testing.T) {
	skipIfShort(t)
	for seed := range 60 {
		c := newCluster(t, 3+seed%4, 3, 4+3*seed)
		c.add(1+seed%3, func(i int) int { return i % 5 })
		var sizes []int64
		for i := range c.Partitions {
			sizes = append(sizes, c.Partitions[i].Bytes>>(3*c.rng.IntN(3)))
		}
		settled := 0
		for round := range 400 {
			for i, size := range sizes {
				c.Partitions[i].Bytes = size * (95 + c.rng.Int64N(11)) / 100
			}
			if c.round(); round == 200 {
				settled = c.moves
			}
		}
		if c.moves > settled+2 {
			t.Errorf("%d partitions on %d nodes: %d moves in the first 200 plans, %d in the next", len(sizes), len(c.Nodes), settled, c.moves-settled)
		}
	}
}

// BenchmarkPlan is the first plan after a change, at 100,000 partitions. On an AMD EPYC, it takes 35 to
// 55 ms with 100 nodes and up to 175 ms with 1,000, of the second between two plans.
func BenchmarkPlan(b *testing.B) {
	for _, times := range []int{1, 10} {
		for _, change := range changes {
			b.Run(fmt.Sprintf("nodes=%d/%s", 100*times, change.name), func(b *testing.B) {
				c := newCluster(b, times*change.nodes, change.zones, 100_000)
				change.do(c)
				b.ReportAllocs()
				for b.Loop() {
					if c.Count(); len(stepsFor(&c.View)) == 0 {
						b.Fatal("nothing to do")
					}
				}
			})
		}
	}
}
