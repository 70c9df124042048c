package router

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/client/session"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/wire"
)

// aheadCopies are the copies of a commit's Prepares that go to its participants beside it (session.Participant). The commit does
// not wait for them.
type earlyPrepares struct {
	to   []session.Participant // kept for the next commit
	sent []earlyPrepare
}

// aheadCopy is one that a link took.
type earlyPrepare struct {
	link *link
	call *ClientCall // room for the answer, and for nothing else
}

// sendAhead queues the copies to nodes that are far away, as far as links take them. The commit is on its way.
func (c *ClientCall) sendEarlyPrepares(ctx context.Context, commit session.Action) {
	if q := commit.Request.Commit; q == nil || len(q.Parts) == 0 || c.started.attempt.link != nil && !c.started.attempt.link.open() {
		return
	}
	r := c.router
	r.mu.Lock()
	c.ahead.to = r.session.Participants(commit, c.ahead.to[:0])
	r.mu.Unlock()
	for _, p := range c.ahead.to {
		l, err := r.linkTo(ctx, session.Action{Node: p.Node, Request: commit.Request})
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

// endAhead forgets the copies, when the commit is at its end.
func (c *ClientCall) endEarlyPrepares() {
	for _, x := range c.ahead.sent {
		if x.link.abandon(x.call) != answered {
			continue
		}
		if d := <-x.call.delivered; d.how == errored && wire.DecodeError(d.body).Kind == kv.Invalid {
			c.router.mu.Lock()
			c.router.session.SendAlone()
			c.router.mu.Unlock()
		}
	}
	c.ahead.sent = nil
}
