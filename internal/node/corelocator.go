package node

import (
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// A node without a usable replica of the system partition has to search for the core's leader. This
// applies to the sixth and later nodes of a cluster and to a node whose replica is damaged. The
// node tries one peer after another until a peer allocates a timestamp or names the leader (rule
// L78). A node whose replica may have been removed without its knowledge searches in the same way
// (L79). Only loop 0 searches; it passes the result to the other loops as a CoreLeader event.

// CoreHint names the core's leader as known to the sender. Leader is 0 if the sender does not know
// it.
type CoreHint struct{ Leader kv.NodeID }

// Registry is the list of the cluster's nodes. The core's leader sends it to nodes that have no
// replica of the core and to nodes that are not reporting.
type Registry struct{ Nodes []kv.NodeInfo }

// coreLocator tracks which node leads the cluster's core, and searches for that node when
// necessary.
type coreLocator struct {
	loop       *loop
	timestamps *timestampRequests
	presumed   kv.NodeID     // presumed leader, possibly a guess; other loops get it from loop 0
	confirmed  bool          // the presumed node has responded as leader, so it is not a guess
	tried      kv.NodeID     // last node tried by the search, unaffected by hints; 0 if not searching
	term       kv.Term       // the core's term, as reported by loop 0
	contact    kv.Instant    // when the presumed leader last responded or was chosen
	nodes      []kv.NodeInfo // sorted by ID
	// leaderless is when the local replica of the system partition lost its leader. It is 0 if the
	// replica knows a leader or does not exist.
	leaderless kv.Instant
	// distrustedTerm is a term whose leader, as known to the local replica, has denied being the
	// leader or has stopped allocating timestamps.
	distrustedTerm kv.Term
	sent           CoreLeader // last value sent to the other loops
}

const (
	coreSilence = kv.Instant(time.Second)
	// orphanedAfter is how long the local replica of the core may go without a working leader
	// before it is no longer trusted. It is longer than any election should take.
	orphanedAfter = kv.Instant(10 * time.Second)
)

// isMember reports whether this node has a usable replica of the core.
func (o *coreLocator) isMember() bool {
	return o.loop.replicas[kv.SystemPartition] != nil && !o.orphaned()
}

// orphaned reports whether the local replica of the system partition has been leaderless for so
// long that its state is too stale to use.
func (o *coreLocator) orphaned() bool { return o.leaderlessFor(orphanedAfter) }

func (o *coreLocator) leaderlessFor(d kv.Instant) bool {
	return o.leaderless != 0 && o.loop.now-o.leaderless >= d
}

// byReplica returns the leader known to the local replica of the system partition, and whether to
// trust that information. A removed replica receives no messages. If it missed its removal, it
// keeps its last leader for as long as that leader's node is alive, and has no leader afterwards.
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

// noteLeaderless updates the time since which the local replica of the system partition has had no
// leader.
func (o *coreLocator) noteLeaderless() {
	r := o.loop.replicas[kv.SystemPartition]
	switch {
	case r == nil || r.group.LeaderNode() != 0:
		o.leaderless = 0
	case o.leaderless == 0:
		o.leaderless = o.loop.now
	}
}

// noteSilence stops trusting the local replica's leader if that leader has not responded for
// orphanedAfter.
func (o *coreLocator) noteSilence() {
	switch l, trusted := o.byReplica(); {
	case !trusted || l == 0 || l == o.loop.id.Node:
	case l != o.presumed:
		o.presumed = l
		o.confirmed = false
		o.contact = o.loop.now
	case o.loop.now-o.contact >= orphanedAfter:
		o.distrustedTerm = o.coreTerm()
	}
}

// tick advances the search to the next node if the presumed leader has not responded for a while.
func (o *coreLocator) tick() {
	o.noteLeaderless()
	o.noteSilence()
	recentContact := o.presumed != 0 && o.loop.now-o.contact < coreSilence
	if _, trusted := o.byReplica(); trusted || o.loop.id.Loop != 0 || recentContact {
		return
	}
	nodes := o.nodes
	if len(nodes) == 0 {
		nodes = o.loop.id.Peers
	}
	order := searchOrder(nodes, o.loop.id.Node)
	o.tried = after(order, o.tried)
	if o.tried == o.presumed { // that node was just tried
		o.tried = after(order, o.tried)
	}
	o.presumed = o.tried
	o.confirmed = false
	o.contact = o.loop.now
}

// searchOrder returns the other nodes in the order in which to try them. The core's voters come
// first, because they know its leader. The other nodes follow, because the list of voters may be
// outdated.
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

// after returns the node that follows n in order, wrapping around. It returns the first node if n
// is not in the list, and 0 if the list is empty.
func after(order []kv.NodeID, n kv.NodeID) kv.NodeID {
	if len(order) == 0 {
		return 0
	}
	return order[(slices.Index(order, n)+1)%len(order)]
}

// contacted records a response that only the core's leader sends. If it comes from the presumed
// leader, the search ends.
func (o *coreLocator) contacted(from kv.NodeID) {
	if l, _ := o.byReplica(); l == from {
		o.presumed = from
		o.distrustedTerm = 0
	}
	if o.presumed == from {
		o.confirmed = true
		o.tried = 0
		o.contact = o.loop.now
	}
}

// set adopts the core's leader as reported by loop 0.
func (o *coreLocator) set(l CoreLeader) {
	o.presumed = l.Node
	o.term = l.Term
	o.timestamps.retry()
}

// redirect responds to a node that mistook this node for the core's leader. It never passes on a
// guess, because two nodes could then keep pointing each other to a dead leader.
func (o *coreLocator) redirect(to kv.NodeID) {
	if to == o.loop.id.Node {
		return
	}
	h := &CoreHint{}
	if _, trusted := o.byReplica(); trusted || o.confirmed {
		h.Leader = o.leader()
	}
	o.loop.send(to, Message{CoreHint: h})
}

// announceElection tells the nodes of a large cluster that this node now leads the core. Most of
// them have no replica of it, and their search would wait a second for each dead voter (L78).
func (o *coreLocator) announceElection() {
	if !kv.IsLargeCluster(o.nodes) {
		return
	}
	for _, n := range searchOrder(o.nodes, o.loop.id.Node) {
		o.redirect(n)
	}
}

// hint handles a node's statement about the core's leader. If the leader that the local replica
// knows names another one or none, the replica may have been removed without its knowledge, and is
// no longer trusted (L79). Without a trusted replica, only the node that is being tried and a new
// leader that announces itself are heeded, so that a late response from an earlier step cannot
// divert the search.
func (o *coreLocator) hint(from kv.NodeID, h *CoreHint) {
	announced := h.Leader == from && kv.IsLargeCluster(o.nodes)
	if l, trusted := o.byReplica(); trusted && l == from && h.Leader != from {
		o.presumed = from
		o.distrustedTerm = o.coreTerm()
	}
	if _, trusted := o.byReplica(); trusted || o.presumed != from && !announced {
		return
	}
	o.confirmed = false
	o.contact = o.loop.now
	if h.Leader == 0 || h.Leader == o.loop.id.Node {
		// The peer does not know the leader either, so try the next node at the next tick.
		o.contact -= coreSilence
		return
	}
	o.presumed = h.Leader
	o.timestamps.retry()
}

// registry handles the node registry sent by the core's leader.
func (o *coreLocator) registry(from kv.NodeID, r *Registry) {
	if _, trusted := o.byReplica(); !trusted {
		if o.presumed != from {
			o.presumed = from
			o.timestamps.retry()
		}
		o.contacted(from)
	}
	slices.SortFunc(r.Nodes, func(a, b kv.NodeInfo) int { return cmp.Compare(a.ID, b.ID) })
	if !slices.Equal(o.nodes, r.Nodes) {
		o.learn(r.Nodes)
	}
}

// learn connects to the nodes of the registry and stores them for later searches.
func (o *coreLocator) learn(nodes []kv.NodeInfo) {
	o.nodes = nodes
	o.loop.connect(nodes)
}

// node looks up a node in the most recently learned registry.
func (o *coreLocator) node(id kv.NodeID) (kv.NodeInfo, bool) {
	i := slices.IndexFunc(o.nodes, func(i kv.NodeInfo) bool { return i.ID == id })
	if i < 0 {
		return kv.NodeInfo{}, false
	}
	return o.nodes[i], true
}

// leader returns the node that is believed to lead the core, or 0 if it is unknown.
func (o *coreLocator) leader() kv.NodeID {
	if l, trusted := o.byReplica(); trusted {
		return l
	}
	return o.presumed
}

// reachable reports whether this node exchanges messages with the core's presumed leader.
func (o *coreLocator) reachable() bool {
	l := o.leader()
	return l == o.loop.id.Node || o.loop.groups.Supported(l, kv.SystemPartition)
}

// coreTerm returns the core's term, or 0 if it is unknown on this node.
func (o *coreLocator) coreTerm() kv.Term {
	if g := o.loop.groups.Group(kv.SystemPartition); g != nil {
		return g.Term()
	}
	return o.term
}

// sendToLoops notifies the other event loops when the core's leader or term has changed.
func (o *coreLocator) sendToLoops() {
	if o.loop.id.Loops <= 1 || o.loop.id.Loop != 0 {
		return
	}
	if l := (CoreLeader{o.leader(), o.coreTerm()}); l != o.sent {
		o.sent = l
		o.loop.out.Core = &l
	}
}
