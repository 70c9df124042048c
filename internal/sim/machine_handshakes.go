package sim

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/lifecycle"
	"github.com/kvd-db/kvd/internal/lifecycle/peering"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// This file stands in for package internal/host/link between hosts. A link opens at an address from
// the address book, after a handshake in which both ends may refuse. The plain network then carries its
// messages.

// hostLinks holds the links of one process.
type hostLinks struct {
	h          *host
	p          *process
	instanceID uint64
	out        []*hostLink // sorted by node
	in         map[kv.NodeID]*acceptedLink
	duplicates peering.DuplicateWatch
}

// hostLink is the outgoing link to one node.
type hostLink struct {
	node    kv.NodeID
	address string   // most recently dialed
	to      *process // nil unless the link is open
	stream  uint64   // link.stream when it opened
	task    *hostTask
	closed  func() // wakes the task while the link is open
}

// acceptedLink describes the last process that was accepted for a node.
type acceptedLink struct {
	from     *process
	instance peering.Instance
	verified bool // the witness has admitted it
	heard    ns
}

// handshake is what one end of a link says about itself.
type handshake struct {
	lifecycle.Peer
	process  *process
	cluster  uint64
	instance peering.Instance
}

func newHostLinks(h *host, p *process) *hostLinks {
	return &hostLinks{h: h, p: p, instanceID: h.RandomID(), in: map[kv.NodeID]*acceptedLink{}}
}

func (x *hostLinks) handshake() handshake {
	h := x.h
	return handshake{
		Peer:    lifecycle.Peer{Node: x.p.id, Nonce: h.store.Nonce, Address: h.address(), History: h.life.History()},
		process: x.p, cluster: h.store.Cluster,
		instance: peering.Instance{Incarnation: h.store.Incarnation, ID: x.instanceID, Address: h.address()},
	}
}

func (x *hostLinks) find(id kv.NodeID) (int, bool) {
	return slices.BinarySearchFunc(x.out, id, func(l *hostLink, id kv.NodeID) int { return cmp.Compare(l.node, id) })
}

// connect starts links to the new nodes of a registry, and drops those to its replaced nodes.
func (x *hostLinks) connect(registry []kv.NodeInfo) {
	x.h.book.SetRegistry(registry)
	for _, n := range registry {
		switch i, known := x.find(n.ID); {
		case n.ID == x.p.id || n.Address == "":
		case n.Replaced && known:
			x.out[i].task.stop()
			x.out = slices.Delete(x.out, i, i+1)
		case !n.Replaced && !known:
			l := &hostLink{node: n.ID, address: x.h.book.Find(n.ID)}
			l.task = x.h.spawn(func(t *hostTask) { x.keepOpen(t, l) })
			x.out = slices.Insert(x.out, i, l)
		}
	}
}

func (x *hostLinks) close() {
	for _, l := range x.out {
		l.task.stop()
	}
}

// keepOpen opens a link whenever it has closed, until the task is stopped.
func (x *hostLinks) keepOpen(t *hostTask, l *hostLink) {
	for wait := reconnectMin; !t.Stopped(); wait = min(2*wait, reconnectMax) {
		l.address = x.h.book.Find(l.node)
		switch err := x.open(t, l); {
		case t.Stopped():
		case err == nil:
			x.duplicates.Linked()
			x.watch(t, l)
			wait = reconnectMin
		default:
			x.h.book.NotFound(l.node, l.address)
			x.refused(t, err)
		}
		t.Sleep(time.Duration(wait))
	}
}

// open performs the handshake of a link.
func (x *hostLinks) open(t *hostTask, l *hostLink) error {
	h, self := x.h, x.handshake()
	back, err := call(t, linkCall, lifecycle.Call{Address: l.address, Timeout: time.Duration(handshakeTimeout)},
		func(t *hostTask) (handshake, error) {
			if t.h.links == nil {
				return handshake{}, kv.Errorf(kv.Unavailable, "the node is starting")
			}
			return t.h.links.accept(self, l.node)
		})
	if errors.Is(err, lifecycle.ErrRolledBack) || errors.As(err, new(*peering.Duplicate)) {
		h.w.trace.line("machine %d reports: node %d refuses it: %.60s", h.m.id, l.node, err)
		err = cmp.Or(h.life.CheckWitness(t, l.node, l.address), err)
	}
	switch {
	case t.Stopped():
		return errEnded()
	case errors.Is(err, lifecycle.ErrRolledBack):
		h.life.RolledBack(l.node)
	case err == nil:
		err = h.life.Screen(back.Peer)
	}
	if err != nil {
		return err
	}
	h.book.Announce(l.node, back.Address)
	l.to = back.process
	l.stream = h.w.net.link(h.m.id, back.process.m.id).stream
	return nil
}

// accept is the receiver's side of a handshake that is meant for the given node.
func (x *hostLinks) accept(from handshake, to kv.NodeID) (handshake, error) {
	h := x.h
	if from.cluster != h.store.Cluster || to != x.p.id {
		return handshake{}, kv.Errorf(kv.NotFound, "expected node %d, but found node %d of cluster %016x",
			to, x.p.id, h.store.Cluster)
	}
	if err := h.life.Screen(from.Peer); err != nil {
		return handshake{}, err
	}
	// What a namesake sends does harm only in a rare order of events, so the link itself is checked (L99).
	for _, n := range h.store.Peers {
		if n.ID == from.Node && n.Nonce != 0 && n.Nonce != from.Nonce {
			h.w.violate("namesakes are refused", "", "machine %d accepts a link from another node %d", h.m.id, n.ID)
		}
	}
	if in := x.in[from.Node]; in != nil {
		// The close of a link does not cross a cut, so its sender then counts as alive for a while.
		open := in.verified && (!in.from.dead || h.w.net.blocks(leg{in.from.m.id, h.m.id}))
		if from.instance.Duplicates(in.instance, open && h.w.now-in.heard < ns(h.store.Support)) {
			return handshake{}, &peering.Duplicate{Node: from.Node, Self: from.Address, Other: in.instance}
		}
	}
	h.book.Announce(from.Node, from.Address)
	err := h.life.Admit(from.Peer)
	x.in[from.Node] = &acceptedLink{from: from.process, instance: from.instance, verified: err == nil, heard: h.w.now}
	return x.handshake(), err
}

// refused acts on a refusal of this process as a duplicate.
func (x *hostLinks) refused(t *hostTask, err error) {
	e, duplicate := errors.AsType[*peering.Duplicate](err)
	if !duplicate {
		return
	}
	linked := slices.ContainsFunc(x.out, func(l *hostLink) bool { return l.to != nil })
	switch x.duplicates.Refused(x.handshake().instance, e.Other, x.h.store.Support, linked, time.Unix(0, x.h.w.now)) {
	case peering.Exit:
		x.h.Fail(kv.Errorf(kv.Denied, "%v", e))
	case peering.Renew:
		x.h.life.RenewIncarnation(t)
	}
}

// watch returns when an open link has closed. It closes a link that has broken or has been silent.
func (x *hostLinks) watch(t *hostTask, l *hostLink) {
	w := x.h.w
	for heard := w.now; l.to != nil && !t.Stopped(); {
		if !w.net.blocks(leg{x.p.m.id, l.to.m.id}) {
			heard = w.now
		}
		if x.broken(l) || w.now-heard > linkSilenceMax {
			break
		}
		t.await(true, func(done func()) {
			l.closed = done
			w.after(reconnectMax, done)
		})
	}
	l.to = nil
	x.p.every(x.p.from(l.node, 1), func(n *node.Node, now kv.Instant) { n.PeerLost(now, l.node) })
}

// broken reports whether the sender of an open link can tell that it has ended.
func (x *hostLinks) broken(l *hostLink) bool {
	net, from, to := x.h.w.net, x.p.m.id, l.to.m.id
	return !net.blocks(leg{from, to}) &&
		(l.to.dead || net.link(from, to).stream != l.stream || !l.to.host.links.hears(x.p))
}

// closeBroken makes the links notice at once that a stream has broken. x may be nil.
func (x *hostLinks) closeBroken() {
	if x == nil {
		return
	}
	for _, l := range x.out {
		if l.to != nil && x.broken(l) {
			l.closed()
		}
	}
}

// receiver returns the running process to which the link to a node is open, or nil.
func (x *hostLinks) receiver(id kv.NodeID) *process {
	if i, known := x.find(id); known && x.out[i].to != nil && !x.out[i].to.dead {
		return x.out[i].to
	}
	return nil
}

// send transmits a message, or drops it if no link is open.
func (x *hostLinks) send(id kv.NodeID, m *node.Message) {
	to := x.receiver(id)
	if id == x.p.id {
		to = x.p
	}
	if to != nil {
		x.h.w.net.send(x.p.m.id, to.m.id, m)
	}
}

// hasAccepted reports whether sender has the current link from its node. x may be nil.
func (x *hostLinks) hasAccepted(sender *process) bool {
	if x == nil {
		return false
	}
	in := x.in[sender.id]
	return in != nil && in.from == sender && in.verified
}

// hears reports whether the messages of sender would be delivered. x may be nil.
func (x *hostLinks) hears(sender *process) bool {
	if !x.hasAccepted(sender) {
		return false
	}
	_, ok := x.h.life.Receive(sender.id, nil)
	return ok
}

// delivers reports whether a message that has arrived on an accepted link is for the event loops.
func (x *hostLinks) delivers(from kv.NodeID, m *node.Message) bool {
	x.in[from].heard = x.h.w.now
	rest, ok := x.h.life.Receive(from, []node.Message{*m})
	return ok && len(rest) > 0
}
