package sim

import (
	"github.com/kvd-db/kvd/internal/transport/route"
	"github.com/kvd-db/kvd/kv"
)

// This file simulates TCP connections between nodes, direct or through a relay. Unlike the plain
// network, a connection loses nothing while a link is cut: it holds its data, and retransmits it with
// backoff until the link returns or an end gives up.

// The timeouts of the host (L88) and of its kernel.
const (
	connectTimeout      = s
	handshakeTimeout    = 2 * s
	handshakeTimeoutMax = 16 * s
	retransmitMin       = 5 * ms   // later segments reveal a loss within a few round trips
	retransmitTimeout   = 200 * ms // otherwise a timer does, which doubles with each attempt
	// thawPoll is how often data that waits for a frozen process checks whether it has resumed.
	thawPoll = 50 * ms
)

// leg is one TCP connection of a route. Its first node has opened it.
type leg struct{ from, to kv.NodeID }

// legsOf returns the legs of a route.
func legsOf(from, via, to kv.NodeID) []leg {
	if via == route.Direct {
		return []leg{{from, to}}
	}
	return []leg{{from, via}, {via, to}}
}

// blocks reports whether a leg is cut in either direction, or forbidden by a firewall.
func (n *network) blocks(x leg) bool {
	out, back := n.link(x.from, x.to), n.link(x.to, x.from)
	return n.w.now < max(out.cut, back.cut, out.walled)
}

// passes decides whether a segment and its acknowledgment get across a leg.
func (n *network) passes(x leg) bool { return n.arrives(x) && n.returns(x) }

// arrives decides whether a packet of a leg's opener gets across.
func (n *network) arrives(x leg) bool { return !n.blocks(x) && !n.w.chance(n.link(x.from, x.to).loss) }

// returns decides whether a packet gets back to the opener of a leg that is not blocked.
func (n *network) returns(x leg) bool { return !n.w.chance(n.link(x.to, x.from).loss) }

// wall blocks the connections that a opens to b for d, old and new. Those of b still work.
func (n *network) wall(a, b kv.NodeID, d ns) {
	l := n.link(a, b)
	l.walled = max(l.walled, n.w.now+d)
	n.w.trace.note(14, uint64(a), uint64(b), uint64(d))
	n.w.trace.line("cut the connections that %d opens to %d for %dms", a, b, d/ms)
}

// frozen reports whether the whole process is paused.
func (p *process) frozen() bool { return p.w.now < p.pauses.paused }

// connection is a TCP connection that one process opens to another, or two that a relay joins.
type connection struct {
	net    *network
	from   *process
	peer   kv.NodeID
	via    kv.NodeID
	legs   []leg
	ends   []*process // the process that has accepted each leg so far
	failed func()     // tells the opener that the connection has ended

	open   bool // the handshake is complete
	closed bool // by the opener; all data in flight is lost
	out    stream
	back   stream

	segments route.Segments // of out, since the opener last received a pulse

	heardAt ns         // when the opener last received a pulse
	pulseAt kv.Instant // when the receiver's next pulse is due
}

// stream is one direction of a connection.
type stream struct {
	last [2]ns    // arrival of the newest data, by lane
	held []func() // data that waits for a retransmission or for a frozen process, oldest first
}

// receiver returns the process at the far end.
func (c *connection) receiver() *process { return c.ends[len(c.ends)-1] }

// fail ends the connection after d, unless it has ended by then.
func (c *connection) fail(d ns) {
	c.from.later(d, func() {
		if !c.closed {
			c.closed = true
			c.failed()
		}
	})
}

// dial opens the legs in turn, and calls opened after the handshake.
func (c *connection) dial(timeout ns, accepted, opened func()) {
	c.from.later(timeout, func() {
		if !c.open {
			c.fail(0)
		}
	})
	c.connect(func() {
		c.send(0, func() {
			accepted()
			c.respond(func() {
				c.open = true
				c.heardAt = c.net.w.now
				opened()
			})
		})
	})
}

// connect opens the next leg. The kernel accepts it for a frozen process, but a frozen relay opens
// no second leg.
func (c *connection) connect(then func()) {
	n := c.net
	if len(c.ends) == len(c.legs) {
		then()
		return
	}
	x := c.legs[len(c.ends)]
	if !n.passes(x) {
		c.fail(connectTimeout)
		return
	}
	n.w.after(c.delay(x.from, x.to)+c.delay(x.to, x.from), func() {
		switch p := n.w.machine(x.to).alive(); {
		case c.closed:
		case p == nil, x.to == c.via && !p.relays():
			c.fail(0)
		default:
			c.ends = append(c.ends, p)
			p.resume(func() { c.connect(then) })
		}
	})
}

// delay picks the one-way delay between two nodes.
func (c *connection) delay(from, to kv.NodeID) ns {
	d := c.net.delay() + c.net.distance(from, to)
	if l := c.net.link(from, to); c.net.w.now < l.slow {
		d += l.slowBy
	}
	return d
}

// send transmits data to the receiver, and returns the time at which it is due. Lane 0 overtakes
// lane 1.
func (c *connection) send(lane int, deliver func()) ns {
	d := ns(0)
	for _, x := range c.legs {
		d += c.delay(x.from, x.to)
	}
	return c.transmit(&c.out, lane, d, deliver)
}

// respond transmits data to the opener.
func (c *connection) respond(deliver func()) {
	d := ns(0)
	for _, x := range c.legs {
		d += c.delay(x.to, x.from)
	}
	c.transmit(&c.back, 0, d, deliver)
}

// transmit sends data that takes at least d, and returns the time at which it is due. Data never
// overtakes earlier data of its lane.
func (c *connection) transmit(x *stream, lane int, d ns, deliver func()) ns {
	w := c.net.w
	x.last[lane] = max(x.last[lane], w.now+d)
	w.after(x.last[lane]-w.now, func() {
		x.held = append(x.held, deliver)
		// If other data is already held, a flush is scheduled, and will deliver this too.
		if len(x.held) == 1 {
			c.flush(x, 0)
		}
	})
	return x.last[lane]
}

// flush delivers the data of a stream if it can pass, and otherwise schedules the next attempt.
func (c *connection) flush(x *stream, retransmits int) {
	w := c.net.w
	switch {
	case c.closed, c.from.dead && (x == &c.back || retransmits > 0):
		x.held = nil
	case !c.passes(x):
		wait := retransmitTimeout << retransmits
		if retransmits == 0 {
			wait = w.between(retransmitMin, wait)
		}
		w.after(wait, func() { c.flush(x, retransmits+1) })
	case c.ends[0].dead || c.receiver().dead:
		x.held = nil
		c.fail(c.net.delay() + c.net.distance(c.peer, c.from.m.id)) // the kernel resets the connection
	case c.unread(x):
		w.after(thawPoll, func() { c.flush(x, 0) })
	default:
		for _, deliver := range x.held {
			if !c.closed {
				deliver()
			}
		}
		clear(x.held)
		x.held = x.held[:0]
	}
}

// passes decides whether a segment of a stream gets across all legs, and counts it as the opener's
// kernel would. A lost acknowledgment causes a retransmission, but does not count as a loss.
func (c *connection) passes(of *stream) bool {
	for _, x := range c.legs {
		arrived := c.net.arrives(x)
		if of == &c.out {
			c.segments.Sent++
			if !arrived {
				c.segments.Lost++
			}
		}
		if !arrived || !c.net.returns(x) {
			return false
		}
	}
	return true
}

// unread reports whether the relay or the reader of a stream is frozen.
func (c *connection) unread(x *stream) bool {
	reader := c.from
	if x == &c.out {
		reader = c.receiver()
	}
	return reader.frozen() || c.via != route.Direct && c.ends[0].frozen()
}
