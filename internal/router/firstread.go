package router

import (
	"context"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// These timestamp requests are shared, and must not be modified.
var oracleRequest, batchedOracleRequest = kv.TimestampRequest(), kv.BatchedTimestampRequest()

// timestampCalls pools the calls for timestamp requests. It is separate from the pool Router.calls
// because these calls never use their retriers.
var timestampCalls = sync.Pool{New: func() any { return newClientCall() }}

// oracleFinder chooses the nodes for timestamp requests, and avoids those at which a request has
// failed. It is guarded by Router.mu.
type oracleFinder struct {
	router  *Router
	sources map[kv.NodeID]*timestampSource // only nodes that have failed or been slow
}

// timestampRequest is a request for a timestamp that is sent in parallel with a read.
type timestampRequest struct {
	router *Router
	call   *ClientCall
	link   *link // nil until it has been submitted
	sent   time.Time

	overdue bool // await has returned with the request still in flight
	kept    bool // a timestampSource waits for the response, so the call cannot be reused
	shed    bool // see isBusyOracle
}

// ReadFirst is like ReadNewest, for the first read of a snapshot. It also returns an upper bound
// for the snapshot's timestamp (rule D13: the first read fixes the state). The bound was allocated
// before ReadFirst returns, so it is below the timestamp of every commit that begins afterwards. If
// held is empty, the caller must read again at a timestamp obtained by a partition's leader.
func (r *Router) ReadFirst(
	ctx context.Context, keys []kv.Key, meter *Meter,
) (_ []Found, held routing.Held, latest kv.Timestamp, _ *kv.Error) {
	to, request := r.oracle.choose(keys[0])
	if request == nil {
		return nil, routing.Never, 0, nil
	}
	if to == 0 {
		r.oracle.failed(to, nil, keys[0], errNoResponse)
		return nil, routing.Never, 0, nil
	}
	d := r.newTimestampRequest(to, request)
	defer d.release()
	found, held, err := r.readNewest(ctx, keys, 0, meter, d)
	if err != nil || held.Empty() {
		d.abandon()
		return nil, routing.Never, 0, err
	}
	drawn, err := d.await(ctx, meter)
	switch {
	case err == nil || ctx.Err() != nil:
	case d.batched():
		drawn, err = r.oracle.bypass(ctx, d, keys[0], meter)
	default:
		r.oracle.failed(to, d, keys[0], err)
	}
	// Without a bound, the snapshot could later move past a commit that begins after this read. The
	// rows are therefore discarded, and the empty interval makes the caller read again.
	if err != nil {
		return nil, routing.Never, 0, nil
	}
	return found, held, held.Latest(drawn), nil
}

// newTimestampRequest returns an unsent request. The caller must release it.
func (r *Router) newTimestampRequest(to kv.NodeID, q *kv.Request) *timestampRequest {
	d := &timestampRequest{router: r, call: timestampCalls.Get().(*ClientCall), sent: time.Now()}
	d.call.started = started{action: routing.Action{Kind: routing.Send, Node: to, Request: q}}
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
		return n, batchedOracleRequest
	case o.avoids(core):
	case n != 0:
		// If the core has moved, a rejection would leave the read to the avoided node.
		return core, batchedOracleRequest
	default:
		return core, oracleRequest
	}
	return 0, nil
}

// bypass asks the presumed leader of the core after the batched request first has failed. Reading
// again would not help if its node leads the key and is cut off from the oracle.
func (o *oracleFinder) bypass(
	ctx context.Context, first *timestampRequest, key kv.Key, meter *Meter,
) (kv.Timestamp, *kv.Error) {
	r, node := o.router, first.call.started.action.Node
	r.mu.Lock()
	core := r.session.Map.CoreLeader()
	avoided := o.avoids(core)
	r.mu.Unlock()
	if avoided {
		return 0, errNoResponse
	}
	if core == 0 || core == node {
		o.failed(core, first, key, errNoResponse)
		return 0, errNoResponse
	}
	d := r.newTimestampRequest(core, batchedOracleRequest)
	defer d.release()
	d.submitAlone(ctx)
	drawn, err := d.await(ctx, meter)
	if err == nil {
		// Only now is the node known to be at fault. If an outage of the oracle counted against the
		// nodes, all clients would turn to its successor.
		r.mu.Lock()
		o.source(node).avoid(time.Now(), first)
		r.mu.Unlock()
	} else if ctx.Err() == nil {
		o.failed(core, d, key, err)
	}
	return drawn, err
}

func (o *oracleFinder) avoids(n kv.NodeID) bool {
	s := o.sources[n]
	return s != nil && s.avoided(time.Now())
}

func (o *oracleFinder) source(n kv.NodeID) *timestampSource {
	if o.sources == nil {
		o.sources = map[kv.NodeID]*timestampSource{}
	}
	if o.sources[n] == nil {
		o.sources[n] = &timestampSource{}
	}
	return o.sources[n]
}

// failed handles the failure of d, which is nil if no request was sent. It follows the error's leader
// hint if there is one. Otherwise it avoids the node, unless that is only busy, and refreshes the map
// in the background to find the core's leader.
func (o *oracleFinder) failed(node kv.NodeID, d *timestampRequest, key kv.Key, why *kv.Error) {
	r := o.router
	r.mu.Lock()
	_, known := r.session.Map.Node(why.Leader)
	if known && why.Kind == kv.NotLeader && why.Leader != node {
		r.session.Map.LearnCoreLeader(why.Leader)
		r.mu.Unlock()
		return
	}
	if d == nil || !d.shed {
		o.source(node).avoid(time.Now(), d)
	}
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
	d.link, s.refused = d.router.linkTo(ctx, s.action)
	if s.refused == nil {
		s.refused = d.link.submit(d.call, s.action.Request, d.sent, 0)
	}
}

// abandon cancels a timestamp request whose response is no longer needed.
func (d *timestampRequest) abandon() {
	if d.link != nil && d.call.started.refused == nil {
		how := d.link.abandon(d.call)
		if how == answered {
			<-d.call.delivered
		}
	}
}

func (d *timestampRequest) batched() bool {
	return d.call.started.action.Request == batchedOracleRequest
}

// release ends the request and recycles its call. A kept request is left to the link's watchdog.
func (d *timestampRequest) release() {
	if d.kept {
		return
	}
	if d.overdue {
		d.abandon()
	}
	d.call.at = queuePosition{}
	timestampCalls.Put(d.call)
}

// receive waits for the response, and adapts the node's timeout. It sets d.overdue if it gives up.
func (d *timestampRequest) receive(ctx context.Context) delivery {
	r, c, began := d.router, d.call, time.Now()
	node := c.started.action.Node
	defer c.end.stopTimer()
	for left := timestampWaitMin; left > 0 && ctx.Err() == nil; {
		c.end.startTimer(left)
		select {
		case x := <-c.delivered:
			if waited := time.Since(began); x.how == responded && timestampWaitFactor*waited > timestampWaitMin {
				r.mu.Lock()
				r.oracle.source(node).slow(time.Now(), waited)
				r.mu.Unlock()
			}
			return x
		case <-c.end.expired:
			r.mu.Lock()
			left = r.oracle.source(node).timeout(time.Now()) - time.Since(began)
			r.mu.Unlock()
		case <-ctx.Done():
		}
	}
	d.overdue = true
	return delivery{how: lost}
}

// await waits for the timestamp, and reports the request to the meter and the hooks.
func (d *timestampRequest) await(ctx context.Context, meter *Meter) (kv.Timestamp, *kv.Error) {
	c := d.call
	if c.started.refused != nil {
		return 0, c.started.refused
	}
	x := d.receive(ctx)
	d.shed = isBusyOracle(x, d.batched())
	err := errNoResponse
	switch x.how {
	case responded:
		err = wire.DecodeResponse(x.body, &c.reply)
	case errored:
		err = wire.DecodeError(x.body)
	}
	meter.add(1)
	c.router = d.router
	c.Meter = meter
	if c.watched() {
		c.report(ctx, c.started.action, d.link.address, d.sent, len(x.body), err)
	}
	drawn := c.reply.Response.Timestamp
	c.router = nil
	c.Meter = nil
	c.reply = wire.Reply{}
	return drawn, err
}
