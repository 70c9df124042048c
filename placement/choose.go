package placement

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/kvd-db/kvd/kv"
)

// Candidate describes a node that may take a replica, with its current load.
type Candidate struct {
	Node     kv.NodeID
	Locality string
	Replicas int
	Leaders  int
	Bytes    int64
	// Avoid marks a node that is chosen only if there are not enough other nodes, regardless of its
	// failure domain.
	Avoid bool
	// Core marks a node that votes in the system partition. If one failure domain must hold a
	// majority, data partitions choose the same domain as the core.
	Core bool
	// Home outranks Core in the choice of that domain: the node with the highest value decides.
	Home int
}

// Choose picks up to n nodes for new replicas of one partition, best first. existing lists the
// nodes that hold a replica, or held one until now. They do not have to be in nodes, but their
// failure domains are known only if they are. Choose returns fewer than n nodes if there are not
// enough, and picks two in one failure domain only if there are not enough domains.
//
// Each founder independently derives the core's initial voters from Choose, possibly with a
// different release, so its results must never change. Unlike Place, it therefore does not apply
// rule Z1 (no domain holds a majority).
func Choose(nodes []Candidate, existing []kv.NodeID, n int) []kv.NodeID {
	return choose(newChooser(choices(nodes), math.MaxInt), existing, n)
}

// choice is a candidate together with its position in the failure domains.
type choice struct {
	Candidate
	position
}

// choices numbers the failure domains of the candidates, and returns the candidates sorted by node
// ID. The domain numbers are less than the total number of tiers of all candidates.
func choices(nodes []Candidate) []choice {
	all := make([]choice, 0, len(nodes))
	numbers := map[string]int{}
	for _, c := range nodes {
		x := choice{Candidate: c}
		prefix := ""
		for _, t := range tiers(c) {
			prefix += "," + t
			if _, known := numbers[prefix]; !known {
				numbers[prefix] = len(numbers)
			}
			x.place = append(x.place, numbers[prefix])
		}
		all = append(all, x)
	}
	slices.SortFunc(all, func(a, b choice) int { return cmp.Compare(a.Node, b.Node) })
	return all
}

func choose(c *chooser, existing []kv.NodeID, n int) []kv.NodeID {
	nodes := c.nodes
	for i := range nodes {
		if slices.Contains(existing, nodes[i].Node) {
			c.take(i)
		}
	}
	var chosen []kv.NodeID
	for len(chosen) < n {
		i := c.best(false)
		if i < 0 {
			break
		}
		c.take(i)
		chosen = append(chosen, nodes[i].Node)
	}
	return chosen
}

// chooser picks nodes for one partition at a time.
type chooser struct {
	nodes  []choice
	order  []int // indexes into nodes, sorted by ID or by ascending load
	taken  []int // indexes of the nodes chosen for the current partition
	counts []int // number of taken nodes in each domain, by domain number
	limit  int   // maximum number of voters in one failure domain
}

// newChooser returns a chooser whose order is by node ID.
func newChooser(nodes []choice, limit int) *chooser {
	c := &chooser{nodes: nodes, limit: limit, order: make([]int, len(nodes))}
	numbers := 0
	for i := range nodes {
		c.order[i] = i
		for _, p := range nodes[i].place {
			numbers = max(numbers, p+1)
		}
	}
	c.counts = make([]int, numbers)
	return c
}

// take adds node i to the current partition.
func (c *chooser) take(i int) {
	c.taken = append(c.taken, i)
	for _, p := range c.nodes[i].place {
		c.counts[p]++
	}
}

// clear resets the chooser for the next partition.
func (c *chooser) clear() {
	for _, i := range c.taken {
		for _, p := range c.nodes[i].place {
			c.counts[p]--
		}
	}
	c.taken = c.taken[:0]
}

// best returns the index of the best next node for the partition, or -1 if all nodes are taken.
// byLoad means that c.order is sorted by load, so the search can stop at the first node that shares
// no domain with the taken nodes. No later node can beat that one: none has a better spread, and
// all have more load.
func (c *chooser) best(byLoad bool) int {
	best := -1
	for _, i := range c.order {
		x := &c.nodes[i]
		if slices.Contains(c.taken, i) {
			continue
		}
		if byLoad && best >= 0 && x.Avoid && !c.nodes[best].Avoid {
			break
		}
		if best < 0 || c.better(x, &c.nodes[best]) {
			best = i
			if byLoad && c.counts[x.place[0]] == 0 {
				break
			}
		}
	}
	return best
}

// better reports whether x is a better choice than o. The criteria are, in order: not avoided, no
// majority in one domain, an unused domain, spread over the tiers from the coarsest, load, and ID.
func (c *chooser) better(x, o *choice) bool {
	if x.Avoid != o.Avoid {
		return o.Avoid
	}
	if d := c.excess(x) - c.excess(o); d != 0 {
		return d < 0
	}
	if d := c.shared(x.place, len(x.place)) - c.shared(o.place, len(o.place)); d != 0 {
		return d < 0
	}
	// The complete localities were compared above. Among equals, an unused region beats an unused
	// zone in a region that already has a replica.
	for depth := 1; len(c.taken) > 0 && depth < max(len(x.place), len(o.place)); depth++ {
		if d := c.shared(x.place, depth) - c.shared(o.place, depth); d != 0 {
			return d < 0
		}
	}
	return x.lighter(o) < 0
}

func (c *chooser) excess(x *choice) int {
	return x.excess(c.limit, func(tier int) int { return c.counts[x.place[tier]] })
}

// shared returns the number of taken nodes whose localities match place in the first depth tiers.
func (c *chooser) shared(place []int, depth int) int {
	return c.counts[place[min(depth, len(place))-1]]
}

// lighter compares two nodes by replica count, then by bytes, then by ID.
func (c *choice) lighter(o *choice) int {
	return cmp.Or(cmp.Compare(c.Replicas, o.Replicas), cmp.Compare(c.Bytes, o.Bytes), cmp.Compare(c.Node, o.Node))
}

// sortByLoad sorts the nodes by ascending load, with avoided nodes last.
func (c *chooser) sortByLoad() {
	slices.SortFunc(c.order, c.beforeByLoad)
}

func (c *chooser) beforeByLoad(i, j int) int {
	x, o := &c.nodes[i], &c.nodes[j]
	if x.Avoid != o.Avoid {
		if o.Avoid {
			return -1
		}
		return 1
	}
	return x.lighter(o)
}

// reposition restores the order after the load of node i has increased. All other nodes must
// already be in order.
func (c *chooser) reposition(i int) {
	at := slices.Index(c.order, i)
	behind := c.order[at+1:]
	n, _ := slices.BinarySearchFunc(behind, i, c.beforeByLoad)
	copy(c.order[at:], behind[:n])
	c.order[at+n] = i
}

// tiers returns the parts of a node's locality, coarsest first. A node without a locality gets a
// unique tier. That tier contains a comma, so it cannot match any part of a real locality.
func tiers(c Candidate) []string {
	var all []string
	for part := range strings.SplitSeq(c.Locality, ",") {
		part = strings.TrimSpace(part)
		if part != "" {
			all = append(all, part)
		}
	}
	if all == nil {
		return []string{"node," + strconv.FormatUint(uint64(c.Node), 10)}
	}
	return all
}

// Domains returns the number of distinct failure domains among the nodes.
func Domains(nodes []Candidate) int {
	var all []string
	for _, c := range nodes {
		all = append(all, strings.Join(tiers(c), ","))
	}
	slices.Sort(all)
	return len(slices.Compact(all))
}

// Voters returns the number of voters for a partition, given the target and the number of nodes. It
// rounds down to an odd number, because an even number survives no more failures than the odd
// number below it.
func Voters(want, nodes int) int {
	n := min(want, nodes)
	if n > 0 && n%2 == 0 {
		n--
	}
	return n
}

// Place chooses the nodes for count new partitions, with the given number of voters each, or fewer
// if there are not enough nodes. The first node of each list is the preferred leader. Each choice
// accounts for the replicas and leaders of the partitions placed before it.
func Place(nodes []Candidate, count, voters int) [][]kv.NodeID {
	voters = min(voters, len(nodes))
	c := newChooser(choices(nodes), minority(voters))
	markHome(c.nodes, voters, everyNode)
	c.sortByLoad()
	placed := make([][]kv.NodeID, 0, count)
	ids := make([]kv.NodeID, 0, count*voters)
	for range count {
		c.clear()
		for range voters {
			c.take(c.best(true))
		}
		first := 0
		for i := range c.taken {
			x, f := &c.nodes[c.taken[i]], &c.nodes[c.taken[first]]
			if !x.Avoid && x.Leaders < f.Leaders {
				first = i
			}
		}
		from := len(ids)
		for i, n := range c.taken {
			ids = append(ids, c.nodes[n].Node)
			if i == first {
				c.nodes[n].Leaders++
			}
			c.nodes[n].Replicas++
			c.reposition(n)
		}
		chosen := ids[from:len(ids):len(ids)]
		if len(chosen) > 0 {
			chosen[0], chosen[first] = chosen[first], chosen[0]
		}
		placed = append(placed, chosen)
	}
	return placed
}

// PreferredLeader returns the replica that should initially lead a new partition, which is its
// first replica.
func PreferredLeader(d *kv.Descriptor) kv.ReplicaID {
	if len(d.Replicas) == 0 {
		return 0
	}
	return d.Replicas[0].ID
}
