package access

import (
	"slices"
	"sync/atomic"

	"github.com/kvd-db/kvd/certs"
	"github.com/kvd-db/kvd/kv"
)

// Guard has a node's newest policy, and checks callers against it. Any goroutine may use it.
type Guard struct {
	plain  bool
	policy atomic.Pointer[kv.Policy]
}

// NewGuard is a guard without a policy. If the node takes plain connections, whoever comes over one may do everything.
func NewGuard(plain bool) *Guard { return &Guard{plain: plain} }

// SetPolicy replaces the policy by a newer one. Calls do not overlap.
func (g *Guard) SetPolicy(p *kv.Policy) { g.policy.Store(p) }

// CheckAdmin refuses whoever may not do everything. user and token are empty if none was given.
func (g *Guard) CheckAdmin(peer certs.Peer, user, token string) *kv.Error {
	if token == "" {
		if user = peer.Name; peer.Node || user == kv.UserAdmin || !peer.Encrypted && g.plain {
			return nil
		}
	}
	p := g.policy.Load()
	if p == nil {
		return kv.Errorf(kv.Unavailable, "this node does not know the users yet: try again")
	}
	for _, u := range p.Users {
		proved := peer.Encrypted && u.Name == user && (token == "" || slices.Contains(u.Tokens, kv.HashToken(token)))
		if proved && slices.ContainsFunc(u.Grants, func(g kv.Grant) bool { return g.Verb == kv.VerbAdmin }) {
			return nil
		}
	}
	return kv.Errorf(kv.Denied, "user %q is no admin", user)
}
