package sim

import (
	"sync"

	leasewatch "github.com/kvd-db/kvd/internal/expiry/leases"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// input delivers one event to a node.
type input func(now kv.Instant)

// source identifies the origin of inputs. Inputs from one source are delivered in order, and
// different sources interleave arbitrarily.
type source int

// The input sources of a process. Client requests and read completions are unordered, because
// clients have separate connections and reads run in a pool.
const (
	fromTimer source = iota
	fromLog
	fromApplier
	fromBulk
	fromAnywhere // unordered
	fromLoops    // other loops of the same process
	fromNodes    // the first of two lanes per node
)

// from returns the source for one lane of a node's messages.
func (p *process) from(id kv.NodeID, lane int) source {
	return fromNodes + source(2*int(id-1)+lane)
}

// process is one run of a server: its loops, each with a node, and the threads that work for them.
// It ends with kill; the machine's disks outlive it.
type process struct {
	w         *World
	m         *machine
	id        kv.NodeID // the machine's own, unless the process has a host
	loops     []*eventLoop
	pauses    pauses
	low       *node.LowWater
	log       logThread
	applier   applier
	host      *host  // nil unless machines boot through package lifecycle
	links     *links // nil unless the scenario has routes
	readers   readers
	threads   threads
	requests  clientRequests
	snapshots snapshots
	flow      replication.Flow // the node's flow control limits
	scripts   []*script        // those that are running
	leases    leasewatch.Watcher
	leasesMet []kv.LeaseID // reported by the loops, and not passed to the watcher yet
	dead      bool
}

// pauses records which parts of a process are paused.
type pauses struct {
	drawsLost ns   // timestamp requests are dropped until this time
	paused    ns   // the whole process is paused until this time
	freeze    ns   // if positive, the length of a pause between the next turn and its effects
	stalled   bool // loop 0 was told that another loop is stalled
}

// Costs of the event loop.
const (
	turnDelayMin   = 3 * us
	turnDelayMax   = 40 * us
	tickInterval   = 10 * ms
	inputsPerTurn  = 64
	resumeSpread   = 1 * ms // threads resume within this time after a pause
	messageTurnMax = 1 << 20
)

// later runs do on a thread of the process after d. The call is deferred while the process is
// paused, and dropped if the process dies.
func (p *process) later(d ns, do func()) {
	p.w.after(d, func() { p.resume(do) })
}

func (p *process) resume(do func()) {
	switch {
	case p.dead:
	case p.w.now < p.pauses.paused:
		p.w.after(p.pauses.paused-p.w.now+p.w.upTo(resumeSpread), func() { p.resume(do) })
	default:
		do()
	}
}

// pause stops the whole process, as SIGSTOP does. Its disk and network keep working.
func (p *process) pause(d ns) {
	if p.dead {
		return
	}
	p.pauses.paused = max(p.pauses.paused, p.w.now+d)
	if p.w.cfg.StoppingClocks {
		p.m.clock.standStill(p.pauses.paused)
	}
	p.w.trace.note(2, uint64(p.m.id), uint64(d))
	p.w.trace.line("node %d pauses for %dms", p.m.id, d/ms)
}

// receive decodes a message and posts it to the responsible event loops.
func (p *process) receive(from kv.NodeID, raw []byte) {
	if p == nil || p.dead {
		return
	}
	in := newInbound()
	m := &in.message
	var err error
	if *m, err = node.DecodeMessage(raw); err != nil {
		p.w.violate("codec", "", "node %d cannot decode a message of node %d: %v", p.m.id, from, err)
		return
	}
	if p.host != nil && from != p.id && !p.host.links.delivers(from, m) {
		return
	}
	p.w.hist.reached.message(p, m)
	lane := 1
	if m.Urgent() {
		lane = 0
	}
	p.w.trace.note(3, uint64(from), uint64(p.m.id))
	if p.w.trace.lines {
		p.w.trace.line("recv %d>%d %s", from, p.m.id, describe(m))
	}
	loops := p.loops
	if i := m.Loop(len(loops)); i != node.EveryLoop {
		loops = loops[i : i+1]
	}
	in.from = from
	for i, l := range loops {
		if i > 0 {
			in = newInbound()
			in.from = from
			in.message = *m
		}
		in.to = l.node
		l.cpu.message(m)
		l.post(p.from(from, lane), in.deliver)
	}
}

// inbound is a message in a loop's inbox. It is pooled because a cluster of 250 nodes exchanges over
// a million messages per second.
type inbound struct {
	from    kv.NodeID
	to      *node.Node
	message node.Message
	deliver input
}

var inbounds sync.Pool

func newInbound() *inbound {
	if in, ok := inbounds.Get().(*inbound); ok {
		return in
	}
	in := &inbound{}
	in.deliver = func(now kv.Instant) {
		in.to.Receive(now, in.from, in.message)
		inbounds.Put(in)
	}
	return in
}

// kill ends the process between two events. Messages that it has sent stay in flight.
func (p *process) kill() {
	if p.dead {
		return
	}
	p.dead = true
	for _, l := range p.loops {
		l.inbox = nil
		l.waiting = 0
	}
	p.requests.close()
	p.threads.close()
	p.snapshots.close()
	p.endScripts()
	p.w.net.disconnect(p.m.id)
}
