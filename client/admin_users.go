package client

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"math"

	"github.com/kvd-db/kvd/kv"
)

// These are the access levels of a Grant. Each includes the levels before it.
const (
	VerbRead  = kv.VerbRead
	VerbWrite = kv.VerbWrite
	VerbAdmin = kv.VerbAdmin
)

// Grant is a permission of a user.
type Grant struct {
	Verb     kv.Verb
	Keyspace string // empty for VerbAdmin
	Prefix   []byte // nil means all keys; any other empty prefix is refused
}

// User is an account. A client authenticates as the user with a certificate in that name, or with
// one of the user's tokens.
type User struct {
	Name     string
	Grants   []Grant
	TokenIDs []string // oldest first
}

// AddUser creates a user without any grants.
//
// Like all changes to users, it returns once every reachable node enforces the change, including on
// open connections. ChangeUser also reports which nodes were unreachable.
func (a *Admin) AddUser(ctx context.Context, name string) error {
	return a.changeUser(ctx, kv.UserChange{Action: kv.UserAdd, Name: name})
}

// DropUser deletes a user with its grants and tokens.
func (a *Admin) DropUser(ctx context.Context, name string) error {
	return a.changeUser(ctx, kv.UserChange{Action: kv.UserDrop, Name: name})
}

// Grant adds a permission to a user.
func (a *Admin) Grant(ctx context.Context, name string, g Grant) error {
	return a.changeUser(ctx, kv.UserChange{
		Action:   kv.UserGrant,
		Name:     name,
		Verb:     g.Verb,
		Keyspace: g.Keyspace,
		Prefix:   g.Prefix,
	})
}

// Revoke removes exactly the given grant. It fails if the user does not have that grant.
func (a *Admin) Revoke(ctx context.Context, name string, g Grant) error {
	return a.changeUser(ctx, kv.UserChange{
		Action:   kv.UserRevoke,
		Name:     name,
		Verb:     g.Verb,
		Keyspace: g.Keyspace,
		Prefix:   g.Prefix,
	})
}

// NewToken creates an additional token for a user. The token cannot be retrieved later, because the
// cluster stores only its hash.
func (a *Admin) NewToken(ctx context.Context, name string) (string, error) {
	var secret [32]byte
	rand.Read(secret[:])
	token := "kvd_" + hex.EncodeToString(secret[:]) // the prefix lets secret scanners recognize it
	err := a.changeUser(ctx, kv.UserChange{Action: kv.UserAddToken, Name: name, Token: kv.HashToken(token)})
	if err != nil {
		return "", err
	}
	return token, nil
}

// RevokeToken revokes the token with the given ID (see User.TokenIDs).
func (a *Admin) RevokeToken(ctx context.Context, name, id string) error {
	return a.changeUser(ctx, kv.UserChange{Action: kv.UserRevokeToken, Name: name, TokenID: id})
}

// RevokeAllTokens revokes all tokens of a user.
func (a *Admin) RevokeAllTokens(ctx context.Context, name string) error {
	return a.changeUser(ctx, kv.UserChange{Action: kv.UserRevokeToken, Name: name, AllTokens: true})
}

func (a *Admin) changeUser(ctx context.Context, c kv.UserChange) error {
	_, _, err := a.ChangeUser(ctx, c)
	return err
}

// ChangeUser applies any change to a user. It returns the updated user and the nodes that have not
// confirmed the change. If those nodes are running, they enforce the old grants until they reach
// the cluster's core.
func (a *Admin) ChangeUser(ctx context.Context, c kv.UserChange) (now User, behind []kv.NodeID, err error) {
	if err := kv.CheckUserChange(&c); err != nil { // nodes of release 0.6.0 would not refuse it
		return User{}, nil, typed(err)
	}
	// The lease keyspace is created on first use, so create it before granting access to it.
	if c.Action == kv.UserGrant && c.Keyspace == kv.KeyspaceLeases {
		if _, err := a.client.leaseKeyspace(ctx); err != nil {
			return User{}, nil, typed(err)
		}
	}
	p, err := a.ask(ctx, "", &kv.AdminRequest{Policy: &kv.PolicyRequest{User: &c}})
	if err != nil {
		return User{}, nil, err
	}
	u, _ := p.Policy.Policy.User(c.Name)
	return userOf(u, p.Policy.Policy), p.Policy.Behind, nil
}

// Users returns all users, sorted by name.
func (a *Admin) Users(ctx context.Context) ([]User, error) {
	p, err := a.ask(ctx, "", &kv.AdminRequest{Policy: &kv.PolicyRequest{}})
	if err != nil {
		return nil, err
	}
	var all []User
	for _, u := range p.Policy.Policy.Users {
		all = append(all, userOf(u, p.Policy.Policy))
	}
	return all, nil
}

func userOf(from kv.User, p *kv.Policy) User {
	u := User{Name: from.Name}
	for _, g := range from.Grants {
		prefix := append([]byte(nil), g.Prefix...) // nil if it is empty
		u.Grants = append(u.Grants, Grant{Verb: g.Verb, Keyspace: p.KeyspaceName(g.Keyspace), Prefix: prefix})
	}
	for _, t := range from.Tokens {
		u.TokenIDs = append(u.TokenIDs, t.ID())
	}
	return u
}

// SetQuota limits the total size of a keyspace's keys and values in bytes, including old versions.
// 0 removes the limit. A full keyspace rejects all writes except deletions with ErrDiskFull.
func (a *Admin) SetQuota(ctx context.Context, keyspace string, bytesMax int64) error {
	policy := &kv.PolicyRequest{Quota: &kv.SetQuota{Keyspace: keyspace, BytesMax: bytesMax}}
	_, err := a.ask(ctx, "", &kv.AdminRequest{Policy: policy})
	return err
}

// Quotas returns the usage of the keyspaces that have a quota.
func (a *Admin) Quotas(ctx context.Context) ([]kv.Quota, error) {
	// Only the quotas are needed. The highest serial number makes the core omit the policy.
	p, err := a.ask(ctx, "", &kv.AdminRequest{Policy: &kv.PolicyRequest{Known: math.MaxUint64}})
	if err != nil {
		return nil, err
	}
	return p.Policy.Quotas, nil
}

// SetAutoCompaction enables automatic compaction of a revisioned keyspace. keep specifies how much
// history to retain, and its zero value disables automatic compaction. The change takes effect
// within a few seconds.
func (a *Admin) SetAutoCompaction(ctx context.Context, keyspace string, keep kv.AutoCompaction) error {
	policy := &kv.PolicyRequest{Compaction: &kv.SetAutoCompaction{Keyspace: keyspace, Keep: keep}}
	_, err := a.ask(ctx, "", &kv.AdminRequest{Policy: policy})
	return err
}

// AutoCompactions returns the keyspaces with automatic compaction.
func (a *Admin) AutoCompactions(ctx context.Context) ([]kv.KeyspaceCompaction, error) {
	p, err := a.ask(ctx, "", &kv.AdminRequest{Policy: &kv.PolicyRequest{Known: math.MaxUint64}})
	if err != nil {
		return nil, err
	}
	return p.Policy.Compactions, nil
}
