package link

import (
	"net"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/node"
)

// Receiver is the other end of the peers' links: what they send goes to the inbox.
type Receiver struct {
	self    func() Handshake // without To
	deliver func(from kv.NodeID, messages []node.Message, bytes int) bool
	learn   func(kv.NodeID, string)
	follow  func(oldest uint32) error // before anything is taken from a node that accepts no older protocol

	mu    sync.Mutex
	peers map[kv.NodeID]*sender
}

// sender is a node that sends to this one, whatever the link.
//
// Invariant: what a link has delivered was delivered before a newer link began, so no message
// of an earlier process of a peer comes after one of its present process.
type sender struct {
	mu       sync.Mutex // held while something is delivered
	instance instance   // that is heard
	serial   uint64     // of the newest link; 0: there was none
	version  uint32     // its protocol
	open     bool       // the newest link has not ended
	heard    time.Time  // when something came over it
}

// NewReceiver returns a Receiver that passes incoming messages to o.Deliver.
func NewReceiver(o Options) *Receiver {
	o.setDefaults()
	return &Receiver{self: o.Self, deliver: o.Deliver, learn: o.Addresses.announce, follow: o.Follow, peers: map[kv.NodeID]*sender{}}
}

// Serve takes the messages of one link until it ends, or a newer one of the same node takes its place.
func (r *Receiver) Serve(c net.Conn) error {
	l := newLink(c)
	raw, err := l.handshake()
	if err != nil {
		return err
	}
	h, err := r.Admit(raw)
	if err != nil {
		return l.refuse(h.Protocol, err)
	}
	x, serial, duplicate := r.begin(&h, time.Now())
	if duplicate != nil {
		return l.refuseDuplicate(h.Protocol, duplicate)
	}
	defer x.end(serial)
	back := r.self()
	if err := h.checkProtocol(&back); err != nil { // the store was marked since: leave came too early
		return l.refuse(h.Protocol, err)
	}
	back.To, back.Protocol = h.Node, h.common(&back)
	if err := l.welcome(&back); err != nil {
		return err
	}
	var parts assembly
	for {
		frames, err := l.read()
		if err != nil {
			return err
		}
		messages, bytes, err := parts.messages(frames)
		if err != nil {
			return err
		}
		if len(messages) > 0 && !r.accept(x, serial, h.Node, messages, bytes) {
			return nil
		}
		if err := l.pulse(time.Now()); err != nil {
			return err
		}
	}
}

// accept delivers what a link brought; false: a newer link has come, or this node stops.
func (r *Receiver) accept(x *sender, serial uint64, from kv.NodeID, messages []node.Message, bytes int) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.serial != serial {
		return false
	}
	x.heard = time.Now()
	return r.deliver(from, messages, bytes)
}

// DropOlder ends the links of nodes that speak no protocol as new as that: what they say next is not heard.
func (r *Receiver) DropOlder(oldest uint32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, x := range r.peers {
		x.mu.Lock()
		if x.version < oldest {
			x.serial++
		}
		x.mu.Unlock()
	}
}

// end notes that a link has ended.
func (x *sender) end(serial uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.open = x.open && x.serial != serial
}

// Admit reads a handshake and refuses those that this node must not listen to.
func (r *Receiver) Admit(raw []byte) (Handshake, error) {
	h, err := decodeHandshake(raw)
	if err != nil {
		return h, err
	}
	self := r.self()
	if err := h.check(&self); err != nil {
		return h, err
	}
	return h, r.follow(h.Oldest)
}

// begin makes this the node's link, once what an older one is delivering is delivered. A link of an earlier process
// is refused, and one of a copy: another process that is no restart, or that comes while the one that is heard
// lives. A machine that has vanished leaves its link open: it counts for as long as this node's promise to it runs.
func (r *Receiver) begin(h *Handshake, now time.Time) (x *sender, serial uint64, duplicate *duplicateError) {
	r.mu.Lock()
	x = r.peers[h.Node]
	if x == nil {
		x = &sender{}
		r.peers[h.Node] = x
	}
	r.mu.Unlock()
	x.mu.Lock()
	defer x.mu.Unlock()
	if l := instanceOf(h); x.serial > 0 && !l.same(x.instance) {
		lives := x.open && now.Sub(x.heard) < h.Support
		if l.incarnation <= x.instance.incarnation || lives {
			return nil, 0, &duplicateError{node: h.Node, self: h.Address, other: x.instance}
		}
	}
	x.instance, x.open, x.heard, x.version = instanceOf(h), true, now, h.Protocol
	x.serial++
	r.learn(h.Node, h.Address)
	return x, x.serial, nil
}
