package router

import (
	"context"
	"sync/atomic"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// Gate authorizes the requests of a router that runs inside a node and works for that node's
// clients. Other nodes trust such a router, so the gate takes the place of their checks: it sees
// every attempt, and the retrier handles its errors as it handles theirs.
type Gate interface {
	// Admit authorizes one attempt, for the caller that ctx identifies. It must not modify q.
	Admit(ctx context.Context, q *kv.Request, keyspace kv.KeyspaceID) (Pass, *kv.Error)
	// AdmitAdmin authorizes a request of Admin or AskNode, before it is sent and again before its
	// response is returned.
	AdmitAdmin(ctx context.Context, q *kv.AdminRequest) *kv.Error
}

// Pass is the authorization of one attempt.
type Pass interface {
	// Request returns the request to send, which may differ from the one that was admitted.
	Request() *kv.Request
	// Review returns the result of the attempt as the caller may see it.
	Review(*kv.Response, *kv.Error) (*kv.Response, *kv.Error)
	// End is called once, when the attempt is over.
	End()
}

// destinationKey is the context key of the *atomic.Uint64 that receives the node of the latest attempt.
type destinationKey struct{}

// TrackForwarding returns a context for the calls of one client of a router with a gate. Afterward, address
// returns that of the node to which the last attempt went, or "" if that was the router's own. It need not
// be a leader, because any replica may serve a read of the past.
func (r *Router) TrackForwarding(ctx context.Context) (_ context.Context, address func() string) {
	last := new(atomic.Uint64)
	return context.WithValue(ctx, destinationKey{}, last), func() string {
		node, local := kv.NodeID(last.Load()), r.config.Local
		if node == 0 || local != nil && local.Info().ID == node {
			return ""
		}
		return r.address(node)
	}
}

// submitGated submits an attempt if the router's gate admits it.
func (c *ClientCall) submitGated(
	ctx context.Context, a routing.Action, observed kv.Timestamp,
) (sentAttempt, routing.Action) {
	pass, err := c.router.config.Gate.Admit(ctx, a.Request, c.Op.Inside().Keyspace())
	if err != nil {
		return sentAttempt{}, c.rejected(err)
	}
	if last, ok := ctx.Value(destinationKey{}).(*atomic.Uint64); ok {
		last.Store(uint64(a.Node))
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
	g := r.config.Gate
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
