package link

import (
	"cmp"
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/lifecycle/peering"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/resource/pace"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/dial"
	"github.com/kvd-db/kvd/internal/transport/route"
	"github.com/kvd-db/kvd/kv"
)

// Timeouts and reconnect backoff for connections between nodes.
const (
	ReconnectMin   = 20 * time.Millisecond
	ReconnectMax   = 250 * time.Millisecond
	ConnectTimeout = time.Second
	refusedRetry   = time.Second // backoff after a permanent refusal
	// The first handshake may take handshakeTimeout. Each attempt that times out doubles the
	// timeout, up to handshakeTimeoutMax, so that nodes with starved CPUs can still connect (L88).
	handshakeTimeout    = 2 * time.Second
	handshakeTimeoutMax = 16 * time.Second
)

// Peers maintains one outgoing link to each other node. It is safe for concurrent use.
type Peers struct {
	self       func() Handshake // returns a handshake without To
	lost       func(kv.NodeID)
	screen     func(*Handshake) error
	rolledBack func(by kv.NodeID)
	witness    func(context.Context, kv.NodeID, string, certs.Connect) error // see Options.CheckWitness
	roundTrip  func(kv.NodeID, time.Duration)
	lossy      func([]kv.NodeID)
	log        hclog.Logger
	pacing     *pace.Controller
	dial       func(ctx context.Context, address string) (net.Conn, error)
	dialer     *certs.Dialer             // adds TLS to the connections that dial opens
	follow     func(oldest uint32) error // see Options.Follow
	duplicates *duplicateWatch           // nil if Options.Fail is not set
	addresses  *peering.AddressBook      // candidate addresses of the peers
	tunnel     func(ctx context.Context, relay string, to kv.NodeID) (net.Conn, error)
	routes     routes
	ticking    sync.Once // a node without peers has no timers

	mu     sync.Mutex // serializes updates of byID
	byID   atomic.Pointer[map[kv.NodeID]*Peer]
	ctx    context.Context
	cancel context.CancelFunc
	group  sync.WaitGroup
	closed bool
}

// Peer is the outgoing link to one node. It persists across reconnects.
type Peer struct {
	id      kv.NodeID
	out     *outbox
	urgent  *outbox                // open while the link has an urgent lane
	path    atomic.Pointer[path]   // for new connections
	via     atomic.Uint64          // the relay of the newest link
	ctx     context.Context        // ends when the peer is dropped
	address atomic.Pointer[string] // most recently dialed address
	cancel  context.CancelFunc
	version atomic.Uint32 // protocol version of the newest link
	sent    atomic.Int64
	drops   atomic.Int64
	up      atomic.Bool
}

// NewPeers returns an empty set of outgoing links. Connect adds nodes to it, and Close stops it.
func NewPeers(o Options) *Peers {
	o.setDefaults()
	p := &Peers{
		self:      o.Self,
		lost:      o.Lost,
		roundTrip: o.RoundTrip,
		lossy:     o.Lossy,
		log:       o.Log,
		dial:      o.Dial,
		dialer:    o.Dialer,
		follow:    o.Follow,
		screen:    o.Screen,
		addresses: o.Addresses,
	}
	p.rolledBack = o.RolledBack
	p.witness = o.CheckWitness
	p.pacing = o.Pacing
	if o.Fail != nil {
		p.duplicates = &duplicateWatch{self: o.Self, fail: o.Fail, renewIncarnation: o.RenewIncarnation}
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.byID.Store(&map[kv.NodeID]*Peer{})
	p.tunnel = o.Tunnel
	p.routes.init(p.self())
	return p
}

func dialTCP(ctx context.Context, address string) (net.Conn, error) {
	return dial.TCP(ctx, address, ConnectTimeout)
}

// Get returns the peer with the given ID, or nil if it is unknown.
func (p *Peers) Get(id kv.NodeID) *Peer { return (*p.byID.Load())[id] }

// All returns all peers. The caller must not modify the map.
func (p *Peers) All() map[kv.NodeID]*Peer { return *p.byID.Load() }

// Status reports for each peer, in ID order, whether its link is open, and through which relay.
func (p *Peers) Status() []kv.PeerStatus {
	var all []kv.PeerStatus
	for id, x := range p.All() {
		up, via := x.route()
		all = append(all, kv.PeerStatus{Node: id, Reached: up, Via: via})
	}
	slices.SortFunc(all, func(a, b kv.PeerStatus) int { return cmp.Compare(a.Node, b.Node) })
	return all
}

// Connect applies a node registry. It starts links to new nodes, records changed addresses, and
// drops the nodes that were replaced.
func (p *Peers) Connect(nodes []kv.NodeInfo) {
	p.addresses.SetRegistry(nodes)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return
	}
	old, self := *p.byID.Load(), p.self().Node
	byID := make(map[kv.NodeID]*Peer, len(nodes))
	for id, x := range old {
		byID[id] = x
	}
	for _, n := range nodes {
		x := byID[n.ID]
		switch {
		case n.ID == self || n.ID == 0 || n.Address == "":
		case n.Replaced:
			if x != nil {
				x.stop()
				p.routes.remove(x)
				delete(byID, n.ID)
			}
		case x == nil:
			byID[n.ID] = p.start(n.ID)
		}
	}
	p.byID.Store(&byID)
}

func (p *Peers) start(id kv.NodeID) *Peer {
	x := &Peer{id: id, out: newOutbox(), urgent: newOutbox()}
	p.locate(x)
	x.ctx, x.cancel = context.WithCancel(p.ctx)
	p.routes.add(x)
	p.group.Go(func() { p.run(x) })
	p.ticking.Do(func() {
		p.group.Go(p.askForRelays)
		p.group.Go(p.keepLinksAlive)
		p.group.Go(p.reportLoss)
	})
	return x
}

// PeerState is a point-in-time view of the outgoing link to one node.
type PeerState struct {
	Up          bool
	Via         kv.NodeID // the relay of the link, or 0 if it is direct
	Address     string    // most recently dialed address
	Protocol    uint32    // of the most recent link; 0 if no link was ever opened
	QueuedBytes int
	SentBytes   int64
	Drops       int64 // event-loop iterations in which messages were dropped
	Messages    int64 // including unsent ones
	Unsent      int64 // messages dropped because the link was down or its queue was full
}

// State returns the current state of the link.
func (x *Peer) State() PeerState {
	up, via := x.route()
	return PeerState{
		Up: up, Via: via, Address: *x.address.Load(), Protocol: x.version.Load(),
		QueuedBytes: x.out.queued(), SentBytes: x.sent.Load(), Drops: x.drops.Load(),
		Messages: x.out.added.Load() + x.urgent.added.Load(), Unsent: x.out.unsent.Load(),
	}
}

// route reports whether a link is open, and through which relay.
func (x *Peer) route() (up bool, via kv.NodeID) {
	if !x.up.Load() {
		return false, route.Direct
	}
	return true, kv.NodeID(x.via.Load())
}

func (x *Peer) stop() {
	x.cancel()
	x.out.close()
}

// locate selects the address at which to dial a peer next.
func (p *Peers) locate(x *Peer) {
	address := p.addresses.Find(x.id)
	x.address.Store(&address)
}

// Missing returns the sorted IDs of the peers without an open link.
func (p *Peers) Missing() []kv.NodeID {
	var ids []kv.NodeID
	for id, x := range p.All() {
		if !x.up.Load() {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// Reached returns the IDs of the peers with an open link. If first is among them, it comes first.
func (p *Peers) Reached(first kv.NodeID) []kv.NodeID {
	var ids []kv.NodeID
	for id, x := range p.All() {
		if x.up.Load() {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	if i := slices.Index(ids, first); i > 0 {
		ids[0], ids[i] = ids[i], ids[0]
	}
	return ids
}

// Close closes all links and waits for their goroutines to exit.
func (p *Peers) Close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.cancel()
	for _, x := range p.All() {
		x.out.close()
	}
	p.group.Wait()
}

// Send queues a message for a peer, or drops it if the link's protocol version is too old for it.
// The event loop must call Flush at the end of its iteration.
func (p *Peers) Send(x *Peer, m *node.Message) {
	if uint32(m.Since()) > x.version.Load() {
		return
	}
	if m.TakesUrgentLane() {
		added := x.urgent.addIfOpen(m)
		if added {
			return
		}
	}
	x.out.add(m)
}

// DropOlder closes the outgoing links whose protocol version is below oldest, which forces a new
// handshake.
func (p *Peers) DropOlder(oldest uint32) {
	for _, x := range p.All() {
		if x.version.Load() < oldest {
			x.out.shut()
		}
	}
}

// Flush starts sending the messages queued for a peer, and calls Options.Lost if any were dropped.
func (p *Peers) Flush(x *Peer) {
	x.urgent.flush()
	lost := x.out.flush()
	if lost {
		x.drops.Add(1)
		p.lost(x.id)
	}
}
