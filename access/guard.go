package access

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/kvd-db/kvd/certs"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/wire"
)

// Guard has a node's newest policy, and checks callers against it. Any goroutine may use it. The callers of a nil Guard may
// do everything.
type Guard struct {
	// OnDenied, if set before the guard is used, hears of the denials that are given to Refused. It must not block.
	OnDenied func(*kv.Error)

	plain bool
	table atomic.Pointer[table]
}

// NewGuard is a guard without a policy. If the node takes plain connections, whoever comes over one may do everything.
func NewGuard(plain bool) *Guard {
	g := &Guard{plain: plain}
	g.table.Store(&table{replaced: make(chan struct{})})
	return g
}

// SetPolicy replaces the policy by a newer one. Calls do not overlap.
func (g *Guard) SetPolicy(p *kv.Policy) { close(g.table.Swap(compile(p)).replaced) }

// CheckAdmin refuses whoever may not do everything. user and token are empty if none was given.
func (g *Guard) CheckAdmin(peer certs.Peer, user, token string) *kv.Error {
	return g.Caller(peer, user, token).Rights().Admin("this")
}

// Refused takes note of a refusal that a caller is told, and returns it. It may be nil.
func (g *Guard) Refused(err *kv.Error) *kv.Error {
	if err != nil && err.Kind == kv.Denied && g != nil && g.OnDenied != nil {
		g.OnDenied(err)
	}
	return err
}

// Knows reports whether the other end of a connection is let in without a token.
func (g *Guard) Knows(peer certs.Peer) bool { return g.Caller(peer, "", "").Rights().unknown == nil }

// Caller is who has opened a connection, or makes a call. It stays the same while its Rights change.
type Caller struct {
	guard    *Guard
	fixed    *Rights // if no policy can change them
	name     string  // with a token it may be empty
	token    kv.TokenHash
	hasToken bool
}

// The rights that no policy changes.
var (
	nodeRights  = &Rights{user: "(node)", all: true, node: true}
	plainRights = &Rights{user: "(plain connection)", all: true, node: true}
	adminRights = &Rights{user: kv.UserAdmin, all: true}

	plainTokenRights = unauthenticated("", "a token is not taken over a plain connection: connect with TLS, and replace the token, which others may have read")
	plainPeerRights  = unauthenticated("", "this node takes encrypted connections only: give --certs")
	anonymousRights  = unauthenticated("", "neither a client certificate nor a token was shown: give --certs with a certificate, or --token")
	noPolicyRights   = &Rights{unknown: kv.Errorf(kv.Unavailable, "this node does not know the users yet: try again")}
)

func unauthenticated(name, why string) *Rights {
	return &Rights{user: name, unknown: &kv.Error{Kind: kv.Denied, Message: why}}
}

// Caller is whoever comes from a peer. A token, if one is given, counts instead of the certificate; user may then be empty.
func (g *Guard) Caller(peer certs.Peer, user, token string) Caller {
	switch {
	case g == nil:
		return Caller{fixed: plainRights}
	case token != "" && !peer.Encrypted:
		return Caller{fixed: plainTokenRights}
	case token != "":
		return Caller{guard: g, name: user, token: kv.HashToken(token), hasToken: true}
	case !peer.Encrypted && g.plain:
		return Caller{fixed: plainRights}
	case !peer.Encrypted:
		return Caller{fixed: plainPeerRights}
	case peer.Node:
		return Caller{fixed: nodeRights}
	case peer.Name == kv.UserAdmin:
		return Caller{fixed: adminRights}
	case peer.Name == "":
		return Caller{fixed: anonymousRights}
	}
	return Caller{guard: g, name: peer.Name}
}

// CallerOf is who makes the gRPC call that a context belongs to.
func (g *Guard) CallerOf(ctx context.Context) Caller {
	user, token, err := wire.TokenOfCall(ctx)
	if err != nil && g != nil {
		return Caller{fixed: unauthenticated("", err.Message)}
	}
	return g.Caller(certs.PeerOfCall(ctx), user, token)
}

// Unchecked reports whether the caller may do everything, under any policy.
func (c Caller) Unchecked() bool { return c.fixed != nil && c.fixed.all }

// Rights are those of the caller now. A known caller gets the same pointer until the policy changes.
func (c Caller) Rights() *Rights {
	if c.fixed != nil {
		return c.fixed
	}
	t := c.guard.table.Load()
	if t.users == nil {
		return noPolicyRights
	}
	if c.hasToken {
		if r := t.tokens[c.token]; r != nil && (c.name == "" || c.name == r.user) {
			return r
		}
	} else if r := t.users[c.name]; r != nil {
		return r
	}
	r := c.unauthenticatedBy(t)
	r.table = t // for the names of keyspaces
	return r
}

// strangerTo says why a policy does not know the caller.
func (c Caller) unauthenticatedBy(t *table) *Rights {
	const wrongToken = "the token is wrong, was taken away, or is another user's: an admin makes one with kvcli user token"
	switch {
	case !c.hasToken:
		return unauthenticated(c.name, fmt.Sprintf("the cluster has no user %q: an admin adds one with kvcli user add", c.name))
	case t.users[c.name] == nil: // it may be a token in the wrong place, which no error may show
		return unauthenticated("", wrongToken)
	}
	return unauthenticated(c.name, wrongToken)
}

// Changed is closed when Rights that are fetched after this call are out of date.
func (c Caller) Changed() <-chan struct{} {
	if c.fixed != nil {
		return nil
	}
	return c.guard.table.Load().replaced
}

// Await returns the first error of check, which it calls now and after each change of the policy; nil once ctx has ended.
func (c Caller) Await(ctx context.Context, check func(*Rights) *kv.Error) *kv.Error {
	for {
		changed := c.Changed()
		if err := check(c.Rights()); err != nil {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}
