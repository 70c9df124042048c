package placement

import (
	"slices"
	"strconv"
	"strings"

	"github.com/kvd-db/kvd/kv"
)

// Exposure computes which losses of a single node or failure domain a cluster would survive. Call
// Add for each partition, and then Losses.
type Exposure struct {
	nodes   []Node // sorted by ID
	index   map[kv.NodeID]int
	domains []int  // scratch space: the current partition's voters per domain
	fatal   []bool // by domain number: some partition has no quorum without it
	needed  []bool // by node index: some partition has no quorum without it
	stopped bool   // some partition already has no quorum
}

// NewExposure returns an Exposure without partitions. voters is the target number of voters of a
// data partition.
func NewExposure(nodes []Node, voters int) *Exposure {
	e := &Exposure{
		nodes: slices.Clone(nodes), index: make(map[kv.NodeID]int, len(nodes)), needed: make([]bool, len(nodes)),
	}
	locate(e.nodes, voters)
	domains := 0
	for i := range e.nodes {
		e.index[e.nodes[i].Node] = i
		domains = max(domains, slices.Max(e.nodes[i].place)+1)
	}
	e.domains = make([]int, domains)
	e.fatal = make([]bool, domains)
	return e
}

// Add accounts for one partition. It returns the coarsest failure domain that holds a majority of
// the voters although the nodes allow a better placement, or "" if there is none.
func (e *Exposure) Add(d *kv.Descriptor, damaged []kv.ReplicaID) (crowded string) {
	present, liveVoters := make([]int, 0, 8), make([]int, 0, 8) // allocated on the stack
	voters := 0
	for _, r := range d.Replicas {
		if r.Role != kv.RoleVoter {
			continue
		}
		voters++
		if i, ok := e.index[r.Node]; ok && !e.nodes[i].lost() {
			present = append(present, i)
			if e.nodes[i].Liveness == kv.NodeLive && !slices.Contains(damaged, r.ID) {
				liveVoters = append(liveVoters, i)
			}
		}
	}
	// spare is the number of live voters that the partition can lose and keep its quorum. The loss
	// of a domain is fatal if it holds more than that.
	spare := len(liveVoters) - (voters/2 + 1)
	e.stopped = e.stopped || spare < 0
	for _, i := range liveVoters {
		e.needed[i] = e.needed[i] || spare == 0
	}
	e.visitAbove(liveVoters, spare, func(n *Node, tier int) { e.fatal[n.place[tier]] = true })
	e.visitAbove(present, minority(voters), func(n *Node, tier int) {
		if crowded == "" && tier >= n.home {
			crowded = n.domain(tier)
		}
	})
	return crowded
}

// AddLink accounts for a broken link, whose ends need one of the given live relays. The loss of a domain
// that also holds one of the ends does no further harm.
func (e *Exposure) AddLink(from, to kv.NodeID, relays []kv.NodeID) {
	var held []int
	for _, n := range relays {
		i, ok := e.index[n]
		if !ok {
			return
		}
		held = append(held, i)
	}
	e.needed[held[0]] = e.needed[held[0]] || len(held) == 1
	ends := slices.Concat(e.nodes[e.index[from]].place, e.nodes[e.index[to]].place)
	e.visitAbove(held, len(held)-1, func(n *Node, tier int) {
		e.fatal[n.place[tier]] = e.fatal[n.place[tier]] || !slices.Contains(ends, n.place[tier])
	})
}

// visitAbove calls visit for the domains that hold more than limit of the given nodes.
func (e *Exposure) visitAbove(nodes []int, limit int, visit func(n *Node, tier int)) {
	for _, i := range nodes {
		for tier, p := range e.nodes[i].place {
			e.domains[p]++
			if e.domains[p] > limit {
				visit(&e.nodes[i], tier)
			}
		}
	}
	for _, i := range nodes {
		for _, p := range e.nodes[i].place {
			e.domains[p] = 0
		}
	}
}

// domain returns the name of the node's domain at a tier.
func (n *Node) domain(tier int) string { return strings.Join(tiers(n.Candidate)[:tier+1], ",") }

// Losses lists which single losses the cluster would survive and which it would not. It returns one
// entry for nodes, and one for each named tier of the localities. It lists only live nodes, and
// domains that contain a live node.
func (e *Exposure) Losses() []kv.Losses {
	all := []kv.Losses{{Tier: kv.TierNode}}
	add := func(tier, name string, fatal bool) {
		i := slices.IndexFunc(all, func(l kv.Losses) bool { return l.Tier == tier })
		if i < 0 {
			i, all = len(all), append(all, kv.Losses{Tier: tier})
		}
		if fatal || e.stopped {
			all[i].Fatal = append(all[i].Fatal, name)
		} else {
			all[i].Survived = append(all[i].Survived, name)
		}
	}
	listed := make([]bool, len(e.fatal))
	for i := range e.nodes {
		n := &e.nodes[i]
		if n.Replaced || n.Liveness != kv.NodeLive {
			continue
		}
		add(kv.TierNode, "node "+strconv.FormatUint(uint64(n.Node), 10), e.needed[i])
		for tier, part := range slices.Backward(tiers(n.Candidate)) {
			if name, _, ok := strings.Cut(part, "="); ok && !listed[n.place[tier]] {
				listed[n.place[tier]] = true
				add(name, n.domain(tier), e.fatal[n.place[tier]])
			}
		}
	}
	return all
}
