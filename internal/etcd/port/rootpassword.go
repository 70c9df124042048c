package port

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"os"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/crypto/bcrypt"

	"github.com/kvd-db/kvd/kv"
)

// ReadRootPassword returns the value of Options.RootPassword that a file holds.
func ReadRootPassword(path string) ([]byte, error) {
	const bytesMax = 72 // bcrypt's limit
	var password []byte
	f, err := os.Open(path)
	if err == nil {
		defer f.Close()
		password, err = io.ReadAll(io.LimitReader(f, 2*bytesMax))
	}
	if err != nil {
		return nil, kv.Errorf(kv.Invalid, "cannot read the password: %v; name a file that this user may read", err)
	}
	password = bytes.TrimRight(password, "\r\n")
	if len(password) == 0 || len(password) > bytesMax {
		return nil, kv.Errorf(kv.Invalid, "%s must contain a password of 1 to %d bytes", path, bytesMax)
	}
	return password, nil
}

// requireAuth returns once this node enforces authentication in the keyspace, if there is a root
// password. The port must stay closed until then, so it also retries the errors that only an admin
// can clear. It gives up if ctx is done, or with NotFound if the keyspace was dropped.
//
// If this port has just created the keyspace, root gets the password even if it has inherited another.
func (p *Port) requireAuth(ctx context.Context, n Node, keyspace kv.KeyspaceID, created bool, log hclog.Logger) error {
	if p.opts.RootPassword == nil {
		return nil
	}
	hash, err := bcrypt.GenerateFromPassword(p.opts.RootPassword, p.opts.PasswordCost)
	if err != nil {
		return err
	}
	if created && enforcesAuth(ctx, n, keyspace) {
		c := &kv.EtcdAuthChange{
			Keyspace: keyspace, Action: kv.EtcdUserChangePassword, ByAdmin: true,
			User: kv.EtcdRoot, PasswordHash: hash,
		}
		_, err := n.Clients.ChangeEtcdAuth(ctx, c) // only once, because a late retry could undo a later change
		n.Host.Audit(ctx, "", "UserChangePassword", describeAuthChange(p.opts.Keyspace, c), err)
		if err != nil {
			log.Warn("root may still have its password from before the drop", "error", err.Message)
		}
	}
	r := n.Clients.Router()
	for attempt := 0; !enforcesAuth(ctx, n, keyspace); attempt++ {
		switch err := enableAuth(ctx, n, keyspace, hash); {
		case err == nil:
			n.Host.Audit(ctx, "", "AuthEnable", fmt.Sprintf("keyspace=%q", p.opts.Keyspace), nil)
		case err.Kind == kv.NotFound:
			return err
		case attempt%10 == 1:
			log.Warn("cannot enable etcd authentication, so the port stays closed; retrying", "error", err.Message)
		}
		if !r.Wait(ctx, r.Jitter(attempt)) {
			return ctx.Err()
		}
	}
	return nil
}

// enforcesAuth reports whether authentication is enabled according to the node's current policy or,
// if it has none for the keyspace, to its replica of the core.
func enforcesAuth(ctx context.Context, n Node, keyspace kv.KeyspaceID) bool {
	stored := storedPolicy(ctx, n, keyspace)
	if t := n.Host.Guard().Etcd(keyspace); t != nil {
		return t.Auth.Enabled
	}
	return stored != nil && stored.EtcdAuth(keyspace).Auth.Enabled
}

// enableAuth sets up root and enables authentication. It acts as an anonymous client, which the
// core denies once authentication is enabled, so a slow node cannot undo a later change.
func enableAuth(ctx context.Context, n Node, keyspace kv.KeyspaceID, hash []byte) *kv.Error {
	var key kv.EtcdTokenKey
	rand.Read(key[:])
	for _, c := range []kv.EtcdAuthChange{
		{Action: kv.EtcdUserAdd, User: kv.EtcdRoot, PasswordHash: hash},
		{Action: kv.EtcdUserChangePassword, User: kv.EtcdRoot, PasswordHash: hash},
		{Action: kv.EtcdUserGrantRole, User: kv.EtcdRoot, Role: kv.EtcdRoot},
		{Action: kv.EtcdAuthEnable, TokenKey: key},
	} {
		c.Keyspace = keyspace
		if _, err := n.Clients.ChangeEtcdAuth(ctx, &c); err != nil && err.Kind != kv.Exists {
			return err
		}
	}
	return nil
}
