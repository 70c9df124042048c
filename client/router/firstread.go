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
	// drawWaitMax is how long a first read waits for its timestamp after the keys have been read. It
	// exceeds the round trip between any two regions. Giving up only costs a second read.
	timestampWaitMax = 500 * time.Millisecond
	// drawPause is how long a node is not asked for timestamps after it has failed to give one. It
	// may run an older release, or be unreachable from this client.
	oracleBackoff = 10 * time.Second
)

// drawRequest is read only.
var drawRequest = kv.DrawRequest()

// drawCalls are kept apart from Router.calls because their retriers are never used.
var timestampCalls = sync.Pool{New: func() any { return newClientCall() }}

// oraclePause is the node that last failed to give a timestamp. It is guarded by Router.mu.
type oraclePause struct {
	node  kv.NodeID
	until time.Time
}

// sideDraw is a request for a timestamp that goes to the core's leader beside a read. It is sent
// once, and never retried.
type timestampRequest struct {
	call *ClientCall
	link *link // nil until it has been submitted
	sent time.Time
}

// ReadFirst is ReadNewest for the first read of a snapshot. It also returns the latest timestamp
// that the snapshot may get (rule D13). That timestamp was granted before ReadFirst returns, so it
// is below that of every commit that begins afterwards. If held is empty, the caller has to read
// at a timestamp that a partition's leader draws.
func (r *Router) ReadFirst(ctx context.Context, keys []kv.Key, meter *Meter) (_ []Found, held session.Held, latest kv.Timestamp, _ *kv.Error) {
	oracle, ok := r.oracle()
	if !ok {
		return nil, session.Never, 0, nil
	}
	if oracle == 0 {
		r.timestampFailed(oracle, keys[0], errNoResponse)
		return nil, session.Never, 0, nil
	}
	d := &timestampRequest{call: timestampCalls.Get().(*ClientCall), sent: time.Now()}
	defer timestampCalls.Put(d.call)
	d.call.started = started{action: session.Action{Kind: session.Send, Node: oracle, Request: drawRequest}}
	d.call.end.at = d.sent.Add(kv.RequestTimeoutDefault)
	found, held, err := r.readNewest(ctx, keys, meter, d)
	if err != nil || held.Empty() {
		d.abandon()
		return nil, session.Never, 0, err
	}
	drawn, err := r.awaitTimestamp(ctx, d, meter)
	if err == nil {
		return found, held, held.Latest(drawn), nil
	}
	if ctx.Err() == nil {
		r.timestampFailed(oracle, keys[0], err)
	}
	return nil, session.Never, 0, nil
}

// oracle returns the node that is believed to lead the core, 0 if none is known. It is not ok while
// that node is not to be asked.
func (r *Router) oracle() (_ kv.NodeID, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n, p := r.session.Map.CoreLeader(), r.oraclePause
	return n, r.config.Local == nil && (n != p.node || time.Now().After(p.until))
}

// drawFailed follows a hint to the core's leader. Without one it pauses the requests to this node,
// and refreshes the map in the background, which names the leader.
func (r *Router) timestampFailed(node kv.NodeID, key kv.Key, why *kv.Error) {
	r.mu.Lock()
	_, known := r.session.Map.Node(why.Leader)
	if known && why.Kind == kv.NotLeader && why.Leader != node {
		r.session.Map.LearnCoreLeader(why.Leader)
		r.mu.Unlock()
		return
	}
	r.oraclePause = oraclePause{node: node, until: time.Now().Add(oracleBackoff)}
	keyspace := r.session.Map.KeyspaceName(key)
	r.mu.Unlock()
	r.startRefresh(keyspace)
}

// goesTo reports whether the draw is still to be sent, and to this node. d may be nil.
func (d *timestampRequest) goesTo(n kv.NodeID) bool {
	return d != nil && d.link == nil && d.call.started.action.Node == n
}

// submitAlone sends the draw unless it has left with one of the reads. d may be nil.
func (d *timestampRequest) submitAlone(ctx context.Context, r *Router) {
	if d == nil || d.link != nil {
		return
	}
	s := &d.call.started
	if d.link, s.refused = r.linkTo(ctx, s.action); s.refused == nil {
		s.refused = d.link.submit(d.call, drawRequest, d.sent, 0)
	}
}

// abandon ends a draw whose answer is not needed.
func (d *timestampRequest) abandon() {
	if d.link != nil && d.call.started.refused == nil && d.link.abandon(d.call) == answered {
		<-d.call.delivered
	}
}

// awaitDraw waits for the timestamp, and reports the request to the meter and the hooks.
func (r *Router) awaitTimestamp(ctx context.Context, d *timestampRequest, meter *Meter) (kv.Timestamp, *kv.Error) {
	c := d.call
	if c.started.refused != nil {
		return 0, c.started.refused
	}
	c.end.timer.Reset(timestampWaitMax)
	x, _ := c.await(ctx, d.link)
	c.end.timer.Stop()
	err := errNoResponse
	switch x.how {
	case responded:
		err = wire.DecodeResponse(x.body, &c.reply)
	case errored:
		err = wire.DecodeError(x.body)
	}
	meter.add(1)
	if c.router, c.Meter = r, meter; c.watched() {
		c.report(ctx, c.started.action, d.link.address, d.sent, len(x.body), err)
	}
	drawn := c.reply.Response.Timestamp
	c.router, c.Meter, c.reply, c.at = nil, nil, wire.Reply{}, queuePosition{}
	return drawn, err
}
