package node

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// draws merges the timestamps that the partitions of this loop wait for.
//
// Invariants: a draw is served by a grant that was requested after the draw was asked for
// (B1); draws are served in the order in which they were asked for, so that the commands of
// a partition get ascending timestamps in the order of its decisions.
type draws struct {
	loop         *loop
	locator      *coreLocator
	closedSender *closedSender
	clients      clientDraws
	waiting      []draw        // not in a request yet
	requests     []drawRequest // requests under way, oldest first
	seq          uint64        // begins with the incarnation; a grant also names the loop
	idleAt       kv.Instant    // when something was last asked for
	// patience is how long a request stays without an answer before everything is asked for again: twice as long as
	// the newest answer took. 0 = drawTimeout.
	retryTimeout kv.Instant
	grantedAt    kv.Instant  // when the newest answer came; 0 = none did
	oracle       kv.NodeID   // who was last asked
	took         windowedMin // from a request to the oracle to its answer
}

type draw struct {
	rep     *replica
	term    kv.Term
	token   uint64
	closes  bool   // a round of closed timestamps, instead of a partition
	clients uint64 // instead of a partition: a token of clientDraws
}

type drawRequest struct {
	seq   uint64
	at    kv.Instant
	draws []draw
	grant *core.Grant // came before that of an older request
}

const (
	drawRequestsMax = 8                                  // under way at once
	drawTimeout     = kv.Instant(150 * time.Millisecond) // then everything is asked for again, at least
	drawTimeoutMax  = kv.Instant(2 * time.Second)        // and at most: an oracle may be far away, or its answers lost
	drawCountMax    = 1 << 16                            // timestamps in one request
	drawIdle        = kv.Instant(time.Second)            // a loop 0 that asked for nothing asks for one, to know the time
)

func (d *draws) add(r *replica, token uint64) {
	r.demand.draws.count++
	d.waiting = append(d.waiting, draw{rep: r, term: r.term, token: token})
}

// addRound asks for the timestamp of a round of closed timestamps.
func (d *draws) addRound() { d.waiting = append(d.waiting, draw{closes: true}) }

// askTime asks for a timestamp that nobody gets, to know the time of now. It takes the place of an earlier such question.
func (d *draws) requestCurrentTime() {
	d.drop(func(w draw) bool { return w == draw{} })
	d.waiting = append(d.waiting, draw{})
}

func (d *draws) idle() bool { return len(d.waiting)+len(d.requests) == 0 }

// forget drops what a replica waited for; a term that ended wants no timestamps.
func (d *draws) forget(r *replica) { d.drop(func(w draw) bool { return w.rep == r }) }

// drop forgets some draws. A request under way then gets more than it needs.
func (d *draws) drop(these func(draw) bool) {
	d.waiting = slices.DeleteFunc(d.waiting, these)
	for i := range d.requests {
		d.requests[i].draws = slices.DeleteFunc(d.requests[i].draws, these)
	}
}

// send sends one request for all that waits; it is called once a turn.
func (d *draws) send() {
	if token := d.clients.due(); token != 0 { // it also serves the clients of an unsent draw
		d.waiting = slices.DeleteFunc(d.waiting, func(w draw) bool { return w.clients != 0 })
		d.waiting = append(d.waiting, draw{clients: token})
	}
	for len(d.waiting) > 0 && len(d.requests) < drawRequestsMax {
		to := d.locator.leader()
		if to == 0 {
			return
		}
		if to != d.oracle {
			d.oracle, d.took = to, windowedMin{}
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

// granted hands out timestamps, in the order of the requests.
func (d *draws) granted(from kv.NodeID, g *core.Grant) {
	d.locator.contacted(from)
	if g.Loop != d.loop.id.Loop {
		return // an earlier life had more loops
	}
	for i := range d.requests {
		if d.requests[i].seq == g.Seq {
			d.requests[i].grant = g
			took := d.loop.now - d.requests[i].at
			d.took.add(d.loop.now, took)
			d.retryTimeout = min(max(2*took, drawTimeout), drawTimeoutMax)
		}
	}
	for len(d.requests) > 0 && d.requests[0].grant != nil {
		a := d.requests[0]
		d.requests = d.requests[1:]
		if int(a.grant.Count) < len(a.draws) {
			d.waiting = append(a.draws, d.waiting...) // an oracle that grants less than asked for is asked again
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

// retry asks anew for everything under way: nothing may be served out of order.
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

var _ replication.HealthEnv = env{}

func (d *draws) gauges() []Gauge {
	under, p := len(d.waiting), d.loop.cfg.Partition.WithDefaults()
	for _, a := range d.requests {
		under += len(a.draws)
	}
	return []Gauge{
		{"timestamps waited for", int64(under), int64(len(d.loop.groups.Groups())*drawsMax(p.RequestsMax) + 2), 2}, // one to know the time, one to close
		{"draw requests under way", int64(len(d.requests)), drawRequestsMax, 1},
	}
}
