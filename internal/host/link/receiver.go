package link

import (
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/lifecycle/peering"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// Receiver serves the incoming links of a node and delivers their messages.
type Receiver struct {
	self    func() Handshake // returns a handshake without To
	deliver func(from kv.NodeID, messages []node.Message, bytes int) bool
	learn   func(kv.NodeID, string)
	follow  func(oldest uint32) error // see Options.Follow
	screen  func(*Handshake) error
	verify  func(*Handshake) error
	offer   func([]kv.NodeID) []kv.NodeID
	lost    func(kv.NodeID)

	mu    sync.Mutex
	peers map[kv.NodeID]*sender
	// instances maps each node to the Handshake.Instance of its latest verified link.
	instances map[kv.NodeID]uint64
}

// sender is the receiver's state for one remote node, across all of that node's links.
//
// Invariant: a link delivers nothing after a newer link has begun, so a message from an earlier
// process of the node never follows one from its current process.
type sender struct {
	mu       sync.Mutex       // held during delivery
	instance peering.Instance // the accepted process
	serial   uint64           // serial number of the newest link; 0 if none
	version  uint32           // protocol version of the newest link
	open     bool             // the newest link is still open
	heard    time.Time        // when the newest link last delivered data

	joinable         uint64           // serial number of the newest link that has passed Options.Verify; 0 if none
	verifiedInstance peering.Instance // the process of that link

	received    atomic.Int64  // bytes, across all links
	incarnation atomic.Uint64 // of instance, for readers that must not wait for a delivery
}

// NewReceiver returns a Receiver that passes incoming messages to o.Deliver.
func NewReceiver(o Options) *Receiver {
	o.setDefaults()
	return &Receiver{
		self:    o.Self,
		deliver: o.Deliver,
		learn:   o.Addresses.Announce,
		follow:  o.Follow,
		screen:  o.Screen,
		verify:  o.Verify,
		offer:   o.Offer,
		lost:    o.Lost,
		peers:   map[kv.NodeID]*sender{},

		instances: map[kv.NodeID]uint64{},
	}
}

// Serve performs the handshake on a connection whose Magic has been read, and then delivers its
// messages. It returns when the link fails, a newer link from the same node replaces it, or the
// node stops. It refuses an urgent lane unless reserveLane returns true.
func (r *Receiver) Serve(c net.Conn, reserveLane func() bool) error {
	l := newLink(c)
	raw, err := l.handshake()
	if err != nil {
		return err
	}
	h, err := r.Admit(raw)
	if err != nil {
		return l.refuse(err)
	}
	switch h.lane {
	case laneUrgent:
		return r.serveUrgent(l, &h, reserveLane)
	case laneProbe:
		return r.receive(l, &h, func([]node.Message, int) bool { return false })
	}
	return r.serveMain(l, &h)
}

func (r *Receiver) serveMain(l *link, h *Handshake) error {
	x, serial, duplicate := r.begin(h, time.Now())
	if duplicate != nil {
		return l.refuseDuplicate(duplicate)
	}
	defer x.end(serial)
	if err := r.verify(h); err != nil {
		return l.refuse(err)
	}
	r.mu.Lock()
	r.instances[h.Node] = h.Instance
	r.mu.Unlock()
	again := x.verified(serial)
	if again {
		// The peer may have changed its route, and lost responses for which this node is waiting.
		r.lost(h.Node)
	}
	l.enlargeBuffer()
	return r.receive(l, h, func(messages []node.Message, bytes int) bool {
		return r.accept(x, serial, h.Node, messages, bytes)
	})
}

// serveUrgent serves a second connection as a part of the sender's current link.
func (r *Receiver) serveUrgent(l *link, h *Handshake, reserve func() bool) error {
	reserved := reserve()
	if !reserved {
		return l.refuse(kv.Errorf(kv.Unavailable,
			"the node has too few open files for a second connection from each peer; raise ulimit -n"))
	}
	x := r.sender(h.Node)
	serial, ok := x.current(h)
	if !ok {
		return l.refuse(kv.Errorf(kv.Unavailable, "node %d has no open link from this process", h.To))
	}
	return r.receive(l, h, func(messages []node.Message, bytes int) bool {
		return r.accept(x, serial, h.Node, messages, bytes)
	})
}

// receive completes the handshake. It then responds to queries and passes messages to accept, until
// that returns false or the connection fails.
func (r *Receiver) receive(l *link, h *Handshake, accept func(messages []node.Message, bytes int) bool) error {
	back := r.self()
	if err := h.checkProtocol(&back); err != nil { // an upgrade may have begun since Admit
		return l.refuse(err)
	}
	back.To = h.Node
	back.Protocol = h.common(&back)
	if err := l.welcome(&back); err != nil {
		return err
	}
	x := r.sender(h.Node)
	var parts assembly
	for {
		frames, err := l.read()
		if err != nil {
			return err
		}
		x.received.Add(int64(len(frames)))
		messages, bytes, err := parts.messages(frames)
		if err != nil {
			return err
		}
		if len(messages) > 0 {
			accepted := accept(messages, bytes)
			if !accepted {
				return nil
			}
		}
		if len(parts.asked) > 0 {
			if err := l.offer(r.offer(parts.asked)); err != nil {
				return err
			}
			parts.asked = nil
		}
	}
}

// sender returns the state for a node, which it creates at the first call.
func (r *Receiver) sender(id kv.NodeID) *sender {
	r.mu.Lock()
	defer r.mu.Unlock()
	x := r.peers[id]
	if x == nil {
		x = &sender{}
		r.peers[id] = x
	}
	return x
}

// verified records that a link has passed all checks. It reports whether the same process has had
// such a link before.
func (x *sender) verified(serial uint64) (again bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.serial != serial {
		return false
	}
	again = x.joinable != 0 && x.instance.Same(x.verifiedInstance)
	x.joinable = serial
	x.verifiedInstance = x.instance
	return again
}

// current returns the serial number of the open, verified link from the process that has sent h.
func (x *sender) current(h *Handshake) (serial uint64, ok bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.serial, x.open && x.joinable == x.serial && x.instance.Same(instanceOf(h))
}

// accept delivers messages from a link. It returns false if a newer link has replaced this one or
// the node is stopping.
func (r *Receiver) accept(x *sender, serial uint64, from kv.NodeID, messages []node.Message, bytes int) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.serial != serial {
		return false
	}
	x.heard = time.Now()
	return r.deliver(from, messages, bytes)
}

// Received returns the number of bytes received from each node.
func (r *Receiver) Received() map[kv.NodeID]int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := make(map[kv.NodeID]int64, len(r.peers))
	for id, x := range r.peers {
		all[id] = x.received.Load()
	}
	return all
}

// Incarnation returns the incarnation of the last process that was accepted for a node, or 0. It
// does not wait for a delivery.
func (r *Receiver) Incarnation(id kv.NodeID) uint64 {
	r.mu.Lock()
	x := r.peers[id]
	r.mu.Unlock()
	if x == nil {
		return 0
	}
	return x.incarnation.Load()
}

// HasInstance reports whether id is the Handshake.Instance of the latest verified link from any node.
func (r *Receiver) HasInstance(id uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, instance := range r.instances {
		if instance == id {
			return true
		}
	}
	return false
}

// DropOlder invalidates the incoming links whose protocol version is below oldest. They deliver no
// further messages. Their serial numbers are then outdated, so accept ends each link at its next
// message.
func (r *Receiver) DropOlder(oldest uint32) {
	r.mu.Lock()
	senders := slices.Collect(maps.Values(r.peers))
	r.mu.Unlock() // Incarnation must not wait for a delivery
	for _, x := range senders {
		x.mu.Lock()
		if x.version < oldest {
			x.serial++
		}
		x.mu.Unlock()
	}
}

// end records that the link with the given serial number has closed.
func (x *sender) end(serial uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.open = x.open && x.serial != serial
}

// Admit decodes a handshake and returns an error if this node must not accept its sender.
func (r *Receiver) Admit(raw []byte) (Handshake, error) {
	h, err := decodeHandshake(raw)
	if err != nil {
		return h, err
	}
	self := r.self()
	if err := h.check(&self); err != nil {
		return h, err
	}
	if err := r.screen(&h); err != nil {
		return h, err
	}
	return h, r.follow(h.Oldest)
}

// begin makes a new link the sender's current one, after any delivery in progress on the older link
// has finished. It refuses a different process as a duplicate if that process's incarnation is not
// higher, or if the accepted process is still alive. A vanished machine leaves its link open, so a
// silent link counts as alive only for the support duration.
func (r *Receiver) begin(h *Handshake, now time.Time) (x *sender, serial uint64, duplicate *peering.Duplicate) {
	x = r.sender(h.Node)
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.serial > 0 && instanceOf(h).Duplicates(x.instance, x.open && now.Sub(x.heard) < h.Support) {
		return nil, 0, &peering.Duplicate{Node: h.Node, Self: h.Address, Other: x.instance}
	}
	x.instance = instanceOf(h)
	x.open = true
	x.heard = now
	x.version = h.Protocol
	x.incarnation.Store(h.Incarnation)
	x.serial++
	r.learn(h.Node, h.Address)
	return x, x.serial, nil
}
