package router

import (
	"context"
	"errors"
	"time"

	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// ClientCall tracks a request across its retries. It has inline storage for a small request, to
// avoid allocations. Obtain it from NewCall and return it with Release.
type ClientCall struct {
	Op     routing.Op
	Read   kv.Read
	Keys   [1]kv.Key
	Commit kv.Commit
	Writes [1]kv.Write
	// OnRetry, if set, is called before every backoff. It must not block.
	OnRetry func(id kv.TxID, sends int, why *kv.Error, wait time.Duration)
	Meter   *Meter // optional

	router    *Router
	retrier   routing.Retrier
	reply     wire.Reply
	grouped   bool          // the call was started together with others
	borrows   bool          // the reply may be stored in a pooled buffer
	borrowed  []byte        // that buffer, which the caller may recycle; nil if there is none
	delivered chan delivery // capacity 1: at most one attempt is in flight
	end       end
	started   started
	undated   uint64        // count of snapshots ever registered in Router.undated at the start
	pass      Pass          // of the attempt in flight, if the router has a gate
	owner     string        // the client for which a node makes the call
	at        queuePosition // send queue position of the attempt in flight; guarded by link.mu
}

// started is the state that Start passes to Finish.
type started struct {
	action   routing.Action // next action, unless an attempt is in flight
	observed kv.Timestamp
	attempt  sentAttempt
	refused  *kv.Error // set if the link rejected the attempt in submitAll
}

// sentAttempt is an attempt that has been submitted to a node.
type sentAttempt struct {
	link    *link          // nil if not sent, or sent to the local node
	local   *kv.Submission // set if sent to the local node
	action  routing.Action
	address string
	start   time.Time // send time; set only if the attempt is traced or is a follower read
}

// attemptTimeoutMin is the timeout of the first attempt at a live node. It doubles with each
// further attempt, not counting attempts at nearby replicas. A slower request still completes,
// because a resent commit joins its first attempt on the server.
const attemptTimeoutMin = 3 * time.Second

// nearAttemptTimeout is the timeout of a read at a nearby follower. It is longer than the time a
// follower waits for the status of a lock.
const nearAttemptTimeout = time.Second

// attemptTimeout returns the timeout of the current attempt.
func (c *ClientCall) attemptTimeout() time.Duration {
	wait := c.memoryWait()
	switch q := c.Op.Request.Revisioned; {
	case c.retrier.Brief():
		return nearAttemptTimeout
	case c.retrier.Once(): // there will be no retry
		return time.Until(c.end.at)
	case q != nil && q.Changes != nil:
		wait = min(q.Changes.Wait, kv.ChangesWaitMax)
	}
	return wait + attemptTimeoutMin<<min(max(c.retrier.Stats().Sends-1-c.retrier.NearTries(), 0), 6)
}

func newClientCall() *ClientCall {
	t := time.NewTimer(time.Hour)
	t.Stop()
	return &ClientCall{delivered: make(chan delivery, 1), end: end{timer: t}}
}

// NewCall returns an empty call. The caller fills in Op, which may point into the call's other
// fields.
func (r *Router) NewCall() *ClientCall {
	c := r.calls.Get().(*ClientCall)
	c.router = r
	return c
}

// Release returns a finished call to the pool. The response of Do and all slices in it become
// invalid. If the router has a Local node, that node may still be reading the call, so the call is
// reused only if the submitted request does not point into it (routing.Op.Kept).
func (c *ClientCall) Release() {
	r := c.router
	if r == nil || r.config.Local != nil && !c.Op.Kept {
		return
	}
	c.Op = routing.Op{}
	c.Read = kv.Read{}
	c.Keys = [1]kv.Key{}
	c.Commit = kv.Commit{}
	c.Writes = [1]kv.Write{}
	c.router = nil
	c.reply = wire.Reply{}
	c.grouped = false
	c.borrows = false
	c.borrowed = nil
	c.at = queuePosition{}
	c.started = started{}
	c.OnRetry = nil
	c.Meter = nil
	c.end.timeout = 0
	c.end.refusedWith = 0
	r.calls.Put(c)
}

// Stats returns the retry statistics of the call.
func (c *ClientCall) Stats() routing.Stats { return c.retrier.Stats() }

// Named returns the commit with its most recent transaction ID, and the anchor partition that the
// ID is tied to.
func (c *ClientCall) Named() (*kv.Commit, kv.PartitionID) { return c.retrier.Commit() }

// Sent returns the request as it was last sent, or nil if it was never sent.
func (c *ClientCall) Sent() *kv.Request { return c.retrier.Request() }

// Do runs the call to completion. The response is valid until Release.
func (c *ClientCall) Do(ctx context.Context) (*kv.Response, *kv.Error) {
	c.Start(ctx)
	return c.Finish(ctx)
}

func (f *sentAttempt) inFlight() bool { return f.link != nil || f.local != nil }

// Start sends the first attempt if it can do so without blocking, so that a caller can run several
// calls without a goroutine for each. The caller must then call Finish with the same context.
func (c *ClientCall) Start(ctx context.Context) {
	c.begin(ctx)
	if a := c.started.action; a.Kind == routing.Send {
		c.started.attempt, c.started.action = c.submit(ctx, a, c.started.observed)
	}
}

// begin chooses the destination of the first attempt.
func (c *ClientCall) begin(ctx context.Context) {
	r := c.router
	c.undated = r.undated.began.Load()
	c.arm(ctx)
	c.Op.Request.Trace = c.Meter.traces() || r.config.Traced != nil && r.config.Traced(ctx)
	if r.config.Local != nil {
		c.owner = ownerOf(ctx)
		r.observe(r.config.Local.Observed())
	}
	r.mu.Lock()
	a := c.retrier.Begin(r.session, c.Op)
	observed := r.session.Observed()
	r.mu.Unlock()
	c.started = started{action: a, observed: observed}
}

// Finish runs a started call to completion. The response is valid until Release. If the context has
// no deadline, the default timeout starts again here.
func (c *ClientCall) Finish(ctx context.Context) (*kv.Response, *kv.Error) {
	c.arm(ctx)
	defer c.end.stopTimer()
	a, observed := c.started.action, c.started.observed
	if c.started.attempt.inFlight() {
		a = c.awaitAnswer(ctx, c.started.attempt)
	}
	for {
		switch a.Kind {
		case routing.Send:
			a = c.send(ctx, a, observed)
		case routing.Wait:
			// Two nodes that each hold memory and retry for the other's could wait for each other.
			why := c.retrier.Last()
			if memory.Refused(why) && memory.CallOf(ctx).HoldsBulk() || c.tooLate(a.Delay) {
				a = c.step(func(m *routing.Retrier) routing.Action { return m.Ended(why) })
				continue
			}
			if c.OnRetry != nil {
				c.OnRetry(c.commitID(), c.retrier.Stats().Sends, why, a.Delay)
			}
			a = c.wait(ctx, c.pause(a.Delay))
			// Only the number of failures has asked for this refresh, so it is a precaution.
			if a.Kind == routing.Refresh {
				a = c.refresh(ctx, refreshKey{keyspace: a.Keyspace, precaution: true})
			}
		case routing.Refresh:
			a = c.refresh(ctx, refreshKey{keyspace: a.Keyspace})
		default:
			c.Meter.add(c.retrier.Stats().Sends)
			// Hide this commit from the open snapshots that have no timestamp yet.
			if c.Op.Request.Commit != nil && a.Response != nil {
				c.router.undated.committed(a.Response.Timestamp, c.undated)
			}
			return c.chargeResponse(ctx, a)
		}
	}
}

// commitID returns the current transaction ID of a commit, or zero for other calls.
func (c *ClientCall) commitID() kv.TxID {
	if m, _ := c.retrier.Commit(); m != nil {
		return m.ID
	}
	return kv.TxID{}
}

// step passes an event to the retrier under the router's mutex and returns the next action.
func (c *ClientCall) step(event func(*routing.Retrier) routing.Action) routing.Action {
	r := c.router
	watched := r.config.OnTopology != nil
	var before, after kv.NodeID
	r.mu.Lock()
	q := c.retrier.Request()
	if watched {
		before = r.leaderOf(q)
	}
	a := event(&c.retrier)
	if watched {
		after = r.leaderOf(q)
	}
	doubted, area := r.session.Map.CoreDoubted(), ""
	if doubted {
		area = r.session.Map.KeyspaceName(c.Op.Inside())
	}
	r.mu.Unlock()
	if doubted {
		// In the background; the core's leader may have moved.
		r.refresher.start(refreshKey{keyspace: area, precaution: true})
	}
	if after != before && after != 0 {
		r.config.OnTopology(Change{
			Kind:      "leader",
			Partition: q.Partition,
			From:      r.address(before),
			To:        r.address(after),
		})
	}
	return a
}

// leaderOf returns the presumed leader of the partition that q was sent to. r.mu must be held.
func (r *Router) leaderOf(q *kv.Request) kv.NodeID {
	if q == nil {
		return 0
	}
	p, ok := r.session.Map.Partition(q.Partition)
	if !ok {
		return 0
	}
	return p.Leader
}

func (c *ClientCall) ended(ctx context.Context) routing.Action {
	return c.step(func(m *routing.Retrier) routing.Action { return m.Ended(c.cause(ctx)) })
}

// cause returns the reason why the call is ending without a response.
func (c *ClientCall) cause(ctx context.Context) *kv.Error {
	if c.router.stop.Err() != nil {
		return c.router.whyClosed()
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return kv.Errorf(kv.Canceled, "the context was canceled")
	}
	return kv.Errorf(kv.Timeout, "no response before the deadline")
}

func (c *ClientCall) wait(ctx context.Context, d time.Duration) routing.Action {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return c.step((*routing.Retrier).Woke)
	case <-ctx.Done():
	case <-c.end.expired:
	case <-c.router.stop.Done():
	}
	return c.ended(ctx)
}

func (c *ClientCall) refresh(ctx context.Context, key refreshKey) routing.Action {
	f, _ := c.router.refresher.start(key)
	select {
	case <-f.done:
		return c.step(func(m *routing.Retrier) routing.Action { return m.Refreshed(f.err) })
	case <-ctx.Done():
	case <-c.end.expired:
	case <-c.router.stop.Done():
	}
	return c.ended(ctx)
}

// send submits one attempt and waits for its result.
func (c *ClientCall) send(ctx context.Context, a routing.Action, observed kv.Timestamp) routing.Action {
	f, next := c.submit(ctx, a, observed)
	if !f.inFlight() {
		return next
	}
	return c.awaitAnswer(ctx, f)
}

// submit passes one attempt to the local node or to a link. If that fails, it returns the retrier's
// next action.
func (c *ClientCall) submit(
	ctx context.Context, a routing.Action, observed kv.Timestamp,
) (sentAttempt, routing.Action) {
	if c.router.config.Gate != nil {
		return c.submitGated(ctx, a, observed)
	}
	return c.dispatch(ctx, a, observed)
}

// dispatch is like submit, for an attempt that needs no further authorization.
func (c *ClientCall) dispatch(
	ctx context.Context, a routing.Action, observed kv.Timestamp,
) (sentAttempt, routing.Action) {
	// The token is taken only now, because the gate delays the requests of a user who is over a limit.
	if err := c.takeToken(ctx, a.Request); err != nil {
		return sentAttempt{}, c.step(func(m *routing.Retrier) routing.Action { return m.Refused(err) })
	}
	local := c.router.config.Local
	if local != nil && local.Info().ID == a.Node && ctx.Err() == nil && c.router.stop.Err() == nil {
		return sentAttempt{local: c.submitLocal(ctx, local, a)}, routing.Action{}
	}
	l, err := c.router.linkTo(ctx, a)
	if err == nil {
		err = l.submit(c, a.Request, time.Now(), observed)
	}
	return c.submitted(ctx, a, l, err)
}

// linkTo returns the link for an attempt. It fails with Closed if the context has ended or the
// router is closed.
func (r *Router) linkTo(ctx context.Context, a routing.Action) (*link, *kv.Error) {
	if ctx.Err() != nil || r.stop.Err() != nil {
		return nil, errClosed()
	}
	address := r.address(a.Node)
	if address == "" {
		return nil, kv.Errorf(kv.Unavailable, "the address of node %d is not known", a.Node)
	}
	return r.link(linkKey{address: address, lane: laneOf(a.Request)})
}

// submitted handles the result of link.submit. It returns the attempt in flight or, on error, the
// retrier's next action.
func (c *ClientCall) submitted(
	ctx context.Context, a routing.Action, l *link, err *kv.Error,
) (sentAttempt, routing.Action) {
	switch {
	case err == nil:
	case err.Kind == kv.Closed:
		return sentAttempt{}, c.unsent(ctx)
	default:
		return sentAttempt{}, c.step(func(m *routing.Retrier) routing.Action { return m.Refused(err) })
	}
	f := sentAttempt{link: l, action: a, address: l.address}
	if c.watched() || c.Op.Anywhere {
		f.start = time.Now()
	}
	return f, routing.Action{}
}

// awaitAnswer waits for the result of an attempt and returns the next action.
func (c *ClientCall) awaitAnswer(ctx context.Context, f sentAttempt) routing.Action {
	defer c.endPass()
	if f.local != nil {
		return c.awaitLocalAnswer(ctx, f)
	}
	d, ok := c.await(ctx, f.link)
	var took time.Duration
	if c.Op.Anywhere {
		took = time.Since(f.start)
	}
	next, err := c.decode(ctx, d, ok)
	if c.Op.Anywhere {
		c.router.near.noteResult(f.action.Node, d.how, took, err)
	}
	if c.watched() {
		c.report(ctx, f.action, f.address, f.start, len(d.body), err)
	}
	return next
}

// await waits for the result of an attempt. It returns false if the call ended first.
func (c *ClientCall) await(ctx context.Context, l *link) (delivery, bool) {
	select {
	case d := <-c.delivered:
		return d, true
	case <-ctx.Done():
		d, ok := c.awaitLateRefusal(ctx)
		if ok {
			return d, true
		}
	case <-c.end.expired:
	}
	how := l.abandon(c)
	switch how {
	case answered:
		// The result has won the race with the deadline. It must be received, or the next use of
		// this pooled call would take it for its own.
		return <-c.delivered, true
	case withdrawn:
		return delivery{how: refused}, false
	}
	return delivery{}, false
}

// decode converts the result of an attempt into the retrier's next action. It runs on the caller's
// goroutine, which keeps decoding off the link's receiver.
func (c *ClientCall) decode(ctx context.Context, d delivery, ok bool) (routing.Action, *kv.Error) {
	if !ok {
		if d.how == refused {
			return c.unsent(ctx), c.cause(ctx)
		}
		c.settleToken(c.cause(ctx))
		return c.ended(ctx), c.cause(ctx)
	}
	err := d.err
	switch d.how {
	case responded:
		if d.pooled {
			c.borrowed = d.body
		}
		if err = wire.DecodeResponse(d.body, &c.reply); err == nil {
			return c.answered(&c.reply.Response), nil
		}
		err = kv.Errorf(kv.Internal, "the request was executed, but its response cannot be decoded: %s", err.Quote())
	case errored:
		err = wire.DecodeError(d.body)
	case lost:
		c.settleToken(err)
		return c.step(func(m *routing.Retrier) routing.Action { return m.Lost(err) }), err
	}
	if err.Kind == kv.Closed && c.router.stop.Err() != nil {
		return c.unsent(ctx), err
	}
	return c.refused(err), err
}

// answered passes a response to the retrier and updates the replica's recorded lag.
func (c *ClientCall) answered(a *kv.Response) routing.Action {
	a, err := c.review(a, nil)
	if err != nil {
		return c.refused(err)
	}
	c.settleToken(nil)
	return c.step(func(m *routing.Retrier) routing.Action {
		if c.Op.Anywhere {
			c.router.near.noteAnswer(m.Request(), m.Node(), a.Timestamp)
		}
		return m.Answered(a)
	})
}

// refused passes an error to the retrier and updates the replica's recorded lag.
func (c *ClientCall) refused(err *kv.Error) routing.Action {
	_, err = c.review(nil, err)
	c.settleToken(err)
	return c.rejected(err)
}

// rejected is like refused, for an attempt that was never sent.
func (c *ClientCall) rejected(err *kv.Error) routing.Action {
	return c.step(func(m *routing.Retrier) routing.Action {
		if c.Op.Anywhere {
			c.router.near.noteRefusal(m.Request(), c.Op.Bound(), m.Node(), err)
		}
		return m.Refused(retryPresent(&c.Op.Request, err))
	})
}

// unsent ends a call whose current attempt was never sent.
func (c *ClientCall) unsent(ctx context.Context) routing.Action {
	return c.step(func(m *routing.Retrier) routing.Action {
		m.Unsent()
		return m.Ended(c.cause(ctx))
	})
}
