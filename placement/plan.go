package placement

import (
	"cmp"
	"iter"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// Plan says what to do next, the most urgent first. Each partition gets one step at most.
func Plan(v *View) []Operator {
	p := newPlanner(v)
	p.repair()
	p.drain()
	p.splitBySize()
	if v.Gather {
		p.relieve()
		p.gather()
	}
	p.splitByLoad()
	if p.used.repairs == 0 {
		p.evacuate()
		p.freeDisks()
		// Balance waits for the moves that are needed anyway: they go to the lightest nodes, and may leave nothing to do.
		if p.used.evacuations == 0 && p.mayMove() && !p.spread() {
			p.balanceReplicas()
		}
	}
	p.balanceLeaders()
	p.sample()
	return p.operators
}

type planner struct {
	view      *View
	nodes     []Node // sorted by id; loads include what runs, and what the plan has done so far
	byID      map[kv.NodeID]*Node
	parts     []*partition      // that are led and not busy, by id
	places    map[string]*place // by locality
	meanBytes int64             // of a partition
	used      usage
	operators []Operator
}

// usage counts operators, running and planned, by the limit that they fall under.
type usage struct{ repairs, surplus, evacuations, replicaMoves, leaderMoves, drains, loadMoves, splits int }

// tally is what a plan works out about a node.
type tally struct {
	position
	requests      int          // a second, of all that it leads
	leads         []*partition // of planner.parts
	holds         []*partition // likewise, but only healthy ones of data
	incoming      int          // on their way to it
	incomingBytes int64
	outgoing      int            // replicas that are about to leave it
	refused       map[*Node]bool // nodes that had no replica for it
}

// partition is a Partition with what a plan works out about it.
type partition struct {
	*Partition
	id         kv.PartitionID
	leader     *Node
	voters     []*Node // but for lost ones
	liveVoters int     // of them, those on live nodes
	learners   int
	healthy    bool // as many voters as wanted, all sound, and no learner
	touched    bool // has an operator in this plan
}

func (part *partition) system() bool { return part.id == kv.SystemPartition }

// free reports whether a partition may be split, or a sound replica of it moved.
func (part *partition) changeable() bool { return !part.touched && !part.Paused }

func newPlanner(v *View) *planner {
	p := &planner{view: v, places: map[string]*place{}}
	p.addNodes()
	all := p.addPartitions()
	for _, o := range v.Running {
		if i, ok := slices.BinarySearchFunc(all, o.Partition, func(x partition, id kv.PartitionID) int { return cmp.Compare(x.id, id) }); ok {
			p.account(&all[i], o)
		}
	}
	return p
}

func (p *planner) addNodes() {
	p.nodes, p.byID = slices.Clone(p.view.Nodes), map[kv.NodeID]*Node{}
	voters := 0 // that partitions of data want
	if i := slices.IndexFunc(p.view.Partitions, func(x Partition) bool { return x.Descriptor.Partition != kv.SystemPartition }); i >= 0 {
		voters = p.view.Partitions[i].Want
	}
	locate(p.nodes, voters)
	for i := range p.nodes {
		n := &p.nodes[i]
		n.tally = tally{position: n.position, leads: make([]*partition, 0, n.Leaders), holds: make([]*partition, 0, n.Replicas)}
		p.byID[n.Node] = n
	}
}

// addPartitions returns all of them, by id.
func (p *planner) addPartitions() []partition {
	all := make([]partition, len(p.view.Partitions))
	replicas, bytes := 0, int64(0)
	for i := range all {
		x := &p.view.Partitions[i]
		all[i] = partition{Partition: x, id: x.Descriptor.Partition, leader: p.node(x.Leader)}
		replicas, bytes = replicas+len(x.Descriptor.Replicas), bytes+x.Bytes
	}
	slices.SortFunc(all, func(a, b partition) int { return cmp.Compare(a.id, b.id) })
	p.meanBytes = max(bytes/int64(max(len(all), 1)), meanBytesMin)
	p.parts = make([]*partition, 0, len(all))
	voters := make([]*Node, replicas) // one allocation for all
	for i := range all {
		part := &all[i]
		if part.leader == nil {
			continue
		}
		part.leader.requests += part.Load.Requests
		if n := len(part.Descriptor.Replicas); !part.Busy {
			part.voters, voters = voters[:0:n], voters[n:]
			p.addPartition(part)
		}
	}
	return all
}

func (p *planner) addPartition(part *partition) {
	for _, r := range part.Descriptor.Replicas {
		switch n := p.node(r.Node); {
		case r.Role == kv.RoleLearner:
			part.learners++
		case !part.lost(r, n):
			part.voters = append(part.voters, n)
			if n.Liveness == kv.NodeLive {
				part.liveVoters++
			}
		}
	}
	part.healthy = part.liveVoters == part.Want && len(part.Descriptor.Replicas) == part.Want
	p.parts, part.leader.leads = append(p.parts, part), append(part.leader.leads, part)
	if part.healthy && !part.system() {
		for _, n := range part.voters {
			n.holds = append(n.holds, part)
		}
	}
}

// node is nil for one that the registry does not have: it will not return.
func (p *planner) node(n kv.NodeID) *Node { return p.byID[n] }

func (p *planner) emit(part *partition, o Operator) {
	o.Partition = part.id
	p.operators = append(p.operators, o)
	p.account(part, o)
}

// account counts an operator as done, as far as the partition does not show it yet.
func (p *planner) account(part *partition, o Operator) {
	part.touched = true
	p.used.add(o)
	switch n := p.node(o.Node); o.Kind {
	case AddReplica, ReplaceReplica:
		part.addIncoming(n)
		part.addOutgoing(p.node(o.Old))
	case RemoveReplica:
		part.addOutgoing(n)
	case MoveLeader:
		if n != nil && part.leader != nil {
			n.Leaders++
			part.leader.Leaders--
		}
	}
}

func (part *partition) addIncoming(n *Node) {
	if n == nil {
		return
	}
	n.incoming, n.incomingBytes = n.incoming+1, n.incomingBytes+part.Bytes
	if _, has := part.Descriptor.ReplicaOn(n.Node); !has {
		n.Replicas, n.Bytes = n.Replicas+1, n.Bytes+part.Bytes
	}
}

func (part *partition) addOutgoing(n *Node) {
	if n == nil {
		return
	}
	n.outgoing++
	if _, has := part.Descriptor.ReplicaOn(n.Node); has {
		n.Replicas, n.Bytes = n.Replicas-1, n.Bytes-part.Bytes
	}
}

func (u *usage) add(o Operator) {
	switch {
	case o.Kind == Sample:
	case o.Kind == Split:
		u.splits++
	case o.Cause == ForDrain:
		u.drains++
	case o.Cause == ForLoad:
		u.loadMoves++
	case o.Kind == MoveLeader:
		u.leaderMoves++
	case o.Cause == ForRepair:
		u.repairs++
	case o.Cause == ForSurplus:
		u.surplus++
	case o.Cause == ForLeaving:
		u.evacuations++
	default:
		u.replicaMoves++
	}
}

// window is all of a list if it has no more than size entries; else that many, the next ones in each round.
func window(all []*partition, round, size int) iter.Seq[*partition] {
	return func(yield func(*partition) bool) {
		first := 0
		if len(all) > size {
			first = round * size
		}
		for i := range min(size, len(all)) {
			if !yield(all[(first+i)%len(all)]) {
				return
			}
		}
	}
}
