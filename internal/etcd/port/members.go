package port

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/internal/etcd/api"
	"github.com/kvd-db/kvd/kv"
)

// membership implements api.Membership with the core of a node's cluster.
type membership struct {
	node Node
	note func([]kv.Member, bool) // Options.OnMembers; may be nil
}

// follow passes the member list to m.note until ctx is done, and then once more, because operators
// stop members right after a member update.
func (m membership) follow(ctx context.Context) {
	const interval = time.Second // less than it takes to reconfigure and restart a member
	for running := true; running; {
		running = m.node.Clients.Router().Wait(ctx, interval)
		remote, cancel := context.WithTimeout(ctx, interval)
		a, err := m.ask(remote, &kv.AdminRequest{Status: &kv.StatusQuery{Members: &kv.MembersQuery{}}})
		cancel()
		if err != nil {
			local, cancel := context.WithTimeout(context.WithoutCancel(ctx), interval)
			a = m.Local(local)
			cancel()
		}
		if a == nil {
			a = &kv.MembersAnswer{}
		}
		m.note(a.Members, err == nil)
	}
}

// Ask implements api.Membership.
func (m membership) Ask(ctx context.Context, q *kv.AdminRequest) (*kv.MembersAnswer, *kv.Error) {
	a, err := m.ask(ctx, q)
	if a != nil && q.SetDuty != nil && m.note != nil {
		m.note(a.Members, true)
	}
	return a, err
}

// ask sends a request to the core's leader as this node knows it. The router would try all nodes in
// turn, including members that are down or have not started yet.
func (m membership) ask(ctx context.Context, q *kv.AdminRequest) (*kv.MembersAnswer, *kv.Error) {
	a, failed := m.node.Host.Admin(ctx, q)
	if failed == nil {
		return a.Members, nil
	}
	err := kv.AsError(failed)
	if address := m.node.Host.AddressOf(err.Leader); err.Kind == kv.NotLeader && address != "" {
		if a, err = m.node.Clients.Router().AskNode(ctx, address, q); err == nil {
			return a.Members, nil
		}
	}
	return nil, err
}

// Local returns the members according to this node's replica of the core, or nil if it has none.
func (m membership) Local(ctx context.Context) *kv.MembersAnswer {
	a, err := m.node.Host.CoreState(ctx, 1)
	if err != nil {
		return nil
	}
	return a.Members
}

// Audit writes a member call to the node's audit log.
func (m membership) Audit(ctx context.Context, call, request string, err *kv.Error) {
	m.node.Host.Audit(ctx, api.UserOf(ctx), call, request, err)
}

// peerURLs returns the configured peer URLs, or one for the address that the node advertises.
func (p *Port) peerURLs(n Node) []string {
	switch {
	case len(p.opts.PeerURLs) > 0:
		return p.opts.PeerURLs
	case n.Host.HasCerts():
		return []string{"https://" + n.Host.Address()}
	}
	return []string{"http://" + n.Host.Address()}
}
