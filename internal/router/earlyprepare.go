package router

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// earlyPrepares tracks the Prepares that the client sends directly to the participants of a commit,
// in parallel with the commit itself (see routing.Participant). The commit does not wait for them.
type earlyPrepares struct {
	to   []routing.Participant // the participants to send to; reused by the next commit
	sent []earlyPrepare
}

// earlyPrepare is a Prepare that a link has accepted.
type earlyPrepare struct {
	link *link
	call *ClientCall // a placeholder to which the link delivers the response
}

// sendEarlyPrepares queues Prepares for distant participants, on a best-effort basis. The commit
// must already have been submitted.
func (c *ClientCall) sendEarlyPrepares(ctx context.Context, commit routing.Action) {
	q := commit.Request.Commit
	// While the link to the anchor is still connecting, the commit may never leave its queue. The
	// Prepares would then take locks for a transaction that has no coordinator.
	if q == nil || len(q.Parts) == 0 || c.started.attempt.link != nil && !c.started.attempt.link.open() {
		return
	}
	r := c.router
	r.mu.Lock()
	c.ahead.to = r.session.Participants(commit, c.ahead.to[:0])
	r.mu.Unlock()
	for _, p := range c.ahead.to {
		l, err := r.linkTo(ctx, routing.Action{Node: p.Node, Request: commit.Request})
		if err != nil || !l.far() {
			continue
		}
		a, ok := p.Prepare(commit)
		if !ok {
			continue
		}
		x := newClientCall()
		x.end.at = c.end.at
		if l.submit(x, a.Request, time.Now(), c.started.observed) == nil {
			c.ahead.sent = append(c.ahead.sent, earlyPrepare{l, x})
		}
	}
}

// endEarlyPrepares abandons the early Prepares when the commit has finished.
func (c *ClientCall) endEarlyPrepares() {
	for _, x := range c.ahead.sent {
		how := x.link.abandon(x.call)
		if how != answered {
			continue
		}
		d := <-x.call.delivered
		if d.how == errored && wire.DecodeError(d.body).Kind == kv.Invalid {
			c.router.mu.Lock()
			c.router.session.SendAlone()
			c.router.mu.Unlock()
		}
	}
	c.ahead.sent = nil
}
