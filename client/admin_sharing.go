package client

import (
	"context"

	"github.com/kvd-db/kvd/kv"
)

// Clients is like Local, but each node reports what its clients have done. kv.BusiestClients combines
// the reports. It fails with ErrDenied unless the user is an admin.
func (a *Admin) Clients(ctx context.Context) (*Local, error) {
	return a.local(ctx, &kv.NodeQuery{Clients: true})
}

// Restrict changes the limits of a user or a keyspace, or protects a keyspace from a drop. It returns the
// resulting restriction, and the nodes that have not confirmed it.
func (a *Admin) Restrict(ctx context.Context, c kv.RestrictionChange) (_ kv.Restriction, behind []kv.NodeID, _ error) {
	response, err := a.ask(ctx, "", &kv.AdminRequest{Policy: &kv.PolicyRequest{Restrict: &c}})
	if err != nil {
		return kv.Restriction{}, nil, err
	}
	p := response.Policy.Policy
	for _, r := range p.Restrictions {
		if r.User == c.User && p.KeyspaceName(r.Keyspace) == c.Keyspace {
			return r, response.Policy.Behind, nil
		}
	}
	return kv.Restriction{}, response.Policy.Behind, nil
}

// Restrictions returns those of the users and keyspaces that have one.
func (a *Admin) Restrictions(ctx context.Context) ([]kv.Restriction, error) {
	p, err := a.ask(ctx, "", &kv.AdminRequest{Policy: &kv.PolicyRequest{}})
	if err != nil {
		return nil, err
	}
	return p.Policy.Policy.Restrictions, nil
}

// EndHold stops the snapshots at a timestamp, which must be kv.Status.Held, from holding back garbage
// collection. That takes effect when their client next renews its hold, or after five minutes.
func (a *Admin) EndHold(ctx context.Context, at Timestamp) error {
	_, err := a.ask(ctx, "", &kv.AdminRequest{Hold: &kv.Hold{Timestamp: at, End: true}})
	return err
}
