package sim

import (
	"slices"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/transport/route"
	"github.com/kvd-db/kvd/kv"
)

// This file stands in for package internal/host/link in scenarios with Routes. Each process keeps one
// link to each peer, on the route that the production route.Table chooses (docs/design/routes.md).

// The host's delays between attempts to open a link, and its timeouts for a link without pulses and
// for a snapshot without progress.
const (
	reconnectMin       = 20 * ms
	reconnectMax       = 250 * ms
	linkSilenceMax     = 5 * s
	snapshotSilenceMax = 30 * s
)

// detoursEvery is the interval of the host's health checks.
const detoursEvery = s

// links holds the connections of one process to all other nodes.
type links struct {
	p       *process
	timing  route.Timing
	table   *route.Table
	peers   []*peerLinks    // by ID-1; nil for the node itself
	detours []kv.PeerStatus // as the node was last told
	lossy   []kv.NodeID     // likewise
}

// peerLinks holds the connections between a process and one other node.
type peerLinks struct {
	id       kv.NodeID
	link     *connection // open, or being opened
	probe    *connection // direct; nil while the link is direct
	accepted *connection // the peer's newest link to this process
	wait     ns          // backoff before the next attempt to open the link
	timeout  ns          // of the next handshake
}

// startLinks begins to connect a process to all other nodes, if the scenario has routes.
func (p *process) startLinks() {
	if !p.w.cfg.Routes {
		return
	}
	t := &links{
		p: p, timing: route.Timing{Support: p.w.params().SupportDuration},
		peers: make([]*peerLinks, len(p.w.machines)),
	}
	t.table = route.NewTable(p.m.id, t.timing, t.moved)
	p.links = t
	for i, m := range p.w.machines {
		if m != p.m {
			t.table.Add(t.now(), m.id)
			t.peers[i] = &peerLinks{id: m.id, wait: reconnectMin, timeout: handshakeTimeout}
			t.openLink(t.peers[i], route.Direct, 0)
		}
	}
	p.later(p.w.upTo(ns(t.timing.Tick())), t.tick)
	p.later(detoursEvery, t.reportDetours)
}

// reportLoss tells the node which links lose packets.
func (t *links) reportLoss() {
	lossy := t.table.Lossy()
	if !slices.Equal(lossy, t.lossy) {
		t.p.w.trace.line("node %d: packets to the nodes %v are lost", t.p.m.id, lossy)
	}
	if len(lossy)+len(t.lossy) > 0 {
		t.p.every(fromTimer, func(n *node.Node, now kv.Instant) { n.LossyLinks(now, lossy) })
	}
	t.lossy = lossy
}

// reportDetours tells the node which links are relayed or down, as the host's health checks do.
func (t *links) reportDetours() {
	t.p.later(detoursEvery, t.reportDetours)
	t.reportLoss()
	var detours []kv.PeerStatus
	for _, x := range t.peers {
		switch {
		case x == nil:
		case !x.link.open:
			detours = append(detours, kv.PeerStatus{Node: x.id})
		case x.link.via != route.Direct:
			detours = append(detours, kv.PeerStatus{Node: x.id, Reached: true, Via: x.link.via})
		}
	}
	if !slices.Equal(detours, t.detours) {
		t.detours = detours
		l := t.p.loops[0]
		l.post(fromTimer, func(kv.Instant) { l.node.Detours(detours) })
	}
}

func (t *links) now() kv.Instant { return t.p.m.clock.now() }

// relays reports whether the process accepts tunnels from other nodes.
func (p *process) relays() bool {
	return !p.m.noTunnels
}

func (t *links) newConnection(to, via kv.NodeID) *connection {
	return &connection{net: t.p.w.net, from: t.p, peer: to, via: via, legs: legsOf(t.p.m.id, via, to)}
}

// openLink replaces the link to a peer by one that is dialed after d.
func (t *links) openLink(x *peerLinks, via kv.NodeID, d ns) {
	c, begun := t.newConnection(x.id, via), t.p.w.now+d
	x.link = c
	c.failed = func() { t.linkFailed(x, c, t.p.w.now-begun) }
	t.p.later(d, func() {
		if !c.closed {
			c.dial(x.timeout, func() { c.receiver().links.accept(c) }, func() {
				x.wait = reconnectMin
				x.timeout = handshakeTimeout
				t.table.Opened(t.now(), x.id, via)
			})
		}
	})
}

// linkFailed retries a link that has ended or could not be opened, unless the route changes.
func (t *links) linkFailed(x *peerLinks, c *connection, lasted ns) {
	switch {
	case c.open:
		t.p.w.trace.line("link %d>%d breaks", t.p.m.id, x.id)
		t.lost(x.id)
		c.open = false
	case lasted >= x.timeout:
		x.timeout = min(2*x.timeout, handshakeTimeoutMax)
	}
	t.table.Failed(t.now(), x.id, c.via)
	if x.link == c {
		t.openLink(x, c.via, max(x.wait-lasted, reconnectMin))
		x.wait = min(2*x.wait, reconnectMax)
	}
}

// lost notifies the node that messages between it and a peer may have been lost.
func (t *links) lost(id kv.NodeID) {
	t.p.every(t.p.from(id, 1), func(n *node.Node, now kv.Instant) { n.PeerLost(now, id) })
}

// accept makes c the link from its opener. The node learns that an older link of the same process
// has ended, because a response on it may be lost.
func (t *links) accept(c *connection) {
	x := t.peers[c.from.m.id-1]
	if c.from.dead {
		return
	}
	if x.accepted != nil && x.accepted.from == c.from {
		t.lost(x.id)
	}
	x.accepted = c
}

// moved replaces all connections to a peer whose route has changed.
func (t *links) moved(id, via kv.NodeID) {
	w, x := t.p.w, t.peers[id-1]
	w.trace.note(15, uint64(t.p.m.id), uint64(id), uint64(via))
	w.trace.line("route %d>%d has the relay %d", t.p.m.id, id, via)
	w.routeChanged(t.p.m.id, id, via)
	if x.link.open {
		t.lost(id)
	}
	x.link.closed = true
	x.link.open = false
	for _, s := range slices.Clone(t.p.snapshots.open) {
		if s.from == t.p && s.to != nil && s.to.m.id == id {
			s.end(false)
		}
	}
	x.wait = reconnectMin
	x.timeout = handshakeTimeout
	t.openLink(x, via, 0)
	switch {
	case via != route.Direct && x.probe == nil:
		t.openProbe(x, 0)
	case via == route.Direct && x.probe != nil:
		x.probe.closed = true
		x.probe = nil
	}
}

// openProbe replaces the direct probe to a peer by one that is dialed after d.
func (t *links) openProbe(x *peerLinks, d ns) {
	c := t.newConnection(x.id, route.Direct)
	x.probe = c
	c.failed = func() { t.openProbe(x, reconnectMax) }
	t.p.later(d, func() {
		if !c.closed {
			c.dial(handshakeTimeout, func() {}, func() {})
		}
	})
}

// tick closes silent connections, and sends the keepalives of probes and the table's queries.
func (t *links) tick() {
	p := t.p
	p.later(p.m.clock.span(ns(t.timing.Tick())), t.tick)
	for _, x := range t.peers {
		if x == nil {
			continue
		}
		x.link.watch()
		if c := x.probe; c != nil && c.open && !c.closed {
			c.watch()
			c.send(0, func() { t.pulse(c, func() { t.table.Probed(t.now(), x.id) }) })
		}
	}
	for _, q := range t.table.Tick(t.now()) {
		if c := t.peers[q.Relay-1].link; c.open {
			t.query(c, q)
		}
	}
}

// watch ends an open connection that has had no pulse for too long.
func (c *connection) watch() {
	if c.open && c.net.w.now-c.heardAt > linkSilenceMax {
		c.fail(0)
	}
}

// query sends a query on the link to its relay, whose offer returns on the same connection.
func (t *links) query(c *connection, q route.Query) {
	t.p.w.hist.counts["route queries"]++
	t.p.m.queries++
	c.send(0, func() {
		relay := c.receiver().links
		if offered := relay.table.Offer(relay.now(), q.Targets); len(offered) > 0 {
			c.respond(func() { t.table.Offered(t.now(), q.Relay, offered) })
		}
	})
}

// pulse has the receiver of a connection return a pulse, if one is due.
func (t *links) pulse(c *connection, heard func()) {
	now := c.receiver().m.clock.now()
	if now < c.pulseAt {
		return
	}
	c.pulseAt = now.Add(t.timing.Pulse())
	c.respond(func() {
		c.heardAt = t.p.w.now
		if c.via == route.Direct {
			t.table.Counted(t.now(), c.peer, c.segments)
			c.segments = route.Segments{}
		}
		heard()
	})
}

// send transmits a message on the link to a peer, or drops it if no link is open.
func (t *links) send(to kv.NodeID, raw []byte, m *node.Message) {
	w, c, lane := t.p.w, t.peers[to-1].link, 1
	if !c.open {
		return
	}
	if m.TakesUrgentLane() {
		lane = 0
	}
	urgent := m.Urgent() // the event loop reuses m
	due := c.send(lane, func() {
		from, target := t.p.m.id, c.receiver()
		if target.links.peers[from-1].accepted != c {
			return
		}
		t.pulse(c, func() { t.table.Heard(t.now(), to, c.via) })
		if urgent || w.now >= w.net.link(from, to).cutBulk {
			target.receive(from, raw)
		}
	})
	if w.trace.lines {
		w.trace.line("send %d>%d due +%dus %s", t.p.m.id, to, (due-w.now)/us, describe(m))
	}
}

// reset breaks the connections of all processes that have a matching leg, unless the reset cannot
// reach their openers.
func (n *network) reset(matches func(leg) bool) {
	for _, m := range n.w.machines {
		p := m.alive()
		if p == nil || p.links == nil {
			continue
		}
		for _, x := range p.links.peers {
			if x == nil {
				continue
			}
			for _, c := range []*connection{x.link, x.probe} {
				if c != nil && c.open && slices.ContainsFunc(c.legs, matches) &&
					!slices.ContainsFunc(c.legs, n.blocks) {
					c.fail(n.delay() + n.distance(c.peer, m.id))
				}
			}
		}
	}
}

// connects tries to open a connection to a node on its current route, and reports whether it can.
func (t *links) connects(to kv.NodeID) bool {
	w, via := t.p.w, t.table.Via(to)
	if via != route.Direct {
		relay := w.machine(via).alive()
		if relay == nil || relay.frozen() {
			return false
		}
		if !relay.relays() {
			t.table.Refused(t.now(), to, via)
			return false
		}
	}
	return !slices.ContainsFunc(legsOf(t.p.m.id, via, to), w.net.blocks)
}

// detour returns the delay that a relay and lost packets add to a chunk of a snapshot.
func (t *links) detour(to kv.NodeID) (d ns) {
	n := t.p.w.net
	for i, x := range legsOf(t.p.m.id, t.table.Via(to), to) {
		if i > 0 {
			d += n.delay()
		}
		if !n.passes(x) {
			d += retransmitTimeout
		}
	}
	return d
}
