package placement

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Plan returns the next steps for the cluster, most urgent first. Each partition gets at most one
// step. Plan also returns advice for the operator about badly placed leaders. The order of the
// calls is their priority: a step marks its partition as touched and uses up limits, and the later
// ones plan as if it had completed.
func Plan(v *View) (steps []Operator, advice []string) {
	p := newPlanner(v)
	p.repair()
	p.drain()
	p.returnLeaders()
	p.splitBySize()
	p.relieve()
	p.shedLeaders()
	if v.Gather {
		p.gather()
	}
	p.splitByLoad()
	if p.used.repairs == 0 {
		p.evacuate()
		p.freeDisks()
		// Balancing waits for the mandatory moves. They go to the lightest nodes, and may make
		// balancing unnecessary.
		if p.used.evacuations == 0 && p.mayMove() && !p.spread() {
			p.shedReplicas()
			p.splitByWork()
			p.balanceReplicas()
		}
	}
	p.balanceLeaders()
	p.sample()
	return p.operators, p.advise()
}

type planner struct {
	view      *View
	nodes     []Node // sorted by ID; loads include running and planned operators
	byID      map[kv.NodeID]*Node
	oracle    *Node             // the node that leads the core; nil if unknown
	parts     []*partition      // partitions that have a leader and are not busy, by ID
	places    map[string]*place // cache of the localities from which clients write
	meanBytes int64             // mean partition size
	ranked    bool              // there are regions or preferences (regions.go)
	load      workload
	used      usage
	operators []Operator
}

// usage counts the running and planned operators that fall under each limit.
type usage struct {
	repairs, surplus, evacuations, replicaMoves, leaderMoves, drains, returns, loadMoves, splits int
}

// tally holds the values that a plan computes for a node.
type tally struct {
	position
	burden
	preference    int          // see Preferences.Of
	region        string       // see namedRegion
	requests      int          // requests per second, over all partitions that the node leads
	leads         []*partition // the partitions in planner.parts that the node leads
	holds         []*partition // the healthy data partitions in planner.parts that it holds
	incoming      int          // replicas being copied to the node
	incomingBytes int64
	outgoing      int            // replicas about to leave the node
	refused       map[*Node]bool // nodes that had no suitable replica for this node
}

// partition extends a Partition with the values that a plan computes for it.
type partition struct {
	*Partition
	id         kv.PartitionID
	leader     *Node
	voters     []*Node // excludes lost voters
	liveVoters int     // number of voters on live nodes
	learners   int
	healthy    bool // the target number of voters, all live, and no other replicas
	touched    bool // has an operator in this plan
	lingers    bool // drain has left its leader on a leaving node, for evacuate to move

	distances []time.Duration // of each voter from a majority; nil if all nodes are close together
	unsuited  []*Node         // voters to which no optional step may move the leader
}

func (part *partition) system() bool { return part.id == kv.SystemPartition }

// changeable reports whether the partition may be split, or have a healthy replica moved.
func (part *partition) changeable() bool { return !part.touched && !part.Paused }

func newPlanner(v *View) *planner {
	p := &planner{view: v, places: map[string]*place{}}
	p.addNodes()
	all := p.addPartitions()
	p.weigh(all)
	p.rankVoters()
	for _, o := range v.Running {
		if i, ok := slices.BinarySearchFunc(all, o.Partition,
			func(x partition, id kv.PartitionID) int { return cmp.Compare(x.id, id) }); ok {
			p.account(&all[i], o)
		}
	}
	return p
}

func (p *planner) addNodes() {
	p.nodes = slices.Clone(p.view.Nodes)
	p.byID = map[kv.NodeID]*Node{}
	locate(p.nodes, fewestVoters(p.view.Partitions))
	for i := range p.nodes {
		n := &p.nodes[i]
		n.tally = tally{
			position: n.position, leads: make([]*partition, 0, n.Leaders), holds: make([]*partition, 0, n.Replicas),
		}
		p.byID[n.Node] = n
	}
}

// addPartitions fills p.parts. It returns all partitions sorted by ID, including busy and
// leaderless ones.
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
	voters := make([]*Node, replicas) // one allocation for all partitions
	for i := range all {
		part := &all[i]
		if part.leader == nil {
			continue
		}
		if part.system() {
			p.oracle = part.leader
		}
		part.leader.requests += part.Load.Requests
		if n := len(part.Descriptor.Replicas); !part.Busy {
			part.voters = voters[:0:n]
			voters = voters[n:]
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
	p.parts = append(p.parts, part)
	part.leader.leads = append(part.leader.leads, part)
	if part.healthy && !part.system() {
		for _, n := range part.voters {
			n.holds = append(n.holds, part)
		}
	}
}

// node returns a node by ID. It returns nil for an unregistered node, which will never come back.
func (p *planner) node(n kv.NodeID) *Node { return p.byID[n] }

func (p *planner) emit(part *partition, o Operator) {
	o.Partition = part.id
	p.operators = append(p.operators, o)
	p.account(part, o)
}

// account updates the planner's counts as if an operator had completed. It skips changes that the
// partition's descriptor already shows.
func (p *planner) account(part *partition, o Operator) {
	part.touched = true
	p.used.add(o)
	p.accountWork(part, o)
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
	n.incoming = n.incoming + 1
	n.incomingBytes = n.incomingBytes + part.Bytes
	if _, has := part.Descriptor.ReplicaOn(n.Node); !has {
		n.Replicas = n.Replicas + 1
		n.Bytes = n.Bytes + part.Bytes
	}
}

func (part *partition) addOutgoing(n *Node) {
	if n == nil {
		return
	}
	n.outgoing++
	if _, has := part.Descriptor.ReplicaOn(n.Node); has {
		n.Replicas = n.Replicas - 1
		n.Bytes = n.Bytes - part.Bytes
	}
}

func (u *usage) add(o Operator) {
	switch {
	case o.Kind == Sample:
	case o.Kind == Split:
		u.splits++
	case o.Cause == ForDrain:
		u.drains++
	case o.Cause == ForRegion:
		u.returns++
	case o.Cause == ForLoad && o.Kind == MoveLeader:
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

// window iterates over at most size entries of all. If the list is longer, each round continues
// where the previous round stopped.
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
