package router

import (
	"context"

	"github.com/kvd-db/kvd/internal/nodeonly"
	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// gate returns the gate that authorizes the router's requests, or nil if it has none.
func (r *Router) gate() nodeonly.Gate {
	g, _ := r.config.Local.(nodeonly.Gate)
	return g
}

// submitGated submits an attempt if the router's gate admits it.
func (c *ClientCall) submitGated(
	ctx context.Context, a routing.Action, observed kv.Timestamp,
) (sentAttempt, routing.Action) {
	pass, err := c.router.gate().Admit(ctx, a.Request, c.Op.Inside().Keyspace())
	if err != nil {
		return sentAttempt{}, c.refused(err)
	}
	c.pass = pass
	a.Request = pass.Request()
	f, next := c.dispatch(ctx, a, observed)
	if !f.inFlight() {
		c.endPass()
	}
	return f, next
}

// review returns the result of the attempt in flight as the caller may see it, and ends its pass.
func (c *ClientCall) review(a *kv.Response, err *kv.Error) (*kv.Response, *kv.Error) {
	if c.pass == nil {
		return a, err
	}
	defer c.endPass()
	return c.pass.Review(a, err)
}

func (c *ClientCall) endPass() {
	if c.pass != nil {
		c.pass.End()
		c.pass = nil
	}
}

// gatedAdminAt is like adminAt, for a request that the router's gate, if any, must admit.
func (r *Router) gatedAdminAt(ctx context.Context, address string, q *kv.AdminRequest) (*kv.AdminResponse, *kv.Error) {
	g := r.gate()
	if g == nil {
		return r.adminAt(ctx, address, q)
	}
	if err := g.AdmitAdmin(ctx, q); err != nil {
		return nil, err
	}
	a, err := r.adminAt(ctx, address, q)
	if err == nil {
		err = g.AdmitAdmin(ctx, q)
	}
	return a, err
}
