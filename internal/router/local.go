package router

import (
	"context"
	"fmt"
	"time"

	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// submitLocal passes one attempt to the node in this process.
func (c *ClientCall) submitLocal(ctx context.Context, local Backend, a routing.Action) *kv.Submission {
	c.at.queued = time.Now()
	s := &kv.Submission{
		Request: a.Request,
		Client:  c.owner,
		Timeout: c.end.left(c.at.queued),
		Caller:  memory.CallOf(ctx).Credit(localCaller(c.delivered)),
	}
	local.Submit([]*kv.Submission{s})
	return s
}

// ownerOf returns the client for which a node makes a request, or "" for the node's own work.
func ownerOf(ctx context.Context) string {
	if owner, ok := ctx.Value(wire.OwnerKey{}).(fmt.Stringer); ok {
		return owner.String()
	}
	return ""
}

// nameOwner tells the other node for whom the next request is. Each batch repeats the name, because it may
// be the first on a new connection. The caller must hold l.mu.
func (l *link) nameOwner(owner string, observed kv.Timestamp) {
	b := l.queue.tail(observed)
	if !b.named || b.owner != owner {
		before := len(b.frames)
		b.frames = wire.AppendOwner(b.frames, owner)
		b.named = true
		b.owner = owner
		b.last = l.lastID // the request may go into the next batch
		l.queue.bytes += len(b.frames) - before
	}
}

// localCaller receives the response of the node in this process.
type localCaller chan<- delivery

// Answer implements kv.Caller by passing the local node's result to the waiting call.
func (heard localCaller) Answer(a *kv.Response, err *kv.Error) {
	heard <- delivery{how: answeredLocally, response: a, err: err}
}

// awaitLocalAnswer waits for the response of the node in this process.
func (c *ClientCall) awaitLocalAnswer(ctx context.Context, f sentAttempt) routing.Action {
	var d delivery
	var ok bool
	select {
	case d, ok = <-c.delivered:
	case <-ctx.Done():
		d, ok = c.awaitLateRefusal(ctx)
	case <-c.end.expired:
	case <-c.router.stop.Done():
	}
	if ok {
		c.router.observe(c.router.config.Local.Observed()) // the node's newest timestamp is at least the response's
		if d.err != nil {
			return c.refused(d.err)
		}
		return c.answered(d.response)
	}
	c.router.config.Local.Cancel(f.local)
	c.delivered = make(chan delivery, 1) // a late response goes to the old channel
	c.settleToken(c.cause(ctx))
	return c.ended(ctx)
}
