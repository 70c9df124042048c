package server

import (
	"context"

	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// ChangeEtcdAuth implements kvpb.AdminServer.
func (svc *adminService) ChangeEtcdAuth(
	ctx context.Context, m *kvpb.ChangeEtcdAuthRequest,
) (*kvpb.PolicyResponse, error) {
	d := kv.NewDecoder("the change to etcd users", m.GetChange())
	c := d.EtcdAuthChange()
	if err := d.Finish(); err != nil {
		return nil, wire.Status(kv.Errorf(kv.Invalid, "%s", kv.AsError(err).Quote()))
	}
	return svc.changePolicy(ctx, &kv.PolicyRequest{EtcdAuth: &c})
}

// ChangeEtcdAuth has the core apply a change on behalf of this node's etcd port, and waits for the
// nodes to enforce it. It returns the nodes that have not confirmed the change.
func (s *Server) ChangeEtcdAuth(ctx context.Context, c *kv.EtcdAuthChange) ([]kv.NodeID, *kv.Error) {
	a, err := s.router.Admin(ctx, "", &kv.AdminRequest{Policy: &kv.PolicyRequest{EtcdAuth: c}})
	switch {
	case err != nil:
		return nil, err
	case a.Topology != nil: // set only if this node leads the core
		return s.propagatePolicy(ctx, a.Policy.Policy.Serial, a.Topology.Nodes), nil
	}
	return a.Policy.Behind, nil
}

// RefreshPolicy makes the node fetch the policy now. It does not wait for the response.
func (s *Server) RefreshPolicy() { s.policies.refresh() }

// SyncPolicy returns once the node enforces the core's current policy.
func (s *Server) SyncPolicy(ctx context.Context) *kv.Error {
	known, _ := s.policies.current()
	a, err := s.router.Admin(ctx, "", &kv.AdminRequest{Policy: &kv.PolicyRequest{Known: known}})
	if err != nil || a.Policy.Policy == nil {
		return err
	}
	return s.policies.await(ctx, a.Policy.Policy.Serial)
}
