package linkmap

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kvd-db/kvd/kv"
)

const (
	// sentencesMax leaves room for other problems among the few that a node may report.
	sentencesMax = 6
	namesMax     = 8 // node IDs in one list
)

// group is a set of broken links that one sentence describes.
type group struct {
	hub       kv.NodeID // the end that the links share
	direction direction
	via       kv.NodeID
}

type direction uint8

const (
	bothWays direction = iota
	fromHub
	toHub
)

// Describe returns a few sentences that name the links by their ends and their relay. Links that
// share an end are combined, and those without a relay come first.
func Describe(links []Link) (sentences []string) {
	broken, degree := map[Link]bool{}, map[kv.NodeID]int{}
	for _, l := range links {
		broken[l] = true
		degree[l.From]++
		degree[l.To]++
	}
	var groups []group
	ends := map[group][]kv.NodeID{}
	for _, l := range links {
		// The end with more broken links is the hub, so that a node that is cut off from many
		// others takes one sentence. A link that is broken both ways is counted once.
		g, end := group{l.From, fromHub, l.Via}, l.To
		if degree[l.To] > degree[l.From] {
			g, end = group{l.To, toHub, l.Via}, l.From
		}
		if broken[Link{From: l.To, To: l.From, Via: l.Via}] {
			if l.From > l.To {
				continue
			}
			g.direction = bothWays
		}
		if ends[g] == nil {
			groups = append(groups, g)
		}
		ends[g] = append(ends[g], end)
	}
	slices.SortStableFunc(groups, func(a, b group) int { return int(min(a.via, 1)) - int(min(b.via, 1)) })
	omitted := 0
	for i, g := range groups {
		if i < sentencesMax {
			sentences = append(sentences, g.describe(ends[g]))
		} else {
			omitted += len(ends[g])
		}
	}
	if omitted > 0 {
		sentences = append(sentences, fmt.Sprintf("further broken links: %d; the metrics kvd_peer_up and kvd_peer_relay show all", omitted))
	}
	return sentences
}

func (g group) describe(ends []kv.NodeID) string {
	const remedy = "check the network and the firewalls between these nodes"
	slices.Sort(ends)
	which := fmt.Sprintf("between node %d and %s", g.hub, Named(ends))
	switch g.direction {
	case fromHub:
		which = fmt.Sprintf("from node %d to %s", g.hub, Named(ends))
	case toHub:
		which = fmt.Sprintf("from %s to node %d", Named(ends), g.hub)
	}
	subject := fmt.Sprintf("the link %s is broken", which)
	if len(ends) > 1 {
		subject = fmt.Sprintf("the links %s are broken", which)
	}
	if g.via == 0 {
		return subject + ", and no node relays the traffic: requests may fail; " + remedy + ", and their logs"
	}
	return fmt.Sprintf("%s, so node %d relays the traffic: requests still succeed; %s", subject, g.via, remedy)
}

// Named returns a phrase such as "node 2" or "nodes 2, 3". It shortens a long list.
func Named(nodes []kv.NodeID) string {
	if len(nodes) == 1 {
		return fmt.Sprint("node ", nodes[0])
	}
	var ids []string
	for _, id := range nodes[:min(len(nodes), namesMax)] {
		ids = append(ids, fmt.Sprint(id))
	}
	if more := len(nodes) - namesMax; more > 0 {
		return fmt.Sprintf("nodes %s and %d more", strings.Join(ids, ", "), more)
	}
	return "nodes " + strings.Join(ids, ", ")
}
