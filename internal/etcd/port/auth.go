package port

import (
	"context"
	"fmt"
	"path"
	"time"

	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/internal/etcd/api"
	"github.com/kvd-db/kvd/kv"
)

// withAuth adds the options of etcd's Auth API.
func (p *Port) withAuth(ctx context.Context, n Node, o api.Options) api.Options {
	o.Anonymous = p.opts.Anonymous
	o.RootManages = p.opts.RootManages
	o.TokenTTL = p.opts.TokenTTL
	o.PasswordCost = p.opts.PasswordCost
	o.JWT = p.jwt
	o.StoredPolicy = storedPolicy(ctx, n, o.Keyspace)
	o.ChangeAuth = func(ctx context.Context, c *kv.EtcdAuthChange) *kv.Error {
		user := api.UserOf(ctx) // before the change, which may end the session
		behind, err := n.Clients.ChangeEtcdAuth(ctx, c)
		method, _ := grpc.Method(ctx)
		n.Host.Audit(ctx, user, path.Base(method), describeAuthChange(p.opts.Keyspace, c), err)
		if len(behind) > 0 {
			n.Log.Named("etcd").Warn("nodes have not confirmed a change of etcd users; if they are running, they enforce the old users until they reach the core",
				"keyspace", p.opts.Keyspace, "nodes", behind)
		}
		return err
	}
	return o
}

// describeAuthChange formats a change for the audit log, without the hash of its password.
func describeAuthChange(keyspace string, c *kv.EtcdAuthChange) string {
	text := fmt.Sprintf("keyspace=%q user=%.128q role=%.128q", keyspace, c.User, c.Role)
	if c.Action == kv.EtcdRoleGrantPermission || c.Action == kv.EtcdRoleRevokePermission {
		text += fmt.Sprintf(" key=%.128q end=%.128q", c.Permission.Key, c.Permission.End)
	}
	if c.Action == kv.EtcdRoleGrantPermission {
		text += " access=" +
			map[kv.EtcdAccess]string{
				kv.EtcdRead: "read", kv.EtcdWrite: "write", kv.EtcdReadWrite: "readwrite",
			}[c.Permission.Access]
	}
	return text
}

// storedPolicy fetches the policy, so that the port's first calls need not wait for it. If the
// core's leader does not respond, it returns the policy of this node's replica of the core, with
// which the node can serve its local data during an outage. Otherwise it returns nil.
func storedPolicy(ctx context.Context, n Node, keyspace kv.KeyspaceID) *kv.Policy {
	const waitMax = time.Second // the keyspace's lookup has already waited for an election
	guard, timeout := n.Host.Guard(), time.After(waitMax)
	for {
		changed := guard.Changed()
		if guard.Etcd(keyspace) != nil {
			return nil
		}
		n.Clients.RefreshPolicy()
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		case <-timeout:
			ctx, cancel := context.WithTimeout(ctx, waitMax)
			defer cancel()
			if a, err := n.Host.Admin(ctx, &kv.AdminRequest{Policy: &kv.PolicyRequest{Local: true}}); err == nil {
				return a.Policy.Policy
			}
			return nil
		}
	}
}

// warnOfOpenAccess logs each way around the keyspace's protection, at the start and whenever
// authentication is enabled or disabled. It returns when ctx is done.
func (p *Port) warnOfOpenAccess(ctx context.Context, n Node) {
	guard, log := n.Host.Guard(), n.Log.Named("etcd").With("keyspace", p.opts.Keyspace)
	for warned := ""; ; {
		changed, warning := guard.Changed(), ""
		switch t := guard.EtcdNamed(p.opts.Keyspace); {
		case t == nil:
		case t.Auth.Enabled && guard.AcceptsPlaintext() && !guard.Upgraded():
			warning = "etcd authentication is enabled, but kvd's own port at " + n.Host.Address() +
				" accepts plaintext connections, which need no password before cluster version 13; complete the upgrade, or let only the nodes reach it"
		case !t.Auth.Enabled && p.opts.Anonymous && !p.opts.RootManages &&
			(p.opts.RootPassword == nil || p.server.Load() != nil):
			warning = "every client that reaches the etcd port has full access to the keyspace; protect it with etcdctl auth enable"
		}
		if warning != warned && warning != "" {
			log.Warn(warning)
		}
		warned = warning
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
