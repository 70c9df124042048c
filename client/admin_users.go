package client

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"math"

	"github.com/kvd-db/kvd/kv"
)

// The verbs of a Grant. Each includes those before it.
const (
	VerbRead  = kv.VerbRead
	VerbWrite = kv.VerbWrite
	VerbAdmin = kv.VerbAdmin
)

// Grant is something that a user may do.
type Grant struct {
	Verb     kv.Verb
	Keyspace string // empty with VerbAdmin
	Prefix   []byte // empty: all keys
}

// User is whoever shows a certificate of that name, or one of its tokens.
type User struct {
	Name     string
	Grants   []Grant
	TokenIDs []string // the oldest first
}

// AddUser adds a user, who may do nothing yet.
//
// This and the other changes of users return once every node that can be reached goes by them, on open connections too.
// ChangeUser tells which nodes could not be reached.
func (a *Admin) AddUser(ctx context.Context, name string) error {
	return a.changeUser(ctx, kv.UserChange{Action: kv.UserAdd, Name: name})
}

// DropUser removes a user with its grants and tokens.
func (a *Admin) DropUser(ctx context.Context, name string) error {
	return a.changeUser(ctx, kv.UserChange{Action: kv.UserDrop, Name: name})
}

// Grant lets a user do something more.
func (a *Admin) Grant(ctx context.Context, name string, g Grant) error {
	return a.changeUser(ctx, kv.UserChange{Action: kv.UserGrant, Name: name, Verb: g.Verb, Keyspace: g.Keyspace, Prefix: g.Prefix})
}

// Revoke takes away exactly this grant. It is an error if the user does not have it.
func (a *Admin) Revoke(ctx context.Context, name string, g Grant) error {
	return a.changeUser(ctx, kv.UserChange{Action: kv.UserRevoke, Name: name, Verb: g.Verb, Keyspace: g.Keyspace, Prefix: g.Prefix})
}

// NewToken gives a user one more token. It cannot be asked for again: the cluster gets only its hash.
func (a *Admin) NewToken(ctx context.Context, name string) (string, error) {
	var secret [32]byte
	rand.Read(secret[:])
	token := "kvd_" + hex.EncodeToString(secret[:]) // scanners for leaked secrets can know it by its beginning
	if err := a.changeUser(ctx, kv.UserChange{Action: kv.UserAddToken, Name: name, Token: kv.HashToken(token)}); err != nil {
		return "", err
	}
	return token, nil
}

// RevokeToken ends the token with one of a user's TokenIDs; "" ends them all.
func (a *Admin) RevokeToken(ctx context.Context, name, id string) error {
	return a.changeUser(ctx, kv.UserChange{Action: kv.UserRevokeToken, Name: name, TokenID: id})
}

func (a *Admin) changeUser(ctx context.Context, c kv.UserChange) error {
	_, _, err := a.ChangeUser(ctx, c)
	return err
}

// ChangeUser makes any change of a user. It returns the user as it is afterwards, and the nodes that have not confirmed the
// change: if they run, they go by the old grants until they reach the cluster's core.
func (a *Admin) ChangeUser(ctx context.Context, c kv.UserChange) (now User, behind []kv.NodeID, err error) {
	if c.Action == kv.UserGrant && c.Keyspace == kv.KeyspaceLeases { // it is made at its first use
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

// Users is all users, by name.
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
		u.Grants = append(u.Grants, Grant{Verb: g.Verb, Keyspace: p.KeyspaceName(g.Keyspace), Prefix: g.Prefix})
	}
	for _, t := range from.Tokens {
		u.TokenIDs = append(u.TokenIDs, t.ID())
	}
	return u
}

// SetQuota bounds the bytes of a keyspace's keys and values, old versions included; 0 lifts the bound. A full keyspace answers
// all writes but deletions with ErrDiskFull.
func (a *Admin) SetQuota(ctx context.Context, keyspace string, bytesMax int64) error {
	_, err := a.ask(ctx, "", &kv.AdminRequest{Policy: &kv.PolicyRequest{Quota: &kv.SetQuota{Keyspace: keyspace, BytesMax: bytesMax}}})
	return err
}

// Quotas is how full the keyspaces with a quota are.
func (a *Admin) Quotas(ctx context.Context) ([]kv.Quota, error) {
	p, err := a.ask(ctx, "", &kv.AdminRequest{Policy: &kv.PolicyRequest{Known: math.MaxUint64}})
	if err != nil {
		return nil, err
	}
	return p.Policy.Quotas, nil
}

// SetAutoCompaction has a revisioned keyspace compact itself, and says how much history it keeps.
// The zero value turns that off. It takes effect within some seconds.
func (a *Admin) SetAutoCompaction(ctx context.Context, keyspace string, keep kv.AutoCompaction) error {
	_, err := a.ask(ctx, "", &kv.AdminRequest{Policy: &kv.PolicyRequest{Compaction: &kv.SetAutoCompaction{Keyspace: keyspace, Keep: keep}}})
	return err
}

// AutoCompactions lists the keyspaces that compact themselves.
func (a *Admin) AutoCompactions(ctx context.Context) ([]kv.KeyspaceCompaction, error) {
	p, err := a.ask(ctx, "", &kv.AdminRequest{Policy: &kv.PolicyRequest{Known: math.MaxUint64}})
	if err != nil {
		return nil, err
	}
	return p.Policy.Compactions, nil
}
