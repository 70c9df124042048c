package link

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/certs"
	"github.com/kvd-db/kvd/internal/backoff"
	"github.com/kvd-db/kvd/internal/dial"
	"github.com/kvd-db/kvd/internal/pace"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/node"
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
	witness    func(context.Context, kv.NodeID, string) error // see Options.CheckWitness
	roundTrip  func(kv.NodeID, time.Duration)
	log        hclog.Logger
	pacing     *pace.Controller
	dial       func(ctx context.Context, address string) (net.Conn, error)
	dialer     *certs.Dialer             // adds TLS to the connections that dial opens
	follow     func(oldest uint32) error // see Options.Follow
	duplicates *duplicateWatch           // nil if Options.Fail is not set
	addresses  *AddressBook              // candidate addresses of the peers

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
	p := &Peers{self: o.Self, lost: o.Lost, roundTrip: o.RoundTrip, log: o.Log, dial: o.Dial, dialer: o.Dialer, follow: o.Follow, screen: o.Screen, addresses: o.Addresses}
	p.rolledBack, p.witness, p.pacing = o.RolledBack, o.CheckWitness, o.Pacing
	if o.Fail != nil {
		p.duplicates = &duplicateWatch{self: o.Self, fail: o.Fail, renewIncarnation: o.RenewIncarnation}
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.byID.Store(&map[kv.NodeID]*Peer{})
	return p
}

func dialTCP(ctx context.Context, address string) (net.Conn, error) {
	return dial.TCP(ctx, address, ConnectTimeout)
}

// Get returns the peer with the given ID, or nil if it is unknown.
func (p *Peers) Get(id kv.NodeID) *Peer { return (*p.byID.Load())[id] }

// All returns all peers. The caller must not modify the map.
func (p *Peers) All() map[kv.NodeID]*Peer { return *p.byID.Load() }

// Status reports for each peer, in ID order, whether its link is open.
func (p *Peers) Status() []kv.PeerStatus {
	var all []kv.PeerStatus
	for id, x := range p.All() {
		all = append(all, kv.PeerStatus{Node: id, Reached: x.up.Load()})
	}
	slices.SortFunc(all, func(a, b kv.PeerStatus) int { return cmp.Compare(a.Node, b.Node) })
	return all
}

// Connect applies a node registry. It starts links to new nodes, records changed addresses, and
// drops the nodes that were replaced.
func (p *Peers) Connect(nodes []kv.NodeInfo) {
	p.addresses.setRegistry(nodes)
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
				delete(byID, n.ID)
			}
		case x == nil:
			byID[n.ID] = p.start(n.ID)
		}
	}
	p.byID.Store(&byID)
}

func (p *Peers) start(id kv.NodeID) *Peer {
	x := &Peer{id: id, out: newOutbox()}
	p.locate(x)
	ctx, cancel := context.WithCancel(p.ctx)
	x.cancel = cancel
	p.group.Go(func() { p.run(ctx, x) })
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
	return PeerState{
		Up: x.up.Load(), Address: *x.address.Load(), Protocol: x.version.Load(),
		QueuedBytes: x.out.queued(), SentBytes: x.sent.Load(), Drops: x.drops.Load(),
		Messages: x.out.added.Load(), Unsent: x.out.unsent.Load(),
	}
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

// run keeps a link to one peer open, reconnecting with backoff until ctx is done.
func (p *Peers) run(ctx context.Context, x *Peer) {
	const grace = time.Second // delays warnings: nodes that start together miss each other at first
	wait, timeout, logged, down := ReconnectMin, handshakeTimeout, "", time.Now()
	for ctx.Err() == nil {
		begun, elsewhere := time.Now(), false
		err := p.session(ctx, x, timeout)
		if x.up.Swap(false) {
			x.out.shut()
			p.lost(x.id)
			wait, timeout, logged, down = ReconnectMin, handshakeTimeout, "", time.Now()
		} else {
			if time.Since(begun) >= timeout {
				timeout = min(2*timeout, handshakeTimeoutMax)
			}
			elsewhere = p.addresses.notFound(x.id, *x.address.Load())
		}
		p.duplicates.linkChanged(err, p.linked(), time.Now())
		if ctx.Err() != nil {
			return
		}
		if text := err.Error(); text != logged && time.Since(down) > grace {
			logged = text
			p.log.Warn("no link to node", "node", x.id, "address", *x.address.Load(), "error", text)
		}
		if r := (*refusedError)(nil); (errors.As(err, &r) && r.permanent || errors.As(err, new(*certs.Mismatch))) && !elsewhere {
			wait = refusedRetry
		}
		select {
		case <-ctx.Done():
		case <-time.After(max(wait-time.Since(begun), ReconnectMin)):
		}
		wait = backoff.Policy{Min: ReconnectMin, Max: ReconnectMax}.Next(wait)
	}
}

// session opens a link and sends messages until the link fails.
func (p *Peers) session(ctx context.Context, x *Peer, timeout time.Duration) error {
	p.locate(x)
	l, err := p.open(ctx, x, Protocol, timeout)
	if r := (*refusedError)(nil); errors.As(err, &r) && r.older && p.self().Oldest == protocolFixed {
		l, err = p.open(ctx, x, protocolFixed, timeout)
	}
	if err != nil {
		return err
	}
	conn := l.conn
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if !x.out.opened(x.version.Load() >= partsSince) {
		return ctx.Err()
	}
	if self := p.self(); x.version.Load() < self.Oldest { // an upgrade began during the handshake
		x.out.shut()
		return kv.Errorf(kv.Denied, "the cluster is at version %d, but node %d supports versions up to %d; start a newer kvd there", self.Oldest, x.id, x.version.Load())
	}
	x.up.Store(true)
	p.duplicates.linkChanged(nil, true, time.Now())
	p.log.Debug("link open", "node", x.id, "address", *x.address.Load())
	ended := make(chan error, 1)
	p.group.Go(func() {
		ended <- l.watch(func(d time.Duration) { p.roundTrip(x.id, d) })
		x.out.shut()
		_ = conn.Close()
	})
	// Large messages are throttled when CPUs are busy. That also keeps them from filling the
	// socket's buffers ahead of short messages, which wait for at most one pause.
	bulk := p.pacing.Pacer(pace.Transfer, p.ctx.Done())
	bulk.PauseMax = 3 * time.Millisecond
	for frames := x.out.take(nil); frames != nil && err == nil; frames = x.out.take(frames) {
		_, err = conn.Write(frames)
		x.sent.Add(int64(len(frames)))
		if isPart(frames) {
			bulk.Transferred(len(frames))
		}
	}
	_ = conn.Close()
	return <-ended // wait for the watch goroutine, or it could shut the next link's outbox
}

// open dials a peer, offers the given protocol version, and verifies the peer's identity. The peer
// may choose an older version.
func (p *Peers) open(ctx context.Context, x *Peer, protocol uint32, timeout time.Duration) (*link, error) {
	dialing, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := p.dialer.Dial(dialing, p.dial, *x.address.Load(), certs.ProtocolKVD)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	l, h := newLink(conn), p.self()
	h.To, h.Protocol = x.id, protocol
	_ = conn.SetDeadline(time.Now().Add(timeout))
	back, err := l.greet(&h)
	if err == ErrRolledBack || errors.As(err, new(*duplicateError)) {
		err = cmp.Or(p.witness(ctx, x.id, *x.address.Load()), err)
	}
	switch {
	case err == ErrRolledBack:
		p.rolledBack(x.id)
	case err != nil:
	case back.Cluster != h.Cluster || back.Node != x.id:
		err = kv.Errorf(kv.NotFound, "expected node %d, but found node %d of cluster %016x", x.id, back.Node, back.Cluster)
	default:
		if err = p.screen(&back); err != nil {
			break
		}
		if err = p.follow(back.Oldest); err == nil {
			x.version.Store(back.common(&h))
			p.addresses.announce(x.id, back.Address)
			return l, nil
		}
	}
	_ = conn.Close()
	return nil, err
}

// Send queues a message for a peer, or drops it if the link's protocol version is too old for it.
// The event loop must call Flush at the end of its iteration.
func (p *Peers) Send(x *Peer, m *node.Message) {
	if uint32(m.Since()) <= x.version.Load() {
		x.out.add(m)
	}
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
	if x.out.flush() {
		x.drops.Add(1)
		p.lost(x.id)
	}
}
