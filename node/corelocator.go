package node

import (
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// A node that holds no replica of the system partition (the sixth and later ones, or one
// whose replica is damaged) has to find the core's leader: it asks one node after the other until
// somebody grants, or says who leads (rule L78). So does a node whose replica may have been removed without knowing it (L79).
// Only loop 0 asks; the others get it from there (CoreLeader).

// CoreHint tells who leads the core, as far as the sender knows; 0 = it does not.
type CoreHint struct{ Leader kv.NodeID }

// Registry is the node registry, from the core's leader to nodes without the core's state, and to those that it does not hear.
type Registry struct{ Nodes []kv.NodeInfo }

// coreLocator knows which node leads the cluster's core, or looks for it.
type coreLocator struct {
	loop     *loop
	draws    *draws
	presumed kv.NodeID     // the leader, asked next; may be a guess; in loops other than 0 what loop 0 said
	answered bool          // the presumed one has answered as the leader: it is no guess
	tried    kv.NodeID     // how far the search has come, whatever hints have said meanwhile; 0: it has not begun
	term     kv.Term       // of the core, as loop 0 said
	contact  kv.Instant    // when the newest word of the core came, or when it was asked for
	nodes    []kv.NodeInfo // sorted by id
	// leaderless is since when this node's own replica of the system partition has known no leader; 0: it knows one, or there is no replica.
	leaderless     kv.Instant
	distrustedTerm kv.Term    // that replica's leader in this term has said that it leads no more, or grants nothing
	sent           CoreLeader // to the other loops
}

const (
	coreSilence = kv.Instant(time.Second)
	// orphanedAfter is longer than any election takes.
	orphanedAfter = kv.Instant(10 * time.Second)
)

// isMember reports whether this node has the core's state itself.
func (o *coreLocator) isMember() bool {
	return o.loop.replicas[kv.SystemPartition] != nil && !o.orphaned()
}

// orphaned reports whether this node's replica of the system partition has been without a leader for so long that its state is of no use.
func (o *coreLocator) orphaned() bool { return o.leaderlessFor(orphanedAfter) }

func (o *coreLocator) leaderlessFor(d kv.Instant) bool {
	return o.leaderless != 0 && o.loop.now-o.leaderless >= d
}

// byReplica is the leader that this node's replica of the system partition knows, and whether to go by that. Nobody speaks to a replica
// that was removed. If it has missed that, it keeps its last leader for as long as that one's node lives, and has none afterwards.
func (o *coreLocator) byReplica() (leader kv.NodeID, trusted bool) {
	switch r := o.loop.replicas[kv.SystemPartition]; {
	case r == nil:
		return 0, false
	case r.group.Leads():
		return o.loop.id.Node, true
	case r.group.LeaderNode() == 0:
		return 0, !o.leaderlessFor(coreSilence)
	default:
		return r.group.LeaderNode(), r.group.Term() != o.distrustedTerm
	}
}

// noteLeaderless notes since when the replica of the system partition has known no leader.
func (o *coreLocator) noteLeaderless() {
	r := o.loop.replicas[kv.SystemPartition]
	switch {
	case r == nil || r.group.LeaderNode() != 0:
		o.leaderless = 0
	case o.leaderless == 0:
		o.leaderless = o.loop.now
	}
}

// noteSilence gives the replica's leader up if that has not answered for long.
func (o *coreLocator) noteSilence() {
	switch l, trusted := o.byReplica(); {
	case !trusted || l == 0 || l == o.loop.id.Node:
	case l != o.presumed:
		o.presumed, o.answered, o.contact = l, false, o.loop.now
	case o.loop.now-o.contact >= orphanedAfter:
		o.distrustedTerm = o.coreTerm()
	}
}

// tick tries the next node when nothing came from the core for a while.
func (o *coreLocator) tick() {
	o.noteLeaderless()
	o.noteSilence()
	if _, trusted := o.byReplica(); trusted || o.loop.id.Loop != 0 || o.presumed != 0 && o.loop.now-o.contact < coreSilence {
		return
	}
	nodes := o.nodes
	if len(nodes) == 0 {
		nodes = o.loop.id.Peers
	}
	order := searchOrder(nodes, o.loop.id.Node)
	if o.tried = after(order, o.tried); o.tried == o.presumed { // that one has just had its turn
		o.tried = after(order, o.tried)
	}
	o.presumed, o.answered, o.contact = o.tried, false, o.loop.now
}

// searchOrder is the other nodes: first the voters of the core, which know its leader, then the rest, since the list may be old.
func searchOrder(nodes []kv.NodeInfo, self kv.NodeID) []kv.NodeID {
	var voters, rest []kv.NodeID
	for _, n := range nodes {
		switch {
		case n.ID == self || n.Replaced:
		case n.Core:
			voters = append(voters, n.ID)
		default:
			rest = append(rest, n.ID)
		}
	}
	return append(voters, rest...)
}

// after is the next node of a list, round and round; the first if the list lacks n, and 0 if it is empty.
func after(order []kv.NodeID, n kv.NodeID) kv.NodeID {
	if len(order) == 0 {
		return 0
	}
	return order[(slices.Index(order, n)+1)%len(order)]
}

// contacted notes an answer that only the leader gives. It ends the search if it is from the node that was taken for that.
func (o *coreLocator) contacted(from kv.NodeID) {
	if l, _ := o.byReplica(); l == from {
		o.presumed, o.distrustedTerm = from, 0
	}
	if o.presumed == from {
		o.answered, o.tried, o.contact = true, 0, o.loop.now
	}
}

// set takes over what loop 0 knows.
func (o *coreLocator) set(l CoreLeader) {
	o.presumed, o.term = l.Node, l.Term
	o.draws.retry()
}

// redirect answers a node that took this one for the core's leader. It passes no guess on: two nodes would keep each other waiting for
// a leader that is gone.
func (o *coreLocator) redirect(to kv.NodeID) {
	if to == o.loop.id.Node {
		return
	}
	h := &CoreHint{}
	if _, trusted := o.byReplica(); trusted || o.answered {
		h.Leader = o.leader()
	}
	o.loop.send(to, Message{CoreHint: h})
}

func (o *coreLocator) hint(from kv.NodeID, h *CoreHint) {
	if l, trusted := o.byReplica(); trusted && l == from && h.Leader != from {
		o.presumed, o.distrustedTerm = from, o.coreTerm()
	}
	if _, trusted := o.byReplica(); trusted || o.presumed != from {
		return
	}
	o.answered, o.contact = false, o.loop.now
	if h.Leader == 0 || h.Leader == o.loop.id.Node {
		o.contact -= coreSilence // it does not know either: the next one is asked
		return
	}
	o.presumed = h.Leader
	o.draws.retry()
}

// registry takes over the list of nodes from the core's leader.
func (o *coreLocator) registry(from kv.NodeID, r *Registry) {
	if _, trusted := o.byReplica(); !trusted {
		if o.presumed != from {
			o.presumed = from
			o.draws.retry()
		}
		o.contacted(from)
	}
	slices.SortFunc(r.Nodes, func(a, b kv.NodeInfo) int { return cmp.Compare(a.ID, b.ID) })
	if !slices.Equal(o.nodes, r.Nodes) {
		o.learn(r.Nodes)
	}
}

// learn makes the nodes of the registry known, also to a later search.
func (o *coreLocator) learn(nodes []kv.NodeInfo) {
	o.nodes = nodes
	o.loop.connect(nodes)
}

// node is a node of the registry that the core's leader has sent.
func (o *coreLocator) node(id kv.NodeID) (kv.NodeInfo, bool) {
	i := slices.IndexFunc(o.nodes, func(i kv.NodeInfo) bool { return i.ID == id })
	if i < 0 {
		return kv.NodeInfo{}, false
	}
	return o.nodes[i], true
}

// leader is the node that leads the core, 0 if it is not known.
func (o *coreLocator) leader() kv.NodeID {
	if l, trusted := o.byReplica(); trusted {
		return l
	}
	return o.presumed
}

// coreTerm is the term of the core, 0 if it is not known here.
func (o *coreLocator) coreTerm() kv.Term {
	if g := o.loop.groups.Group(kv.SystemPartition); g != nil {
		return g.Term()
	}
	return o.term
}

// sendToLoops tells the other loops when the core's leader has changed.
func (o *coreLocator) sendToLoops() {
	if o.loop.id.Loops <= 1 || o.loop.id.Loop != 0 {
		return
	}
	if l := (CoreLeader{o.leader(), o.coreTerm()}); l != o.sent {
		o.sent = l
		o.loop.out.Core = &l
	}
}
