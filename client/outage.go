package client

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/internal/transport/linkmap"
	"github.com/kvd-db/kvd/kv"
)

// outage describes a cluster whose core has no leader. It combines the nodes' current reports about
// themselves with the last status they received from the core's leader.
type outage struct {
	*Local
	last    *kv.Status // most recent status that any node has cached, or nil
	answers map[kv.NodeID]*kv.NodeStatus
	reached map[kv.NodeID]bool // reachable from another node or from this client
}

// newOutage combines the responses of nodes. The result's Topology is nil if no node has a map.
func newOutage(all []nodeAnswer) *outage {
	x := &outage{Local: &Local{}, answers: map[kv.NodeID]*kv.NodeStatus{}, reached: map[kv.NodeID]bool{}}
	var newest time.Duration
	for _, a := range all {
		if age := a.mapAge(); a.topology != nil && (x.Topology == nil || age < newest) {
			x.Topology = a.topology
			newest = age
		}
		if s := a.last; s != nil && s.Stale && (x.last == nil || s.Age < x.last.Age) {
			x.last = s
		}
		if a.id != 0 && a.topology != nil {
			x.reached[a.id] = true
		}
		if n := a.node; n != nil && x.answers[n.Info.ID] == nil { // a seed may be a second address of a known node
			x.Nodes = append(x.Nodes, n)
			x.answers[n.Info.ID] = n
			x.reached[n.Info.ID] = true
			for _, p := range n.Peers {
				x.reached[p.Node] = x.reached[p.Node] || p.Reached
			}
		}
	}
	slices.SortFunc(x.Nodes, func(a, b *kv.NodeStatus) int { return cmp.Compare(a.Info.ID, b.Info.ID) })
	return x
}

// certain reports whether the responses prove that the core cannot elect a leader, because no voter
// that may be running can reach a majority.
func (x *outage) certain() bool {
	i := slices.IndexFunc(x.Topology.Partitions, func(p kv.PartitionInfo) bool {
		return p.Descriptor.Partition == kv.SystemPartition
	})
	if i < 0 || len(x.reached) == 0 { // only a seed has responded, and has not said which nodes it reaches
		return false
	}
	core := x.Topology.Partitions[i].Descriptor
	live, all := x.voters(core)
	if live <= all/2 {
		return true
	}
	for _, r := range core.Replicas {
		if r.Role != kv.RoleVoter || !x.reached[r.Node] {
			continue
		}
		a := x.answers[r.Node]
		if a == nil || len(a.Peers) == 0 { // it is unknown which peers this voter can reach
			return false
		}
		votes := 1
		for _, p := range a.Peers {
			if peer, ok := core.ReplicaOn(p.Node); ok && p.Reached && peer.Role == kv.RoleVoter {
				votes++
			}
		}
		if votes > all/2 {
			return false
		}
	}
	return true
}

// problem describes the outage and its remedy.
func (x *outage) problem() string {
	var silent []string
	for _, n := range x.Topology.Nodes {
		if !n.Replaced && !x.reached[n.ID] {
			silent = append(silent, fmt.Sprint(n.ID))
		}
	}
	if damaged := x.damagedCore(); len(silent) == 0 && len(damaged) > 0 && len(x.links().Unrelayed()) == 0 {
		return fmt.Sprintf(
			"the cluster's core has no leader, and its data is damaged or outdated on %s: put any newer data directory back, or see kvd recover if this lasts", nodesNamed(damaged))
	}
	if len(silent) == 0 && len(x.links().Unrelayed()) > 0 {
		return "the cluster's core has no leader: its nodes are running, but some cannot reach each other; repair the links that kvcli status names"
	}
	if len(silent) == 0 {
		return "the cluster's core has no leader: its nodes are electing one, or cannot reach each other"
	}
	return fmt.Sprintf(
		"the cluster's core has no leader, and %s cannot be reached: start the stopped nodes or repair the network", nodesNamed(silent))
}

// links returns the links of the nodes that have responded.
func (x *outage) links() linkmap.Map {
	m := linkmap.Map{}
	for _, n := range x.Nodes {
		m[n.Info.ID] = n.Peers
	}
	return m
}

// damagedCore returns the nodes that have stopped their replica of the core, and have no new one.
func (x *outage) damagedCore() (ids []string) {
	prefix := fmt.Sprintf("partition %d:", kv.SystemPartition)
	for _, n := range x.Nodes {
		if slices.ContainsFunc(n.Faulty, func(s string) bool { return strings.HasPrefix(s, prefix) }) &&
			!slices.ContainsFunc(n.Replicas, func(r kv.ReplicaStatus) bool {
				return r.Partition == kv.SystemPartition
			}) {
			ids = append(ids, fmt.Sprint(n.Info.ID))
		}
	}
	return ids
}

// err returns the error that accompanies a stale result.
func (x *outage) err() error {
	age, stale := x.Topology.Age, "this result is stale"
	if age != 0 {
		stale += fmt.Sprintf(" (last confirmed %v ago)", age.Round(100*time.Millisecond))
	}
	return &StaleError{
		Age:   age,
		cause: (&kv.Error{Kind: kv.Unavailable, Late: true}).WithMessage("%s; %s", x.problem(), stale),
	}
}

func nodesNamed(ids []string) string {
	switch len(ids) {
	case 0:
		return "no node"
	case 1:
		return "node " + ids[0]
	}
	return "nodes " + strings.Join(ids, ", ")
}

// OutageStatus returns the status that Admin.Status derives from the same reports of nodes while the core
// has no leader.
func (internal) OutageStatus(t *kv.Topology, nodes []*kv.NodeStatus) *kv.Status {
	answers := []nodeAnswer{{topology: t}}
	for _, n := range nodes {
		answers = append(answers, nodeAnswer{node: n})
	}
	return newOutage(answers).status()
}

// status approximates the status that the core's leader would report.
func (x *outage) status() *kv.Status {
	s := &kv.Status{ClusterID: x.Topology.ClusterID, Unhealthy: []string{x.problem()}, Stale: true, Age: x.Topology.Age}
	reported := map[kv.NodeID]kv.NodeReport{}
	if x.last != nil {
		s.Version = x.last.Version
		for _, r := range x.last.Nodes {
			reported[r.Info.ID] = r
		}
	}
	leaders := map[kv.NodeID]int{}
	for _, p := range x.Topology.Partitions {
		leader := x.leader(p.Descriptor)
		leaders[leader]++
		s.Partitions.Total++
		switch live, voters := x.voters(p.Descriptor); {
		case live <= voters/2:
			s.Partitions.Unavailable++
		case leader == 0:
			s.Partitions.Unknown++
		case live < voters:
			s.Partitions.UnderReplicated++
		}
	}
	for _, n := range x.Topology.Nodes {
		r := reported[n.ID]
		r.Info = n
		r.Leaders = leaders[n.ID]
		r.LastHeard = -1
		switch {
		case r.Liveness == kv.NodeRemoved:
		case n.Replaced:
			r.Liveness = kv.NodeReplaced
		case x.reached[n.ID]:
			r.Liveness = kv.NodeLive
			r.LastHeard = 0
		case r.Liveness != kv.NodeDead: // only the core's leader declares a node dead
			r.Liveness = kv.NodeSuspected
		}
		if a := x.answers[n.ID]; a != nil {
			r.Replicas = len(a.Replicas)
			s.Unhealthy = append(s.Unhealthy, x.describePeers(a))
		}
		s.Nodes = append(s.Nodes, r)
	}
	s.Unhealthy = append(s.Unhealthy, linkmap.Describe(x.links().Broken())...)
	return s
}

// describePeers returns a sentence that lists the peers a node can and cannot reach.
func (x *outage) describePeers(a *kv.NodeStatus) string {
	var up, down []string
	for _, p := range a.Peers {
		if p.Reached {
			up = append(up, fmt.Sprint(p.Node))
		} else {
			down = append(down, fmt.Sprint(p.Node))
		}
	}
	said := fmt.Sprintf("node %d at %s responds", a.Info.ID, a.Info.Address)
	if len(a.Peers) > 0 {
		said += ", and reaches " + nodesNamed(up)
	}
	if len(up) > 0 && len(down) > 0 {
		said += ", but not " + nodesNamed(down)
	}
	return said
}

// voters returns the number of a partition's reachable voters, and of all its voters.
func (x *outage) voters(d *kv.Descriptor) (live, all int) {
	for _, r := range d.Replicas {
		if r.Role != kv.RoleVoter {
			continue
		}
		all++
		if x.reached[r.Node] {
			live++
		}
	}
	return live, all
}

// leader returns the node that reports itself as the partition's leader. It returns 0 if there is
// none, or if no majority of the voters is reachable.
func (x *outage) leader(d *kv.Descriptor) kv.NodeID {
	if live, all := x.voters(d); live <= all/2 {
		return 0
	}
	for _, r := range d.Replicas {
		a := x.answers[r.Node]
		if a == nil {
			continue
		}
		for i := range a.Replicas {
			if s := &a.Replicas[i]; s.Partition == d.Partition && s.Role == "leader" {
				return r.Node
			}
		}
	}
	return 0
}

// topology returns the map of one keyspace, or of all keyspaces if the name is empty.
func (x *outage) topology(keyspace string) *kv.Topology {
	t := *x.Topology
	t.Keyspaces = nil
	t.Partitions = nil
	t.CoreLeader = 0
	t.Stale = true
	wanted := map[kv.KeyspaceID]bool{}
	for _, k := range x.Topology.Keyspaces {
		if keyspace == "" || k.Name == keyspace {
			t.Keyspaces = append(t.Keyspaces, k)
			wanted[k.ID] = true
		}
	}
	for _, p := range x.Topology.Partitions {
		if keyspace == "" || wanted[p.Descriptor.Keyspace] {
			p.Leader = x.leader(p.Descriptor)
			p.Detail = &kv.PartitionDetail{Trouble: x.trouble(p.Descriptor)}
			t.Partitions = append(t.Partitions, p)
		}
	}
	return &t
}

// trouble describes the problem of a partition, or returns "" if it is healthy.
func (x *outage) trouble(d *kv.Descriptor) string {
	if live, all := x.voters(d); live < all {
		return fmt.Sprintf("%d of its %d voters can be reached", live, all)
	}
	if x.leader(d) == 0 {
		return "it has no leader"
	}
	return ""
}
