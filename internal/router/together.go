package router

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/router/routing"
)

// startAll starts calls whose responses are needed together. Where possible, the requests to one
// node share one message, and so do their responses. The caller must call Finish on each call.
func (r *Router) startAll(ctx context.Context, calls []*ClientCall) {
	r.startWithTimestamp(ctx, calls, nil)
}

// startWithTimestamp is like startAll, and also sends the timestamp request d unless it is nil.
func (r *Router) startWithTimestamp(ctx context.Context, calls []*ClientCall, d *timestampRequest) {
	for _, c := range calls {
		c.grouped = len(calls) > 1 || d != nil
		c.begin(ctx)
	}
	byNode := slices.Clone(calls)
	slices.SortStableFunc(byNode, func(a, b *ClientCall) int {
		return cmp.Compare(a.started.action.Node, b.started.action.Node)
	})
	for len(byNode) > 0 {
		a, n := byNode[0].started.action, 1
		for n < len(byNode) && byNode[n].started.action.Node == a.Node {
			n++
		}
		if a.Kind == routing.Send {
			r.submitAll(ctx, a, byNode[:n], d)
		}
		byNode = byNode[n:]
	}
	d.submitAlone(ctx)
}

// submitAll submits the first attempts of calls that all go to the same node.
func (r *Router) submitAll(ctx context.Context, a routing.Action, calls []*ClientCall, d *timestampRequest) {
	if len(calls) == 1 && !d.goesTo(a.Node) || r.config.Local != nil {
		for _, c := range calls {
			c.started.attempt, c.started.action = c.submit(ctx, c.started.action, c.started.observed)
		}
		return
	}
	for _, c := range calls {
		_ = c.takeToken(ctx, c.started.action.Request) // never fails for the first attempt of a group
	}
	l, err := r.linkTo(ctx, a)
	switch {
	case err != nil:
	case d.goesTo(a.Node):
		d.link = l
		l.submitAll(append(slices.Clip(calls), d.call), time.Now())
	default:
		l.submitAll(calls, time.Now())
	}
	for _, c := range calls {
		refused := c.started.refused
		if err != nil {
			refused = err
		}
		c.started.attempt, c.started.action = c.submitted(ctx, c.started.action, l, refused)
	}
}
