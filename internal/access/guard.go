package access

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/proof"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// Guard holds a node's current policy and checks callers against it. It is safe for concurrent use.
// A nil Guard allows everything.
type Guard struct {
	// OnDenied is called with each denial that is passed to Refused. It must be set before the
	// guard is used, and must not block.
	OnDenied func(*kv.Error)
	// Cluster must be set before the guard is used. Without it, no keyspace is ever locked.
	Cluster Cluster

	plain bool
	table atomic.Pointer[table]
}

// NewGuard returns a Guard that has no policy yet. If plain is set, the node accepts unencrypted
// connections, and their callers may do everything that etcd's authentication does not protect.
func NewGuard(plain bool) *Guard {
	g := &Guard{plain: plain}
	g.table.Store(&table{replaced: make(chan struct{})})
	return g
}

// SetPolicy installs a newer policy. It must not be called concurrently with itself.
func (g *Guard) SetPolicy(p *kv.Policy) { close(g.table.Swap(compile(p)).replaced) }

// CheckAdmin returns an error unless the caller has admin rights. user and token are empty if the
// caller supplied none.
func (g *Guard) CheckAdmin(peer certs.Peer, user, token string) *kv.Error {
	return g.Caller(peer, user, token).Rights().Admin("this")
}

// Refused reports err to OnDenied if it is a denial, and returns it. Call it for errors that are
// sent to a caller. err may be nil.
func (g *Guard) Refused(err *kv.Error) *kv.Error {
	if err != nil && err.Kind == kv.Denied && g != nil && g.OnDenied != nil {
		g.OnDenied(err)
	}
	return err
}

// AcceptsPlaintext reports whether callers on unencrypted connections may do everything.
func (g *Guard) AcceptsPlaintext() bool { return g.plain }

// Knows reports whether the peer of a connection is authenticated without a token.
func (g *Guard) Knows(peer certs.Peer) bool { return g.Caller(peer, "", "").Rights().unknown == nil }

// Caller is the identity behind a connection or call. It stays the same while its Rights change
// with the policy.
type Caller struct {
	guard    *Guard
	fixed    *Rights // set if the rights do not depend on the policy
	name     string  // may be empty if there is a token
	token    kv.TokenHash
	hasToken bool

	unverified bool   // the caller has the rights in fixed although nothing has identified it
	lockable   bool   // it is also a caller of the node's own port; see Proving
	login      *login // nil unless it is lockable and has presented a proof
}

// Rights that do not depend on the policy.
var (
	nodeRights  = &Rights{user: "(node)", all: true, node: true}
	plainRights = &Rights{user: "(plain connection)", all: true, node: true, plain: true}
	adminRights = &Rights{user: kv.UserAdmin, all: true}

	plainTokenRights = unauthenticated("", "tokens are not accepted over a plain connection, which is unencrypted: connect with TLS, and replace the token, because it may have been intercepted")
	plainPeerRights  = unauthenticated("", "this node takes encrypted connections only: give --certs")
	anonymousRights  = unauthenticated("", noCredentials+": pass --certs with a certificate, or --token")
	noPolicyRights   = &Rights{unknown: kv.Errorf(kv.Unavailable, "this node has not loaded the users yet").
				WithRemedy(": try again")}
)

const noCredentials = "no client certificate or token was provided"

var anonymousHTTPRights = unauthenticated("",
	noCredentials+": present a certificate, or send the header Authorization: Bearer TOKEN")

// OverHTTP returns the same rights, with a remedy in their errors that suits an HTTP client rather
// than kvcli.
func (r *Rights) OverHTTP() *Rights {
	if r == anonymousRights {
		return anonymousHTTPRights
	}
	return r
}

func unauthenticated(name, why string) *Rights {
	return &Rights{user: name, unknown: kv.Errorf(kv.Denied, "%s", why)}
}

// Caller returns the identity of a peer. A token, if supplied, takes precedence over the
// certificate; user may then be empty.
func (g *Guard) Caller(peer certs.Peer, user, token string) Caller {
	switch {
	case g == nil:
		return Caller{fixed: plainRights}
	case token != "" && !peer.Encrypted:
		return Caller{fixed: plainTokenRights}
	case token != "":
		return Caller{guard: g, name: user, token: kv.HashToken(token), hasToken: true}
	case !peer.Encrypted && g.plain:
		return Caller{guard: g, fixed: plainRights, unverified: true}
	case !peer.Encrypted:
		return Caller{fixed: plainPeerRights}
	case peer.Node:
		return Caller{guard: g, fixed: nodeRights, unverified: peer.Unverified}
	case peer.Name == kv.UserAdmin:
		return Caller{fixed: adminRights}
	case peer.Name == "":
		return Caller{fixed: anonymousRights}
	}
	return Caller{guard: g, name: peer.Name}
}

// CallerOf returns the caller of the gRPC call to which ctx belongs.
func (g *Guard) CallerOf(ctx context.Context) Caller {
	c := g.IdentityOf(ctx)
	if !c.unverified {
		return c
	}
	return c.Proving(ctx, proof.OfCall(ctx))
}

// IdentityOf is like CallerOf, but the rights of its result have no locks, and never wait for a password
// check. They suffice only for a first check of a call.
func (g *Guard) IdentityOf(ctx context.Context) Caller {
	user, token, err := wire.TokenOfCall(ctx)
	if err != nil && g != nil {
		return Caller{fixed: unauthenticated("", err.Message)}
	}
	return g.Caller(certs.PeerOfCall(ctx), user, token)
}

// Unchecked reports whether the caller may do everything regardless of the cluster's users.
func (c Caller) Unchecked() bool { return c.fixed != nil && c.fixed.all }

// Rights returns the caller's current rights. For an authenticated caller it returns the same
// pointer until the policy changes. If the caller has presented a password, it may wait for its check.
func (c Caller) Rights() *Rights {
	if c.lockable {
		return c.unverifiedRights()
	}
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
	r.table = t // for keyspace names in error messages
	return r
}

// unauthenticatedBy returns the rights of a caller that t does not recognize, with the reason.
func (c Caller) unauthenticatedBy(t *table) *Rights {
	const wrongToken = "the token is wrong, was revoked, or belongs to another user: an admin can create one with kvcli user token"
	switch {
	case !c.hasToken:
		return unauthenticated(c.name, fmt.Sprintf("the cluster has no user %q: an admin can add it with kvcli user add", c.name))
	case t.users[c.name] == nil: // the name may be a misplaced token, which errors must not reveal
		return unauthenticated("", wrongToken)
	}
	return unauthenticated(c.name, wrongToken)
}

// Changed returns a channel that is closed at the next policy change. Call it before Rights, so
// that no change is missed.
func (c Caller) Changed() <-chan struct{} {
	if c.fixed != nil && !c.lockable {
		return nil
	}
	return c.guard.table.Load().replaced
}

// Await calls check now and after each policy change, and returns its first error. It returns nil
// when ctx is done.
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
