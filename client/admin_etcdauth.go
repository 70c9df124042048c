package client

import (
	"context"
	"crypto/rand"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// EtcdAuth returns the users and roles of etcd's Auth API in a revisioned keyspace, including the
// password hashes. The result is Empty if the keyspace has none.
func (a *Admin) EtcdAuth(ctx context.Context, keyspace string) (*kv.EtcdAuth, error) {
	k, err := a.etcdAuth(ctx, keyspace)
	if err != nil {
		return nil, err
	}
	if k.Auth.Enabled && len(k.Auth.Users) == 0 { // the node has withheld them
		return nil, typed(kv.Errorf(kv.Denied,
			"etcd's authentication protects keyspace %q: give the password of its user root with --etcd-root-password-file or client.WithEtcdRootPassword",
			keyspace))
	}
	return &k.Auth, nil
}

// SetEtcdAuth replaces the users and roles of etcd's Auth API in a revisioned keyspace, and enables
// or disables authentication. It ends all sessions, and returns once every reachable node enforces
// the change. The auth revision never decreases. A nil auth removes all users and roles.
func (a *Admin) SetEtcdAuth(ctx context.Context, keyspace string, auth *kv.EtcdAuth) error {
	k, err := a.etcdAuth(ctx, keyspace)
	if err != nil || auth.Empty() && k.Auth.Empty() {
		return err
	}
	c := &kv.EtcdAuthChange{Keyspace: k.Keyspace, Action: kv.EtcdReplace, ByAdmin: true}
	if auth != nil {
		c.Auth = *auth
	}
	if err := c.Auth.Check(); err != nil {
		return typed(err)
	}
	rand.Read(c.TokenKey[:])
	_, err = a.ask(ctx, "", &kv.AdminRequest{Policy: &kv.PolicyRequest{EtcdAuth: c}})
	return err
}

func (a *Admin) etcdAuth(ctx context.Context, keyspace string) (*kv.KeyspaceEtcdAuth, error) {
	r, err := a.ask(ctx, "", &kv.AdminRequest{Policy: &kv.PolicyRequest{}})
	if err != nil {
		return nil, err
	}
	p := r.Policy.Policy
	i := slices.IndexFunc(p.Keyspaces, func(k kv.Keyspace) bool { return k.Name == keyspace })
	if i < 0 {
		return nil, typed(kv.Errorf(kv.NotFound,
			"keyspace %q does not exist; list the keyspaces with kvcli keyspace list", keyspace))
	}
	return p.EtcdAuth(p.Keyspaces[i].ID), nil
}
