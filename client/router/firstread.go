package router

import (
	"context"
	"sync"
	"time"

	"github.com/kvd-db/kvd/client/session"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/wire"
)

const (
	// timestampWaitMax is how long a first read waits for its timestamp after the keys have been
	// read. It exceeds the round trip between any two regions. Giving up only costs a second read.
	timestampWaitMax = 500 * time.Millisecond
	// oracleBackoff is how long the router sends no timestamp requests to a node after one has
	// failed. The node may run an older release, or be unreachable from this client.
	oracleBackoff = 10 * time.Second
)

// drawRequest is the shared timestamp request. It must not be modified.
var drawRequest = kv.DrawRequest()

// timestampCalls pools the calls for timestamp requests. It is separate from the pool Router.calls
// because these calls never use their retriers.
var timestampCalls = sync.Pool{New: func() any { return newClientCall() }}

// oracleFinder chooses the node for timestamp requests, and avoids the one at which a request last
// failed. It is guarded by Router.mu.
type oracleFinder struct {
	router      *Router
	paused      kv.NodeID
	pausedUntil time.Time
}

// timestampRequest is a request for a timestamp that is sent to the core's leader in parallel with
// a read. It is never retried.
type timestampRequest struct {
	router *Router
	call   *ClientCall
	link   *link // nil until it has been submitted
	sent   time.Time
}

// ReadFirst is like ReadNewest, for the first read of a snapshot. It also returns an upper bound
// for the snapshot's timestamp (rule D13: the first read fixes the state). The bound was allocated
// before ReadFirst returns, so it is below the timestamp of every commit that begins afterwards. If
// held is empty, the caller must read again at a timestamp obtained by a partition's leader.
func (r *Router) ReadFirst(ctx context.Context, keys []kv.Key, meter *Meter) (_ []Found, held session.Held, latest kv.Timestamp, _ *kv.Error) {
	oracle, ok := r.oracle.node()
	if !ok {
		return nil, session.Never, 0, nil
	}
	if oracle == 0 {
		r.oracle.failed(oracle, keys[0], errNoResponse)
		return nil, session.Never, 0, nil
	}
	d := &timestampRequest{router: r, call: timestampCalls.Get().(*ClientCall), sent: time.Now()}
	defer timestampCalls.Put(d.call)
	d.call.started = started{action: session.Action{Kind: session.Send, Node: oracle, Request: drawRequest}}
	d.call.end.at = d.sent.Add(kv.RequestTimeoutDefault)
	found, held, err := r.readNewest(ctx, keys, meter, d)
	if err != nil || held.Empty() {
		d.abandon()
		return nil, session.Never, 0, err
	}
	drawn, err := d.await(ctx, meter)
	if err == nil {
		return found, held, held.Latest(drawn), nil
	}
	if ctx.Err() == nil {
		r.oracle.failed(oracle, keys[0], err)
	}
	return nil, session.Never, 0, nil
}

// node returns the presumed leader of the core, or 0 if none is known. ok is false if timestamp
// requests to that node are paused, or if the router runs inside a node.
func (o *oracleFinder) node() (_ kv.NodeID, ok bool) {
	r := o.router
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.session.Map.CoreLeader()
	return n, r.config.Local == nil && (n != o.paused || time.Now().After(o.pausedUntil))
}

// failed handles a failed timestamp request. It follows the error's leader hint if there
// is one. Otherwise it pauses timestamp requests to the node and refreshes the map in the
// background to find the core's leader.
func (o *oracleFinder) failed(node kv.NodeID, key kv.Key, why *kv.Error) {
	r := o.router
	r.mu.Lock()
	_, known := r.session.Map.Node(why.Leader)
	if known && why.Kind == kv.NotLeader && why.Leader != node {
		r.session.Map.LearnCoreLeader(why.Leader)
		r.mu.Unlock()
		return
	}
	o.paused, o.pausedUntil = node, time.Now().Add(oracleBackoff)
	keyspace := r.session.Map.KeyspaceName(key)
	r.mu.Unlock()
	r.refresher.start(refreshKey{keyspace: keyspace})
}

// goesTo reports whether the request is still unsent and is addressed to n. d may be nil.
func (d *timestampRequest) goesTo(n kv.NodeID) bool {
	return d != nil && d.link == nil && d.call.started.action.Node == n
}

// submitAlone sends the request unless it was already batched with one of the reads. d may be nil.
func (d *timestampRequest) submitAlone(ctx context.Context) {
	if d == nil || d.link != nil {
		return
	}
	s := &d.call.started
	if d.link, s.refused = d.router.linkTo(ctx, s.action); s.refused == nil {
		s.refused = d.link.submit(d.call, drawRequest, d.sent, 0)
	}
}

// abandon cancels a timestamp request whose response is no longer needed.
func (d *timestampRequest) abandon() {
	if d.link != nil && d.call.started.refused == nil && d.link.abandon(d.call) == answered {
		<-d.call.delivered
	}
}

// await waits for the timestamp, and reports the request to the meter and the hooks.
func (d *timestampRequest) await(ctx context.Context, meter *Meter) (kv.Timestamp, *kv.Error) {
	c := d.call
	if c.started.refused != nil {
		return 0, c.started.refused
	}
	c.end.startTimer(timestampWaitMax)
	x, _ := c.await(ctx, d.link)
	c.end.stopTimer()
	err := errNoResponse
	switch x.how {
	case responded:
		err = wire.DecodeResponse(x.body, &c.reply)
	case errored:
		err = wire.DecodeError(x.body)
	}
	meter.add(1)
	if c.router, c.Meter = d.router, meter; c.watched() {
		c.report(ctx, c.started.action, d.link.address, d.sent, len(x.body), err)
	}
	drawn := c.reply.Response.Timestamp
	c.router, c.Meter, c.reply, c.at = nil, nil, wire.Reply{}, queuePosition{}
	return drawn, err
}
