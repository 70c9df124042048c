package sim

import (
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// NetworkFaults configures the faults of individual messages. Delays are one-way.
type NetworkFaults struct {
	DelayMin, DelayMax ns
	Spike              float64 // probability of an extra delay of up to SpikeMax
	SpikeMax           ns
	// Break is the probability that a message breaks its stream. All messages in flight are then
	// lost, and both ends are notified.
	Break   float64
	Drop    float64 // probability that a message is silently lost
	Double  float64 // probability that a message is duplicated
	Reorder bool    // messages overtake each other
	// AppendPace is the bandwidth for log appends in bytes per second, or 0 for no limit. If it is
	// set, other messages overtake appends.
	AppendPace int
	Chunk      ns // extra delay per snapshot chunk, even after the faults end
}

// link is one direction between two nodes. Urgent messages overtake the others (L8).
type link struct {
	from, to kv.NodeID
	last     [3]ns  // arrival of the newest message, by lane
	stream   uint64 // connection number; messages on older connections are lost
	life     uint64 // newest incarnation of the sender seen; older connections are closed
	cut      ns     // all messages are dropped until this time
	cutBulk  ns     // all messages except heartbeats are dropped until this time
	slow     ns     // messages are delayed by slowBy until this time
	slowBy   ns
	walled   ns      // connections in this direction are blocked until this time
	loss     float64 // probability that a packet of a connection is lost
	load     linkLoad

	thin    int // bandwidth in bytes per second, or 0 for no limit
	drained ns  // when a thin link has carried all that was sent
}

// linkLoad measures the traffic in flight on a link.
type linkLoad struct{ messages, bytes int64 }

// network holds the links between all nodes.
type network struct {
	w      *World
	faults NetworkFaults
	links  [][]*link // by from-1, to-1
	quiet  bool      // faults are disabled
}

func newNetwork(w *World, nodes int, f NetworkFaults) *network {
	n := &network{w: w, faults: f}
	for a := range nodes {
		row := make([]*link, nodes)
		for b := range nodes {
			row[b] = &link{from: kv.NodeID(a + 1), to: kv.NodeID(b + 1)}
		}
		n.links = append(n.links, row)
	}
	return n
}

func (n *network) link(from, to kv.NodeID) *link { return n.links[from-1][to-1] }

// delay picks a one-way delay, excluding the faults of any particular link.
func (n *network) delay() ns {
	d := n.w.between(n.faults.DelayMin, n.faults.DelayMax)
	if !n.quiet && n.w.chance(n.faults.Spike) {
		d += n.w.upTo(n.faults.SpikeMax)
	}
	return d
}

// send transmits a message. It can arrive even if its sender dies in the meantime.
func (n *network) send(from, to kv.NodeID, m *node.Message) {
	if to == 0 || int(to) > len(n.links) {
		return
	}
	raw := node.AppendMessage(nil, m)
	n.w.trace.bytes(raw)
	if n.w.traps.loss.drops(from, to, m) || n.w.spaces.merging.loses(to, m) {
		return
	}
	if m.Raft != nil {
		n.w.traps.sent(n.w, from, to, m.Raft)
		if n.w.traps.silenced(n.w, from, to, m.Raft) {
			return
		}
	}
	if x := n.w.spaces.dropping; x != nil && m.Transactions != nil {
		x.drained(from, m.Transactions.Drained)
	}
	if m.RemoteRequest != nil {
		if n.w.spaces.dropping.delays(from, m.RemoteRequest.Request) || n.w.losesValidation(m.RemoteRequest.Request) ||
			n.w.stallsEntry(m.RemoteRequest.Request) {
			return
		}
		n.w.traps.called(n.w, from, to, raw, m.RemoteRequest.Request)
		if n.w.traps.loses(n.w, to, m.RemoteRequest.Request) ||
			n.w.traps.held(n.w, from, to, raw, m.RemoteRequest.Request) {
			return
		}
	}
	if from == to {
		n.local(from, raw)
		return
	}
	if !n.w.understood(n.w.machine(from), n.w.machine(to), m) {
		return
	}
	l := n.link(from, to)
	if !n.quiet && n.w.chance(n.faults.Break) {
		n.breakStreams(from, to)
		return
	}
	if !n.quiet && n.w.chance(n.faults.Drop) {
		return
	}
	if n.w.cfg.Routes {
		n.w.machine(from).process.links.send(to, raw, m)
		return
	}
	lane := 1
	if m.Urgent() {
		lane = 0
	}
	if m.AppendsTo() != 0 && n.faults.AppendPace > 0 {
		lane = 2
	}
	n.carry(l, lane, raw, m)
	if !n.quiet && n.w.chance(n.faults.Double) {
		n.carry(l, lane, raw, m)
	}
}

// local delivers a node's message to itself. The message arrives in a later turn and is never lost.
func (n *network) local(id kv.NodeID, raw []byte) {
	p := n.w.machine(id).process
	n.w.after(us, func() { p.receive(p.id, raw) })
}

// carry schedules the arrival of a message. Its fate is decided when it arrives, so a cut or a
// broken stream also loses the messages in flight. It can reach only the process that was the
// receiver when it was sent.
func (n *network) carry(l *link, lane int, raw []byte, m *node.Message) {
	d := n.delay() + n.distance(l.from, l.to)
	if lane == 2 {
		d += ns(len(raw)) * s / ns(n.faults.AppendPace)
	}
	if l.thin > 0 {
		var wait ns
		lane, wait = l.thinDelay(n.w.now, len(raw), m)
		d += wait
	}
	if n.w.now < l.slow {
		d += l.slowBy
	}
	at := n.w.now + d
	if !n.faults.Reorder || n.quiet {
		at = max(at, l.last[lane])
	}
	l.last[lane] = max(l.last[lane], at)
	if n.w.trace.lines {
		n.w.trace.line("send %d>%d due +%dus %s", l.from, l.to, (at-n.w.now)/us, describe(m))
	}
	stream, life, target := l.stream, n.w.machine(l.from).incarnation, n.w.machine(l.to).process
	if target == nil {
		return
	}
	sender := n.w.machine(l.from).process
	l.load.messages++
	l.load.bytes += int64(len(raw))
	n.w.after(at-n.w.now, func() {
		l.load.messages--
		l.load.bytes -= int64(len(raw))
		if l.stream != stream || life < l.life || n.w.now < l.cut || lane > 0 && n.w.now < l.cutBulk {
			return
		}
		l.life = life
		if target.host == nil || target.host.links.hasAccepted(sender) {
			target.receive(sender.id, raw)
		}
	})
}

// breakStreams breaks the connection between two nodes. Messages in flight in both directions are
// lost, and both nodes are notified.
func (n *network) breakStreams(a, b kv.NodeID) {
	n.w.trace.note(11, uint64(a), uint64(b))
	n.w.trace.line("stream %d-%d breaks", a, b)
	if n.w.cfg.Routes {
		n.reset(func(x leg) bool { return x == leg{a, b} || x == leg{b, a} })
		return
	}
	n.link(a, b).stream++
	n.link(b, a).stream++
	n.peerLost(a, b)
	n.peerLost(b, a)
}

// peerLost notifies a node that its stream to a peer has broken.
func (n *network) peerLost(at, lost kv.NodeID) {
	p := n.w.machine(at).process
	if p == nil {
		return
	}
	n.w.after(n.delay()+n.distance(lost, at), func() {
		if p.host != nil {
			p.host.links.closeBroken()
			return
		}
		p.every(p.from(lost, 1), func(n *node.Node, now kv.Instant) { n.PeerLost(now, lost) })
	})
}

// disconnect breaks the streams to a dead process. Its peers are notified, and no message that was
// sent to it reaches the next incarnation.
func (n *network) disconnect(id kv.NodeID) {
	if n.w.cfg.Routes {
		n.reset(func(x leg) bool { return x.to == id })
		return
	}
	for i := range n.links {
		o := kv.NodeID(i + 1)
		if o == id {
			continue
		}
		n.link(o, id).stream++
		n.peerLost(o, id)
	}
}

// cut drops the messages from a to b for d. If bulk is set, heartbeats still get through.
func (n *network) cut(a, b kv.NodeID, d ns, bulk bool) {
	if a == b {
		return
	}
	l := n.link(a, b)
	if bulk {
		l.cutBulk = max(l.cutBulk, n.w.now+d)
	} else {
		l.cut = max(l.cut, n.w.now+d)
	}
	n.w.trace.note(12, uint64(a), uint64(b), uint64(d))
	n.w.trace.line("cut %d>%d for %dms, all but heartbeats %v", a, b, d/ms, bulk)
}

// cutBoth cuts both directions.
func (n *network) cutBoth(a, b kv.NodeID, d ns, bulk bool) {
	n.cut(a, b, d, bulk)
	n.cut(b, a, d, bulk)
}

// slow delays the messages from a to b during the next d.
func (n *network) slow(a, b kv.NodeID, d, by ns) {
	l := n.link(a, b)
	l.slow = n.w.now + d
	l.slowBy = by
	n.w.trace.note(13, uint64(a), uint64(b), uint64(d), uint64(by))
	n.w.trace.line("slow %d>%d for %dms by %dms", a, b, d/ms, by/ms)
}

// heal ends all faults of the network. Messages that were lost stay lost.
func (n *network) heal() {
	n.quiet = true
	for _, row := range n.links {
		for _, l := range row {
			if n.w.now < l.cut || n.w.now < l.cutBulk {
				n.breakStreams(l.from, l.to) // a long outage breaks the connection
			}
			l.cut = 0
			l.cutBulk = 0
		}
	}
	n.mend()
}

// mend ends the faults of all links, and leaves their connections as they are.
func (n *network) mend() {
	for _, row := range n.links {
		for _, l := range row {
			l.cut = 0
			l.cutBulk = 0
			l.slow = 0
			l.walled = 0
			l.loss = 0
		}
	}
}
