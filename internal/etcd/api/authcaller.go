package api

import (
	"bytes"
	"context"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

// authority identifies the callers of one Server. A caller is one of the cluster's users, an etcd
// user of the keyspace, or nobody (rule U8).
type authority struct {
	options *Options
	stored  *access.EtcdTable // compiled from Options.StoredPolicy; may be nil
	tokens  tokenIssuer
}

func newAuthority(o *Options) *authority {
	a := &authority{options: o, tokens: newSignedTokens(o.TokenTTL)}
	if o.JWT != nil {
		a.tokens = o.JWT
	}
	if o.StoredPolicy != nil {
		a.stored = access.EtcdOf(o.StoredPolicy, o.Keyspace)
	}
	return a
}

// withoutAuth is the table of a Server that does not support etcd's Auth API.
var withoutAuth = access.EtcdOf(&kv.Policy{Keyspaces: []kv.Keyspace{{Scheme: kv.SchemeRevisioned}}}, 0)

// table returns the keyspace's users and roles, or nil if the node does not know them.
func (a *authority) table() *access.EtcdTable {
	o := a.options
	switch {
	case o.Guard == nil:
		return withoutAuth
	case a.provisional():
		return a.stored
	}
	if t := o.Guard.Etcd(o.Keyspace); t != nil || o.ChangeAuth != nil {
		return t
	}
	return withoutAuth
}

// provisional reports whether the table is from the node's own disk, and may be out of date.
func (a *authority) provisional() bool { return a.stored != nil && !a.options.Guard.HasPolicy() }

// userCall describes a call that is subject to authorization. It is stored in the call's context
// under userCallKey.
type userCall struct {
	*authority
	method   string
	forUsers bool          // method is one of userMethods
	own      access.Caller // the caller as one of the cluster's users
	// open says that the cluster's users do not apply, so that the caller may do everything until
	// etcd's authentication is enabled.
	open  bool
	plain bool   // the connection is not encrypted
	name  string // the common name of a verified certificate, if it may name an etcd user

	token   string   // an etcd token; empty if there is none
	session *session // the result of verifying the token; set before the handler starts
	// storedUpTo is the newest revision that a Watch stream may send while the policy is provisional.
	// It is set before the handler starts.
	storedUpTo kv.Revision
}

// newUserCall identifies the caller. It returns nil if the caller is exempt from authorization.
func (a *authority) newUserCall(ctx context.Context, method string, header metadata.MD) *userCall {
	o, peer := a.options, certs.PeerOfCall(ctx)
	if o.Guard == nil {
		return nil
	}
	c := &userCall{authority: a, method: method, forUsers: userMethods[method], plain: !peer.Encrypted, name: peer.Name}
	token, ofCluster := tokenOf(header, o.Anonymous)
	if ofCluster {
		c.own = o.Guard.CallerOf(ctx)
		c.name = ""
		return c
	}
	c.own = o.Guard.Caller(peer, "", "")
	c.token = token
	c.open = o.Anonymous || c.plain && c.own.Unchecked()
	if !c.open && token == "" && c.own.Unchecked() {
		return nil
	}
	c.verifyToken()
	return c
}

// tokenOf returns the etcd token of a call. ofCluster reports that the call has a token of one of
// the cluster's users instead.
func tokenOf(header metadata.MD, anonymous bool) (token string, ofCluster bool) {
	values := header[rpctypes.TokenFieldNameGRPC]
	if len(values) > 0 {
		return strings.TrimPrefix(values[0], "Bearer "), false
	}
	values = header[rpctypes.TokenFieldNameSwagger]
	if len(values) == 0 {
		return "", false
	}
	token = strings.TrimPrefix(values[0], "Bearer ")
	hasScheme := strings.Contains(values[0], " ")
	if hasScheme && !anonymous && !strings.HasPrefix(token, tokenPrefix) {
		return "", true
	}
	return token, false
}

// verifyToken starts the call's session. A token's expiry is checked only here, so that an open
// stream outlives its token.
func (c *userCall) verifyToken() {
	// A refused token is verified again, because the policy may have arrived since.
	if c.token == "" || c.session != nil && c.session.refusal == nil {
		return
	}
	if t := c.table(); t != nil && t.Auth.Enabled {
		c.session = c.tokens.verify(t, c.token, time.Now())
	}
}

// Rights returns the caller's current rights.
//
// Unless the call is open, the cluster's users come first. etcd's users then apply only to a caller
// with a verified certificate, which either sends an etcd token or is none of the cluster's users.
// A token takes precedence over the name in the certificate.
func (c *userCall) Rights() *access.Rights {
	var own *access.Rights
	if !c.open {
		// The cluster's users keep their grants, and a caller without a certificate stays refused.
		own = c.own.Rights()
		if c.name == "" || c.token == "" && own.Known() == nil {
			return own
		}
	}
	switch t := c.table(); {
	case t == nil, !c.open && c.provisional():
		return access.EtcdUnknown
	case !t.Auth.Enabled && c.open:
		return access.EtcdOpen
	case !t.Auth.Enabled:
		return own
	case c.token != "":
		return c.session.rights(t)
	default:
		if _, exists := t.Auth.FindUser(c.name); exists || c.open && c.name != "" {
			return t.Rights(c.name)
		}
		return access.EtcdNoUser
	}
}

// Changed returns a channel that is closed at the next policy change. Call it before Rights, so
// that no change is missed.
func (c *userCall) Changed() <-chan struct{} { return c.options.Guard.Changed() }

// session is a verified token. It lasts until the user's password or the keyspace's token key
// changes.
type session struct {
	refusal      *access.Rights // set if the token was not accepted
	user         string
	passwordHash []byte
	key          kv.EtcdTokenKey
}

var invalidSession = &session{refusal: access.EtcdInvalidToken}

// newSession returns a session for a user, or invalidSession if the user does not exist.
func newSession(t *access.EtcdTable, user string) *session {
	i, ok := t.Auth.FindUser(user)
	if !ok {
		return invalidSession
	}
	return &session{user: user, passwordHash: t.Auth.Users[i].PasswordHash, key: t.TokenKey}
}

// rights returns the session's current rights. s is nil if the call started before authentication
// was enabled.
func (s *session) rights(t *access.EtcdTable) *access.Rights {
	switch {
	case s == nil:
		return access.EtcdInvalidToken
	case s.refusal != nil:
		return s.refusal
	}
	i, ok := t.Auth.FindUser(s.user)
	if !ok || s.key != t.TokenKey || !bytes.Equal(s.passwordHash, t.Auth.Users[i].PasswordHash) {
		return access.EtcdInvalidToken
	}
	return t.Rights(s.user)
}

// UserOf returns the name of the user that makes the call to which ctx belongs, for an audit log.
func UserOf(ctx context.Context) string {
	c := userCallOf(ctx)
	if c == nil { // an admin's or a node's certificate
		return certs.PeerOfCall(ctx).Name
	}
	r := c.Rights()
	if r.Etcd() {
		return "etcd:" + r.User()
	}
	return r.User()
}
