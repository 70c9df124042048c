package placement

import (
	"fmt"
	"slices"
	"strings"
)

// finding counts the partitions to which one piece of advice applies, and describes the first.
type finding struct {
	count int
	first *partition
	cause string
}

func (f *finding) add(part *partition, cause func() string) {
	f.count++
	if f.first == nil {
		f.first = part
		f.cause = cause()
	}
}

// subject names the partitions.
func (f *finding) subject() string {
	name := fmt.Sprintf("partition %d", f.first.id)
	if f.first.system() {
		name = "the core"
	}
	if f.count > 1 {
		return fmt.Sprintf("%s and %d more", name, f.count-1)
	}
	return name
}

// advise describes the leaders that are badly placed, and the preferences that cannot be met.
func (p *planner) advise() (advice []string) {
	if !p.ranked {
		return nil
	}
	for _, prefix := range p.view.Prefer {
		if !slices.ContainsFunc(p.nodes, func(n Node) bool { return !n.Replaced && hasPrefix(n.Locality, prefix) }) {
			advice = append(advice, fmt.Sprintf(
				"--prefer-leaders %q matches no node: give the first tiers of a locality that kvcli nodes shows", strings.Join(prefix, ",")))
		}
	}
	var distant, outside, voterless finding
	available := slices.ContainsFunc(p.nodes, func(n Node) bool { return n.preference > 0 && n.eligible() })
	for _, part := range p.parts {
		switch to := p.betterLeader(part); {
		case to == nil || part.touched && !part.system():
		case to.preference > part.leader.preference:
			outside.add(part, func() string { return part.returnReason(to) + "; " + part.obstacle(to) })
		default:
			distant.add(part, func() string { return part.describeDistances(to) + "; " + part.obstacle(to) })
		}
		if available && part.healthy &&
			!slices.ContainsFunc(part.voters, func(n *Node) bool { return n.preference > 0 }) {
			voterless.add(part, func() string { return "move a replica there with kvcli move-replica" })
		}
	}
	for _, x := range []struct {
		finding
		text string
	}{
		{distant, "commits are slow because of a distant leader"},
		{outside, "the leader is not in the preferred locality"},
		{voterless, "no voter is in a locality of --prefer-leaders"},
	} {
		if x.count > 0 {
			advice = append(advice, fmt.Sprintf("%s: %s: %s", x.subject(), x.text, x.cause))
		}
	}
	return advice
}

// obstacle says why the leader has not moved to a better voter yet.
func (part *partition) obstacle(to *Node) string {
	switch {
	case to.Draining || to.Leaving:
		return fmt.Sprintf("node %d is drained or leaving, so it leads nothing", to.Node)
	case to.Full:
		return fmt.Sprintf("free some space on the disk of node %d", to.Node)
	case to.Resting:
		return fmt.Sprintf("the leader moves when node %d has recovered from its slow disk or network", to.Node)
	case slices.Contains(part.Unready, to.Node):
		return fmt.Sprintf("node %d has failed to take over; see kvcli events for the cause", to.Node)
	case part.HoldDown > SystemHoldDownMin:
		return fmt.Sprintf("the leader has not stayed after earlier moves, so the next one waits: "+
			"check that node %d keeps running, and that all nodes have the same --prefer-leaders", to.Node)
	}
	return "the leader moves within about a minute"
}
