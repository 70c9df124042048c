package router

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/kvd-db/kvd/client/session"
	"github.com/kvd-db/kvd/internal/memory"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/wire"
)

// ClientCall is one request through all its copies, with room for the parts of a small one. It
// comes from NewCall and goes back with Release.
type ClientCall struct {
	Op     session.Op
	Read   kv.Read
	Keys   [1]kv.Key
	Commit kv.Commit
	Writes [1]kv.Write
	// OnRetry, if set, hears of every wait before a retry; it must not block.
	OnRetry func(id kv.TxID, sends int, why *kv.Error, wait time.Duration)
	Meter   *Meter // nil: nobody measures

	router    *Router
	retrier   session.Retrier
	reply     wire.Reply
	delivered chan delivery // of one: a call has one copy under way at most
	end       end
	started   started
	ahead     earlyPrepares
	undated   uint64        // how many snapshots without a timestamp there had been when it began
	at        queuePosition // of the copy under way; guarded by its link's mu
}

// started is what Start leaves to Finish.
type started struct {
	action   session.Action // the next one, unless a copy is under way
	observed kv.Timestamp
	attempt  sentAttempt
	refused  *kv.Error // by the link, of submitAll
}

// sentCopy is a copy that is on its way to a node.
type sentAttempt struct {
	link    *link          // nil: none, or to the local node
	local   *kv.Submission // a copy that the local node has
	action  session.Action
	address string
	start   time.Time // only if somebody wants to know, or any replica may answer
}

// end is when a call ends.
type end struct {
	timeout time.Duration // of a call without a deadline; 0: kv.RequestTimeoutDefault
	timer   *time.Timer   // runs if the context has no deadline
	at      time.Time
}

// queuePlace is where a copy lies while it waits to be sent.
type queuePosition struct {
	id     uint64
	batch  *batch
	offset int       // of its frame in the batch
	until  time.Time // after that it counts as lost
	// partition is the one whose leader is to answer; 0: any replica may, or nobody goes on with what is lost.
	partition kv.PartitionID
}

// patienceMin is how long the first copy of a request may stay without an answer while its
// node is alive; each further one may stay twice as long, not counting those at near replicas. A request
// that takes longer is not lost by that: a commit that is sent again joins its first copy.
const attemptTimeoutMin = 3 * time.Second

// nearPatience is that of a read at a near replica which does not lead. A node that waits for what it needs
// to know of a lock gives up sooner.
const nearAttemptTimeout = time.Second

// patience is that of the copy under way.
func (c *ClientCall) attemptTimeout() time.Duration {
	switch q := c.Op.Request.Revised; {
	case c.retrier.Brief():
		return nearAttemptTimeout
	case c.retrier.Once(): // there will be no other copy
		return time.Until(c.end.at)
	case q != nil && q.Changes != nil:
		return attemptTimeoutMin + min(q.Changes.Wait, kv.ChangesWaitMax)
	}
	return c.memoryWait() + attemptTimeoutMin<<min(max(c.retrier.Stats().Sends-1-c.retrier.NearTries(), 0), 6)
}

// delivery is what became of one copy.
type delivery struct {
	how      attemptResult
	body     []byte       // responded, errored: the frame's
	response *kv.Response // answeredHere
	err      *kv.Error    // refused, lost
}

type attemptResult uint8

const (
	responded       attemptResult = iota + 1 // the node sent a response frame
	errored                                  // the node sent an error frame
	refused                                  // it did not leave this process
	lost                                     // it left, or may have left, and nothing will come back
	answeredLocally                          // by the local node, with response or err
)

func newClientCall() *ClientCall {
	t := time.NewTimer(time.Hour)
	t.Stop()
	return &ClientCall{delivered: make(chan delivery, 1), end: end{timer: t}}
}

// NewCall is a call to be filled in: its Op, which may point into it.
func (r *Router) NewCall() *ClientCall {
	c := r.calls.Get().(*ClientCall)
	c.router = r
	return c
}

// Release gives a finished call back. The response of Do, and all slices in it, must not be
// used any more. Calls of a router with a Local node are not reused, since the node may still
// read them, unless nothing that it got is part of them (session.Op.Kept).
func (c *ClientCall) Release() {
	r := c.router
	if r == nil || r.config.Local != nil && !c.Op.Kept {
		return
	}
	c.Op, c.Read, c.Keys, c.Commit, c.Writes = session.Op{}, kv.Read{}, [1]kv.Key{}, kv.Commit{}, [1]kv.Write{}
	c.router, c.reply, c.at, c.started, c.OnRetry, c.Meter = nil, wire.Reply{}, queuePosition{}, started{}, nil, nil
	c.end.timeout = 0
	r.calls.Put(c)
}

// Stats is what the call took.
func (c *ClientCall) Stats() session.Stats { return c.retrier.Stats() }

// Named is the commit under its newest name, and the partition that the name was drawn for.
func (c *ClientCall) Named() (*kv.Commit, kv.PartitionID) { return c.retrier.Commit() }

// Sent is the request as it was last sent; nil if it never was.
func (c *ClientCall) Sent() *kv.Request { return c.retrier.Request() }

// Do brings the call to its end. The response is valid until Release.
func (c *ClientCall) Do(ctx context.Context) (*kv.Response, *kv.Error) {
	c.Start(ctx)
	return c.Finish(ctx)
}

func (f *sentAttempt) inFlight() bool { return f.link != nil || f.local != nil }

// Start sends the first copy, if that can be done without waiting, so that a caller with
// several calls need not have a goroutine for each. Finish must follow, under the same context.
func (c *ClientCall) Start(ctx context.Context) {
	c.begin(ctx)
	if a := c.started.action; a.Kind == session.Send {
		c.started.attempt, c.started.action = c.submit(ctx, a, c.started.observed)
		if c.started.attempt.inFlight() {
			c.sendEarlyPrepares(ctx, a)
		}
	}
}

// begin finds out where the first copy goes.
func (c *ClientCall) begin(ctx context.Context) {
	r := c.router
	c.undated = r.undated.began.Load()
	c.arm(ctx)
	c.Op.Request.Trace = c.Meter.traces() || r.config.Traced != nil && r.config.Traced(ctx)
	if r.config.Local != nil {
		r.observe(r.config.Local.Observed())
	}
	r.mu.Lock()
	a := c.retrier.Begin(r.session, c.Op)
	observed := r.session.Observed()
	r.mu.Unlock()
	c.started = started{action: a, observed: observed}
}

// arm sets the end of the call.
func (c *ClientCall) arm(ctx context.Context) {
	if deadline, ok := ctx.Deadline(); ok {
		c.end.at = deadline
		return
	}
	timeout := cmp.Or(c.end.timeout, kv.RequestTimeoutDefault)
	c.end.at = time.Now().Add(timeout)
	c.end.timer.Reset(timeout)
}

// Finish brings a started call to its end. The response is valid until Release. The time since
// Start does not count, unless the context has a deadline.
func (c *ClientCall) Finish(ctx context.Context) (*kv.Response, *kv.Error) {
	c.arm(ctx)
	defer c.end.timer.Stop()
	defer c.endEarlyPrepares()
	a, observed := c.started.action, c.started.observed
	if c.started.attempt.inFlight() {
		a = c.awaitAnswer(ctx, c.started.attempt)
	}
	for {
		switch a.Kind {
		case session.Send:
			a = c.send(ctx, a, observed)
		case session.Wait:
			if why := c.retrier.Last(); memory.Refused(why) && memory.CallOf(ctx).HoldsBulk() {
				a = c.step(func(m *session.Retrier) session.Action { return m.Ended(why) })
				continue
			}
			if c.OnRetry != nil {
				c.OnRetry(c.commitID(), c.retrier.Stats().Sends, c.retrier.Last(), a.Delay)
			}
			a = c.wait(ctx, a.Delay)
		case session.Refresh:
			a = c.refresh(ctx, a.Keyspace)
		default:
			c.Meter.add(c.retrier.Stats().Sends)
			if c.Op.Request.Commit != nil && !c.Op.Named && a.Response != nil { // a named one may have been committed before
				c.router.undated.committed(a.Response.Timestamp, c.undated)
			}
			return c.chargeResponse(ctx, a)
		}
	}
}

// commitID is the id that the commit has now; zero for other calls.
func (c *ClientCall) commitID() kv.TxID {
	if m, _ := c.retrier.Commit(); m != nil {
		return m.ID
	}
	return kv.TxID{}
}

// step lets the retrier hear of something.
func (c *ClientCall) step(event func(*session.Retrier) session.Action) session.Action {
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
		r.startRefresh(area) // nobody waits for it
	}
	if after != before && after != 0 {
		r.config.OnTopology(Change{Kind: "leader", Partition: q.Partition, From: r.address(before), To: r.address(after)})
	}
	return a
}

// leaderOf is who is believed to lead the partition that a request was sent to. It runs under mu.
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

func (c *ClientCall) ended(ctx context.Context) session.Action {
	return c.step(func(m *session.Retrier) session.Action { return m.Ended(c.cause(ctx)) })
}

// cause is why the call ends before its answer came.
func (c *ClientCall) cause(ctx context.Context) *kv.Error {
	if c.router.stop.Err() != nil {
		return errClosed()
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return kv.Errorf(kv.Canceled, "the context was canceled")
	}
	return kv.Errorf(kv.Timeout, "no answer before the deadline")
}

func (c *ClientCall) wait(ctx context.Context, d time.Duration) session.Action {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return c.step((*session.Retrier).Woke)
	case <-ctx.Done():
	case <-c.end.timer.C:
	case <-c.router.stop.Done():
	}
	return c.ended(ctx)
}

func (c *ClientCall) refresh(ctx context.Context, keyspace string) session.Action {
	f, _ := c.router.startRefresh(keyspace)
	select {
	case <-f.done:
		return c.step(func(m *session.Retrier) session.Action { return m.Refreshed(f.err) })
	case <-ctx.Done():
	case <-c.end.timer.C:
	case <-c.router.stop.Done():
	}
	return c.ended(ctx)
}

// send brings one copy to a node and waits for what becomes of it.
func (c *ClientCall) send(ctx context.Context, a session.Action, observed kv.Timestamp) session.Action {
	f, next := c.submit(ctx, a, observed)
	if !f.inFlight() {
		return next
	}
	return c.awaitAnswer(ctx, f)
}

// submit gives one copy to its node, or to the link there; if that fails, the retrier's next action is returned.
func (c *ClientCall) submit(ctx context.Context, a session.Action, observed kv.Timestamp) (sentAttempt, session.Action) {
	if local := c.router.config.Local; local != nil && local.Info().ID == a.Node && ctx.Err() == nil && c.router.stop.Err() == nil {
		return sentAttempt{local: c.submitLocal(ctx, local, a)}, session.Action{}
	}
	l, err := c.router.linkTo(ctx, a)
	if err == nil {
		err = l.submit(c, a.Request, time.Now(), observed)
	}
	return c.submitted(ctx, a, l, err)
}

// linkTo is the link that a copy goes over. It is Closed if nothing may be sent any more.
func (r *Router) linkTo(ctx context.Context, a session.Action) (*link, *kv.Error) {
	if ctx.Err() != nil || r.stop.Err() != nil {
		return nil, errClosed()
	}
	address := r.address(a.Node)
	if address == "" {
		return nil, kv.Errorf(kv.Unavailable, "the address of node %d is not known", a.Node)
	}
	return r.link(linkKey{address: address, lane: laneOf(a.Request)})
}

// submitted is what follows when a link took a copy, or refused it.
func (c *ClientCall) submitted(ctx context.Context, a session.Action, l *link, err *kv.Error) (sentAttempt, session.Action) {
	switch {
	case err == nil:
	case err.Kind == kv.Closed:
		return sentAttempt{}, c.unsent(ctx)
	default:
		return sentAttempt{}, c.step(func(m *session.Retrier) session.Action { return m.Refused(err) })
	}
	f := sentAttempt{link: l, action: a, address: l.address}
	if c.watched() || c.Op.Anywhere {
		f.start = time.Now()
	}
	return f, session.Action{}
}

// awaitAnswer waits for what becomes of a copy.
func (c *ClientCall) awaitAnswer(ctx context.Context, f sentAttempt) session.Action {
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
		c.router.noteNear(f.action.Node, d.how, took, err)
	}
	if c.watched() {
		c.report(ctx, f.action, f.address, f.start, len(d.body), err)
	}
	return next
}

// await is false if the call ended before the copy's fate was known.
func (c *ClientCall) await(ctx context.Context, l *link) (delivery, bool) {
	select {
	case d := <-c.delivered:
		return d, true
	case <-ctx.Done():
		if d, ok := c.awaitLateRefusal(ctx); ok {
			return d, true
		}
	case <-c.end.timer.C:
	}
	switch l.abandon(c) {
	case answered:
		return <-c.delivered, true
	case withdrawn:
		return delivery{how: refused}, false
	}
	return delivery{}, false
}

// decode turns what became of a copy into the retrier's next action. The decoding happens
// here, in the caller's goroutine, and not in the link's.
func (c *ClientCall) decode(ctx context.Context, d delivery, ok bool) (session.Action, *kv.Error) {
	if !ok {
		if d.how == refused {
			return c.unsent(ctx), c.cause(ctx)
		}
		return c.ended(ctx), c.cause(ctx)
	}
	err := d.err
	switch d.how {
	case responded:
		if err = wire.DecodeResponse(d.body, &c.reply); err == nil {
			return c.answered(&c.reply.Response), nil
		}
		err = kv.Errorf(kv.Internal, "the request was executed, but its response cannot be decoded: %s", err.Message)
	case errored:
		err = afterExecution(&c.Op.Request, wire.DecodeError(d.body))
	case lost:
		return c.step(func(m *session.Retrier) session.Action { return m.Lost(err) }), err
	}
	if err.Kind == kv.Closed && c.router.stop.Err() != nil {
		return c.unsent(ctx), err
	}
	return c.refused(err), err
}

// answered tells the retrier of an answer, and the router how far the replica is.
func (c *ClientCall) answered(a *kv.Response) session.Action {
	return c.step(func(m *session.Retrier) session.Action {
		if c.Op.Anywhere {
			c.router.noteAnswer(m.Request(), m.Node(), a.Timestamp)
		}
		return m.Answered(a)
	})
}

// refused is answered for a refusal.
func (c *ClientCall) refused(err *kv.Error) session.Action {
	return c.step(func(m *session.Retrier) session.Action {
		if c.Op.Anywhere {
			c.router.noteRefusal(m.Request(), c.Op.Bound(), m.Node(), err)
		}
		return m.Refused(err)
	})
}

// unsent ends the call: the copy under way never left.
func (c *ClientCall) unsent(ctx context.Context) session.Action {
	return c.step(func(m *session.Retrier) session.Action {
		m.Unsent()
		return m.Ended(c.cause(ctx))
	})
}
