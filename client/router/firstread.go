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

// These timestamp requests are shared, and must not be modified.
var drawRequest, batchedDrawRequest = kv.DrawRequest(), kv.BatchedDrawRequest()

// timestampCalls pools the calls for timestamp requests. It is separate from the pool Router.calls
// because these calls never use their retriers.
var timestampCalls = sync.Pool{New: func() any { return newClientCall() }}

// oracleFinder chooses the nodes for timestamp requests, and avoids those at which a request has
// failed. It is guarded by Router.mu.
type oracleFinder struct {
	router       *Router
	avoidedUntil map[kv.NodeID]time.Time
}

// timestampRequest is a request for a timestamp that is sent in parallel with a read.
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
	to, request := r.oracle.choose(keys[0])
	if request == nil {
		return nil, session.Never, 0, nil
	}
	if to == 0 {
		r.oracle.failed(to, keys[0], errNoResponse)
		return nil, session.Never, 0, nil
	}
	d := r.newTimestampRequest(to, request)
	defer timestampCalls.Put(d.call)
	found, held, err := r.readNewest(ctx, keys, meter, d)
	if err != nil || held.Empty() {
		d.abandon()
		return nil, session.Never, 0, err
	}
	drawn, err := d.await(ctx, meter)
	switch {
	case err == nil || ctx.Err() != nil:
	case request == batchedDrawRequest:
		drawn, err = r.oracle.bypass(ctx, to, keys[0], meter)
	default:
		r.oracle.failed(to, keys[0], err)
	}
	if err != nil {
		return nil, session.Never, 0, nil
	}
	return found, held, held.Latest(drawn), nil
}

// newTimestampRequest returns an unsent request. The caller must return its call to timestampCalls.
func (r *Router) newTimestampRequest(to kv.NodeID, q *kv.Request) *timestampRequest {
	d := &timestampRequest{router: r, call: timestampCalls.Get().(*ClientCall), sent: time.Now()}
	d.call.started = started{action: session.Action{Kind: session.Send, Node: to, Request: q}}
	d.call.end.at = d.sent.Add(kv.RequestTimeoutDefault)
	return d
}

// choose returns the timestamp request for a first read of key, and its node, which is 0 if it is
// unknown. The request is nil if all candidates are avoided, or if the router runs inside a node.
func (o *oracleFinder) choose(key kv.Key) (kv.NodeID, *kv.Request) {
	r := o.router
	r.mu.Lock()
	defer r.mu.Unlock()
	switch n, core := r.session.Map.TimestampNode(key), r.session.Map.CoreLeader(); {
	case r.config.Local != nil:
	case n != 0 && !o.avoids(n):
		return n, batchedDrawRequest
	case o.avoids(core):
	case n != 0:
		// If the core has moved, a rejection would leave the read to the avoided node.
		return core, batchedDrawRequest
	default:
		return core, drawRequest
	}
	return 0, nil
}

// bypass asks the presumed leader of the core after a batched request has failed at node. Reading
// again would not help if that node leads the key and is cut off from the oracle.
func (o *oracleFinder) bypass(ctx context.Context, node kv.NodeID, key kv.Key, meter *Meter) (kv.Timestamp, *kv.Error) {
	r := o.router
	r.mu.Lock()
	core := r.session.Map.CoreLeader()
	avoided := o.avoids(core)
	r.mu.Unlock()
	if avoided {
		return 0, errNoResponse
	}
	if core == 0 || core == node {
		o.failed(core, key, errNoResponse)
		return 0, errNoResponse
	}
	d := r.newTimestampRequest(core, batchedDrawRequest)
	defer timestampCalls.Put(d.call)
	d.submitAlone(ctx)
	drawn, err := d.await(ctx, meter)
	if err == nil {
		// Only now is the node known to be at fault. If an outage of the oracle counted against the
		// nodes, all clients would turn to its successor.
		r.mu.Lock()
		o.avoid(node)
		r.mu.Unlock()
	} else if ctx.Err() == nil {
		o.failed(core, key, err)
	}
	return drawn, err
}

func (o *oracleFinder) avoids(n kv.NodeID) bool {
	until, ok := o.avoidedUntil[n]
	return ok && time.Now().Before(until)
}

func (o *oracleFinder) avoid(n kv.NodeID) {
	if o.avoidedUntil == nil {
		o.avoidedUntil = map[kv.NodeID]time.Time{}
	}
	o.avoidedUntil[n] = time.Now().Add(oracleBackoff)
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
	o.avoid(node)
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
		s.refused = d.link.submit(d.call, s.action.Request, d.sent, 0)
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
