package placement

import (
	"cmp"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// A partition survives the loss of a failure domain that holds a minority of its voters. Every
// prefix of a locality is a domain: "region=x" as well as "region=x,zone=y". Placement limits each
// domain to a minority (rule Z1 of docs/design/placement.md). If a majority is unavoidable, all
// partitions put it in the same domain, the home domain (rule Z2).

// minority returns the maximum number of a partition's voters that one domain may hold. It is at
// least 1, to allow for a partition with a single voter.
func minority(voters int) int { return max(voters/2, 1) }

// position locates a node in the failure domains. Domain numbers are valid only within one list of
// nodes.
type position struct {
	// place[i] is the number of the domain formed by the first i+1 tiers of the node's locality.
	place []int
	// home is the number of the node's domains, starting with the coarsest, that may hold a
	// majority of a partition's voters.
	home int
}

// excess returns the number of the node's domains in which one more voter would exceed limit. held
// returns the current number of voters in the node's domain at a tier.
func (p *position) excess(limit int, held func(tier int) int) (n int) {
	for tier := p.home; tier < len(p.place) && held(tier) >= limit; tier++ {
		n++
	}
	return n
}

// shares returns the number of leading tiers that the node has in common with place.
func (p *position) shares(place []int) (n int) {
	for n < min(len(p.place), len(place)) && p.place[n] == place[n] {
		n++
	}
	return n
}

// capacity returns how many voters, up to the given number, the usable nodes can hold without
// exceeding any domain's limit. Domains are nested, so a greedy choice finds the maximum.
func capacity(nodes []choice, voters int, usable func(*choice) bool) (n int) {
	held := map[int]int{}
	for i := 0; i < len(nodes) && n < voters; i++ {
		x := &nodes[i]
		if usable(x) && x.excess(minority(voters), func(tier int) int { return held[x.place[tier]] }) == 0 {
			n++
			for _, p := range x.place {
				held[p]++
			}
		}
	}
	return n
}

// markHome decides which domains may hold a majority. None may if the usable nodes can place the
// voters of a data partition without one. Otherwise it picks the coarsest domain that suffices.
// Ties go to the preferred domain, and then to the one with the most core voters, so that all
// partitions depend on the same domain, and nodes that join elsewhere do not change the choice.
func markHome(nodes []choice, voters int, usable func(*choice) bool) {
	voters = max(3, Voters(voters, len(slices.DeleteFunc(slices.Clone(nodes), func(c choice) bool {
		return !usable(&c)
	}))))
	// suffices marks the given domains as home, and reports whether the voters then fit. The loop
	// below ends on a call with the best domains, which leaves their marks in place.
	suffices := func(domains ...[]int) bool {
		for i := range nodes {
			nodes[i].home = 0
			for _, d := range domains {
				nodes[i].home = max(nodes[i].home, nodes[i].shares(d))
			}
		}
		return capacity(nodes, voters, usable) == voters
	}
	var best [][]int
	for depth := 1; !suffices(best...); depth++ {
		domains, most := domainsAt(nodes, depth), homeScore{}
		if domains == nil { // With fewer than three usable nodes there is nothing to choose.
			for i := range nodes {
				nodes[i].home = len(nodes[i].place)
			}
			return
		}
		for _, d := range domains {
			c := homeScoreOf(nodes, d)
			switch order := cmp.Or(cmp.Compare(c.preferred, most.preferred), cmp.Compare(c.core, most.core),
				cmp.Compare(c.replicas, most.replicas)); {
			case order < 0 || !suffices(d):
			case order > 0:
				best, most = [][]int{d}, c
			default:
				best = append(best, d)
			}
		}
	}
}

// domainsAt returns the domains that have exactly depth tiers.
func domainsAt(nodes []choice, depth int) (all [][]int) {
	seen := map[int]bool{}
	for i := range nodes {
		if place := nodes[i].place; len(place) >= depth && !seen[place[depth-1]] {
			seen[place[depth-1]] = true
			all = append(all, place[:depth])
		}
	}
	return all
}

// homeScore ranks the candidates for the home domain, the failure domain that may hold a majority
// of voters, by preference and by their number of core voters. The number of replicas breaks ties,
// which occur while the core has an even number of voters.
type homeScore struct{ preferred, core, replicas int }

func homeScoreOf(nodes []choice, domain []int) (c homeScore) {
	for i := range nodes {
		if n := &nodes[i]; n.shares(domain) == len(domain) {
			c.preferred = max(c.preferred, n.Home)
			c.replicas += n.Replicas
			if n.Core {
				c.core++
			}
		}
	}
	if c.core == 0 {
		return homeScore{preferred: c.preferred}
	}
	return c
}

func everyNode(*choice) bool { return true }

func notAvoided(c *choice) bool { return !c.Avoid }

// fewestVoters returns the lowest target of any data partition, or 0 if there is none. It selects the
// home domain, so that a keyspace with five replicas does not weaken those with three.
func fewestVoters(all []Partition) (fewest int) {
	for i := range all {
		if x := &all[i]; (fewest == 0 || x.Want < fewest) && x.Descriptor.Partition != kv.SystemPartition {
			fewest = x.Want
		}
	}
	return fewest
}

// locate sorts the nodes by ID and sets their positions. Lost and leaving nodes are ignored in
// choosing the home domain, and have Avoid set in the result.
func locate(nodes []Node, voters int) []choice {
	slices.SortFunc(nodes, func(a, b Node) int { return cmp.Compare(a.Node, b.Node) })
	candidates := make([]Candidate, len(nodes))
	for i := range nodes {
		candidates[i] = nodes[i].Candidate
		candidates[i].Avoid = nodes[i].lost() || nodes[i].Leaving
	}
	all := choices(candidates)
	markHome(all, voters, notAvoided)
	for i := range all {
		nodes[i].position = all[i].position
	}
	return all
}

// SafeVoters returns the largest odd number of voters, up to want, that the nodes can hold safely.
// A placement is safe if it puts no majority in a failure domain whose loss a partition with base
// voters would survive. Nodes with Avoid take no voter, but their domains count as available. The
// result is 1 if three voters do not fit.
func SafeVoters(nodes []Node, base, want int) int {
	nodes = slices.Clone(nodes)
	all := locate(nodes, base)
	for i := range all {
		all[i].Avoid = all[i].Avoid || nodes[i].Avoid
	}
	for n := Voters(want, len(all)); n > 1; n -= 2 {
		if capacity(all, n, notAvoided) == n {
			return n
		}
	}
	return 1
}
