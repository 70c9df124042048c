package node

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/kv"
)

// draws batches this loop's timestamp requests to the oracle. A draw is the request for one
// timestamp, and a grant is the oracle's response to a batch.
//
// Invariants: a draw is served only from a batch that was sent after the draw was added (B1). Draws
// are served in the order in which they were added, so a partition's commands get ascending
// timestamps in the order in which the leader evaluated them.
type draws struct {
	loop         *loop
	locator      *coreLocator
	closedSender *closedSender
	clients      *clientDraws
	waiting      []draw        // timestamp requests that have not been sent yet
	requests     []drawRequest // batches in flight, oldest first
	seq          uint64        // last batch number; starts from the incarnation and is per loop
	idleAt       kv.Instant    // when the last batch was sent
	pause        time.Duration // time to leave between batches, from the latest grant (B6)
	// retryTimeout is how long a batch may go without a response before all batches are resent. It
	// is twice the latest round-trip time. 0 means drawTimeout.
	retryTimeout kv.Instant
	grantedAt    kv.Instant  // when the latest grant was processed; 0 if never
	oracle       kv.NodeID   // node that the last batch was sent to
	took         windowedMin // round-trip time to the oracle
}

type draw struct {
	rep     *replica
	term    kv.Term
	token   uint64
	closes  bool   // the timestamp is the next one to close, not one for a partition
	clients uint64 // if not 0, the timestamp is for the clients with this clientDraws token
}

type drawRequest struct {
	seq   uint64
	at    kv.Instant
	draws []draw
	grant *core.Grant // the oracle's response, held until all older batches have theirs
}

const (
	drawRequestsMax = 8                                  // maximum number of batches in flight
	drawTimeout     = kv.Instant(150 * time.Millisecond) // minimum retry timeout
	drawTimeoutMax  = kv.Instant(2 * time.Second)        // maximum retry timeout; the oracle may be distant or responses lost
	drawCountMax    = 1 << 16                            // maximum number of timestamps per batch
	drawIdle        = kv.Instant(time.Second)            // an idle loop 0 requests a timestamp this often to track cluster time
)

func (d *draws) add(r *replica, token uint64) {
	r.demand.draws.count++
	d.waiting = append(d.waiting, draw{rep: r, term: r.term, token: token})
}

// addRound requests the timestamp that closedSender will close in its next round.
func (d *draws) addRound() { d.waiting = append(d.waiting, draw{closes: true}) }

// requestCurrentTime requests a timestamp only to advance the loop's observed timestamp. It
// replaces any earlier such request.
func (d *draws) requestCurrentTime() {
	d.drop(func(w draw) bool { return w == draw{} })
	d.waiting = append(d.waiting, draw{})
}

func (d *draws) idle() bool { return len(d.waiting)+len(d.requests) == 0 }

// paused reports whether timestamp requests are waiting for the end of a pause between batches.
func (d *draws) paused() bool { return len(d.waiting) > 0 && d.loop.now < d.idleAt.Add(d.pause) }

// forget drops a replica's pending timestamp requests when its leadership ends.
func (d *draws) forget(r *replica) { d.drop(func(w draw) bool { return w.rep == r }) }

// drop removes the matching timestamp requests. A batch in flight then receives more timestamps
// than it needs.
func (d *draws) drop(these func(draw) bool) {
	d.waiting = slices.DeleteFunc(d.waiting, these)
	for i := range d.requests {
		d.requests[i].draws = slices.DeleteFunc(d.requests[i].draws, these)
	}
}

// send sends the waiting draws to the oracle as a batch. It is called once per event-loop
// iteration.
func (d *draws) send() {
	// The new timestamp request also covers the clients of any earlier unsent one.
	if token := d.clients.due(); token != 0 {
		d.waiting = slices.DeleteFunc(d.waiting, func(w draw) bool { return w.clients != 0 })
		d.waiting = append(d.waiting, draw{clients: token})
	}
	for len(d.waiting) > 0 && len(d.requests) < drawRequestsMax && !d.paused() {
		to := d.locator.leader()
		if to == 0 {
			return
		}
		if to != d.oracle {
			d.oracle = to
			d.took = windowedMin{}
		}
		batch := d.waiting
		if len(batch) > drawCountMax {
			batch = batch[:drawCountMax:drawCountMax]
		}
		d.waiting = d.waiting[len(batch):]
		d.seq++
		d.idleAt = d.loop.now
		d.requests = append(d.requests, drawRequest{seq: d.seq, at: d.loop.now, draws: batch})
		count := uint32(len(batch))
		d.loop.send(to, Message{Draw: &core.Draw{Seq: d.seq, Count: count, Loop: d.loop.id.Loop}})
	}
}

// granted handles a grant from the oracle and distributes timestamps in the order of the batches.
func (d *draws) granted(from kv.NodeID, g *core.Grant) {
	d.locator.contacted(from)
	if g.Loop != d.loop.id.Loop {
		return // meant for a loop that this node ran before it restarted with fewer
	}
	for i := range d.requests {
		if d.requests[i].seq == g.Seq {
			d.requests[i].grant = g
			d.pause = g.Pause
			took := d.loop.now - d.requests[i].at
			d.took.add(d.loop.now, took)
			d.retryTimeout = min(max(2*took, drawTimeout), drawTimeoutMax)
		}
	}
	for len(d.requests) > 0 && d.requests[0].grant != nil {
		a := d.requests[0]
		d.requests = d.requests[1:]
		if int(a.grant.Count) < len(a.draws) {
			// The oracle granted too few timestamps, so request them again.
			d.waiting = append(a.draws, d.waiting...)
			continue
		}
		d.distribute(a)
	}
}

func (d *draws) distribute(a drawRequest) {
	d.grantedAt = max(d.loop.now, 1)
	ts := a.grant.First
	d.loop.observe(ts + kv.Timestamp(a.grant.Count) - 1)
	for _, w := range a.draws {
		if w.rep != nil && w.rep.leading && w.rep.term == w.term {
			w.rep.timestamped.Drawn(w.token, ts)
		}
		if w.clients != 0 {
			d.clients.drawn(w.clients, ts)
		}
		if w.closes {
			d.closedSender.drawn(ts)
		}
		ts++
	}
}

// retry requeues all batches in flight. It cannot retry only some, because timestamp requests must
// be served in order.
func (d *draws) retry() {
	if len(d.requests) == 0 {
		return
	}
	var all []draw
	for _, a := range d.requests {
		all = append(all, a.draws...)
	}
	d.waiting = append(all, d.waiting...)
	d.requests = nil
	// The newest draw for clients covers those of the older ones.
	d.drop(func(w draw) bool { return w.clients != 0 && w.clients != d.clients.asked })
}

func (d *draws) tick() {
	d.clients.tick()
	if d.loop.id.Loop == 0 && d.idle() && (d.loop.now-d.idleAt > drawIdle || d.loop.observed == 0) {
		d.requestCurrentTime()
	}
	if retryTimeout := max(d.retryTimeout, drawTimeout); len(d.requests) > 0 && d.loop.now-d.requests[0].at > retryTimeout {
		d.retryTimeout = min(2*retryTimeout, drawTimeoutMax)
		d.retry()
	}
}

func (d *draws) gauges() []Gauge {
	under, p := len(d.waiting), d.loop.cfg.Partition.WithDefaults()
	for _, a := range d.requests {
		under += len(a.draws)
	}
	return []Gauge{
		// The two extra draws are for requestCurrentTime and for a closed timestamp round. Each batch,
		// sent or not, may also have one for clients.
		{"pending timestamp requests", int64(under), int64(len(d.loop.groups.Groups())*drawsMax(p.RequestsMax) + 2 + drawRequestsMax + 1), 2},
		{"timestamp batches in flight", int64(len(d.requests)), drawRequestsMax, 1},
	}
}
