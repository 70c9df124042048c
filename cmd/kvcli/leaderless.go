package main

import (
	"context"
	"fmt"
	"time"

	"github.com/kvd-db/kvd/cmd/kvcli/store"
	"github.com/kvd-db/kvd/kv"
)

// coreTimeout is how long the leader of the cluster's core may take to answer, longer than an election lasts and than
// some nodes that are gone take to be passed over: then the nodes are asked for what they know by themselves. Who gives
// more time than usual, by --timeout, wants to wait for the core, and localTime is kept for the nodes.
const (
	coreTimeout = 4 * time.Second
	localTime   = 2 * time.Second
)

// leaderless is a cluster whose core has no leader, as far as its nodes can tell.
type leaderless struct {
	*store.Local
	answers map[kv.NodeID]*kv.NodeStatus
	reached map[kv.NodeID]bool // by another node, or by this program
}

// askCore asks the core. If that has no leader it returns what the nodes know instead.
func askCore[T any](ctx context.Context, s store.Store, ask func(context.Context) (T, error)) (T, *leaderless, error) {
	timeout := coreTimeout
	if end, ok := ctx.Deadline(); ok {
		left := time.Until(end)
		if timeout = min(timeout, left/2); left > timeoutDefault {
			timeout = left - localTime
		}
	}
	soon, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	a, err := ask(soon)
	if k := kv.KindOf(err); err == nil || ctx.Err() != nil || k != kv.Unavailable && k != kv.Timeout && k != kv.NotLeader {
		return a, nil, err
	}
	local, bad := s.Local(ctx)
	if bad != nil {
		return a, nil, err
	}
	return a, newLeaderless(local), nil
}

func newLeaderless(l *store.Local) *leaderless {
	x := &leaderless{Local: l, answers: map[kv.NodeID]*kv.NodeStatus{}, reached: map[kv.NodeID]bool{}}
	for _, n := range l.Nodes {
		x.answers[n.Info.ID], x.reached[n.Info.ID] = n, true
		for _, p := range n.Peers {
			x.reached[p.Node] = x.reached[p.Node] || p.Reached
		}
	}
	return x
}

// err says what is wrong and what to do.
func (x *leaderless) err() error {
	var silent []string
	for _, n := range x.Topology.Nodes {
		if !n.Replaced && !x.reached[n.ID] {
			silent = append(silent, fmt.Sprint(n.ID))
		}
	}
	if len(silent) == 0 {
		return kv.Errorf(kv.Unavailable, "the cluster's core has no leader: its nodes are electing one, or cannot reach each other")
	}
	return kv.Errorf(kv.Unavailable, "the cluster's core has no leader, and nobody reaches %s: start what does not run, or mend the network", nodesNamed(silent))
}

// status is the cluster as its leader would tell it. Nobody can call a node dead now.
func (x *leaderless) status() *kv.Status {
	s := &kv.Status{ClusterID: x.Topology.ClusterID, Unhealthy: []string{kv.AsError(x.err()).Message}}
	for _, n := range x.Topology.Nodes {
		r := kv.NodeReport{Info: n, Liveness: kv.NodeSuspected, LastHeard: lastHeardUnknown}
		switch {
		case n.Replaced:
			r.Liveness = kv.NodeReplaced
		case x.reached[n.ID]:
			r.Liveness, r.LastHeard = kv.NodeLive, 0
		}
		if a := x.answers[n.ID]; a != nil {
			r.Replicas = len(a.Replicas)
			s.Unhealthy = append(s.Unhealthy, x.hears(a))
		}
		s.Nodes = append(s.Nodes, r)
	}
	for i := range x.Topology.Partitions {
		d := x.Topology.Partitions[i].Descriptor
		s.Partitions.Total++
		switch live, voters := x.voters(d); {
		case live <= voters/2:
			s.Partitions.Unavailable++
		case x.leader(d) == 0:
			s.Partitions.Unknown++
		case live < voters:
			s.Partitions.UnderReplicated++
		}
		if l := x.leader(d); l != 0 {
			for j := range s.Nodes {
				if s.Nodes[j].Info.ID == l {
					s.Nodes[j].Leaders++
				}
			}
		}
	}
	return s
}

// hears is a sentence on which nodes another one reaches.
func (x *leaderless) hears(a *kv.NodeStatus) string {
	var up, down []string
	for _, p := range a.Peers {
		if p.Reached {
			up = append(up, fmt.Sprint(p.Node))
		} else {
			down = append(down, fmt.Sprint(p.Node))
		}
	}
	said := fmt.Sprintf("node %d at %s answers", a.Info.ID, a.Info.Address)
	if len(a.Peers) > 0 {
		said += ", and reaches " + nodesNamed(up)
	}
	if len(up) > 0 && len(down) > 0 {
		said += ", but not " + nodesNamed(down)
	}
	return said
}

// voters counts the voters of a partition, and those on nodes that somebody reaches.
func (x *leaderless) voters(d *kv.Descriptor) (live, all int) {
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

// leader is who leads a partition by its own account; 0 if nobody says so, or most voters are gone.
func (x *leaderless) leader(d *kv.Descriptor) kv.NodeID {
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

// topology is the map of one keyspace, or of all for the empty name.
func (x *leaderless) topology(keyspace string) *kv.Topology {
	t := *x.Topology
	t.Keyspaces, t.Partitions = nil, nil
	wanted := map[kv.KeyspaceID]bool{}
	for _, k := range x.Topology.Keyspaces {
		if keyspace == "" || k.Name == keyspace {
			t.Keyspaces, wanted[k.ID] = append(t.Keyspaces, k), true
		}
	}
	for _, p := range x.Topology.Partitions {
		if keyspace == "" || wanted[p.Descriptor.Keyspace] {
			p.Leader, p.Detail = x.leader(p.Descriptor), &kv.PartitionDetail{Trouble: x.trouble(p.Descriptor)}
			t.Partitions = append(t.Partitions, p)
		}
	}
	return &t
}

// trouble is what is wrong with a partition; empty: nothing.
func (x *leaderless) trouble(d *kv.Descriptor) string {
	if live, all := x.voters(d); live < all {
		return fmt.Sprintf("%d of its %d voters can be reached", live, all)
	}
	if x.leader(d) == 0 {
		return "it has no leader"
	}
	return ""
}
