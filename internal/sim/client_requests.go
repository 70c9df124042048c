package sim

import (
	"cmp"
	"maps"
	"slices"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/revision"
	"github.com/kvd-db/kvd/kv"
)

// answer is the response or error that a client receives.
type answer struct {
	response *kv.Response
	admin    *kv.AdminResponse
	err      *kv.Error
	observed kv.Timestamp // the node's observed timestamp, which the stream carries
	lost     bool         // the connection broke; err is set, and no response will follow
}

// clientRequests tracks the client requests that are in flight in one process.
type clientRequests struct {
	p    *process
	last node.RequestID
	open map[node.RequestID]openRequest
}

// openRequest is a request that awaits its response.
type openRequest struct {
	tell func(answer)
	text string // the request in the trace's format, or "" if it is not traced
}

func (d *clientRequests) admit(r openRequest) node.RequestID {
	d.last++
	d.open[d.last] = r
	return d.last
}

func (d *clientRequests) reply(r node.Reply) {
	d.answer(r.ID, answer{response: r.Response, err: r.Err})
}

func (d *clientRequests) adminReply(r node.AdminReply) {
	d.answer(r.ID, answer{admin: r.Response, err: r.Err})
}

func (d *clientRequests) answer(id node.RequestID, a answer) {
	r, ok := d.open[id]
	if !ok {
		d.p.w.trace.note(21, uint64(id)) // canceled, or answered twice
		return
	}
	delete(d.open, id)
	a.observed = d.p.observed()
	kind := uint64(0)
	if a.err != nil {
		kind = uint64(a.err.Kind)
	}
	d.p.w.trace.note(20, uint64(d.p.m.id), uint64(id), kind)
	if d.p.w.trace.lines {
		// Repeat the request, so that a search for its key or its commit also finds the response.
		d.p.w.trace.line("node %d answers %d %s <- %s", d.p.m.id, id, describeAnswer(a), cmp.Or(r.text, "admin"))
	}
	r.tell(a)
}

// close breaks all connections.
func (d *clientRequests) close() {
	open := d.open
	d.open = nil
	for _, id := range slices.SortedFunc(maps.Keys(open), func(a, b node.RequestID) int { return cmp.Compare(a, b) }) {
		open[id].tell(answer{lost: true, err: kv.Errorf(kv.Unavailable, "the connection to node %d broke", d.p.m.id)})
	}
}

// ClientFaults holds the probabilities of faults between clients and nodes.
type ClientFaults struct {
	LoseRequest float64 // the connection breaks before a request arrives
	LoseAnswer  float64 // the connection breaks before a response arrives
	Double      float64 // a request arrives twice, the second time up to DoubleLate later
	DoubleLate  ns
	Cancel      float64 // a client cancels an attempt that it abandons
}

// sentRequest is a client request in flight.
type sentRequest struct {
	w        *World
	from     region
	to       *machine
	req      *kv.Request
	admin    *kv.AdminRequest
	answer   func(answer)
	answered bool
	doubled  bool // it arrives twice
	at       *eventLoop
	id       node.RequestID
}

// send sends a request to a node. It calls tell at most once.
func (w *World) send(to kv.NodeID, req *kv.Request, admin *kv.AdminRequest, tell func(answer)) *sentRequest {
	return w.sendFrom(0, to, req, admin, tell)
}

// sendFrom is like send, for a client in a region.
func (w *World) sendFrom(
	from region, to kv.NodeID, req *kv.Request, admin *kv.AdminRequest, tell func(answer),
) *sentRequest {
	c := &sentRequest{w: w, from: from, to: w.machine(to), req: req, admin: admin, answer: tell}
	f := w.faults().Clients
	switch {
	case w.chance(f.LoseRequest):
		w.after(c.delay(), func() { c.deliver(brokenConnection(to)) })
	case req != nil && req.Revisioned != nil && req.Revisioned.UsesID() && w.chance(f.Double):
		// Deliver the request once, but late.
		if w.chance(0.5) {
			w.after(c.delay(), func() { c.deliver(brokenConnection(to)) })
		}
		w.after(w.upTo(f.DoubleLate), c.arrive)
	default:
		w.after(c.delay(), c.arrive)
		// Revisioned keyspaces are excluded because they would execute the duplicate.
		if req != nil && req.Revisioned == nil && w.chance(f.Double) {
			c.doubled = true
			w.after(w.upTo(f.DoubleLate), c.arrive)
		}
	}
	return c
}

// delay picks the one-way delay between the client and the node.
func (c *sentRequest) delay() ns {
	return c.w.net.delay() + c.w.net.travel(c.from, c.w.cfg.geography.regionOf(c.to.id))
}

func brokenConnection(to kv.NodeID) answer {
	return answer{lost: true, err: kv.Errorf(kv.Unavailable, "the connection to node %d broke", to)}
}

func (c *sentRequest) deliver(a answer) {
	if c.req != nil && c.req.Commit != nil {
		c.w.heardOf(c.req.Commit, a)
	}
	if !c.answered {
		c.answered = true
		c.answer(a)
	}
}

// arrive handles the arrival of the request at the node.
func (c *sentRequest) arrive() {
	w, p := c.w, c.to.process
	if p != nil && !p.dead && c.req != nil && c.req.Revisioned != nil && w.chance(0.7) {
		// The engine may change before the request reaches the event loop (rule R1a).
		if prepared := revision.Prepare(c.req.Revisioned, p.applier.engine.Newest()); prepared != nil {
			w.after(w.upTo(2*w.faults().Disk.ReadMax), func() { c.submit(p, prepared) })
			return
		}
	}
	c.submit(p, nil)
}

// submit passes the request to an event loop of p.
func (c *sentRequest) submit(p *process, prepared *revision.Prepared) {
	w := c.w
	if p == nil || p.dead {
		w.after(c.delay(), func() {
			c.deliver(answer{err: kv.Errorf(kv.Unavailable, "node %d is not running", c.to.id)})
		})
		return
	}
	var text string
	if w.trace.lines {
		text = describeRequest(c.req, c.admin)
	}
	id := p.requests.admit(openRequest{text: text, tell: func(a answer) {
		refused := c.duplicateRefused(a)
		w.hist.reached.countIf(duplicateMeetsFullDisk, refused)
		if w.chance(w.faults().Clients.LoseAnswer) || refused {
			w.trace.line("node %d: the response is lost <- %s", p.m.id, text)
			a = brokenConnection(c.to.id)
		}
		w.after(c.delay(), func() { c.deliver(a) })
	}})
	l := p.loops[0]
	if c.req != nil {
		l = p.at(c.req.Partition)
	} else if i := node.AdminLoop(c.admin, len(p.loops)); i > 0 {
		l = p.loops[i]
	}
	c.at = l
	c.id = id
	l.cpu.request(c.req)
	w.trace.note(22, uint64(p.m.id), uint64(id))
	if w.trace.lines {
		w.trace.line("node %d request %d %s", p.m.id, id, text)
	}
	l.post(fromAnywhere, func(now kv.Instant) {
		if prepared != nil {
			prepared.Refresh(p.applier.engine.Newest())
		}
		if c.req != nil {
			l.usage.requests++
			w.hist.reached.request(l.node, c.req)
			l.node.Request(now, id, c.req, prepared)
		} else {
			l.node.Admin(now, id, c.admin)
		}
	})
}

// duplicateRefused reports whether a full disk has refused one of two copies of a commit. The leader
// does not remember that refusal, so it may execute the other copy. A real client knows this, because
// it sends a second copy only after losing a response. The simulated client must lose one too.
func (c *sentRequest) duplicateRefused(a answer) bool {
	return c.doubled && c.req.Commit != nil && a.err != nil && a.err.Kind == kv.DiskFull
}

// forget abandons the request, and sometimes sends a cancellation to the node.
func (c *sentRequest) forget() {
	c.answered = true
	l, id := c.at, c.id
	if l == nil || l.p.dead || !c.w.chance(c.w.faults().Clients.Cancel) {
		return
	}
	c.w.after(c.delay(), func() {
		if l.p.dead {
			return
		}
		if _, ok := l.p.requests.open[id]; ok {
			delete(l.p.requests.open, id)
			var partition kv.PartitionID
			if c.req != nil {
				partition = c.req.Partition
			}
			l.post(fromAnywhere, func(now kv.Instant) { l.node.Cancel(now, id, partition) })
		}
	})
}
