package access

import (
	"context"
	"crypto/subtle"
	"slices"
	"sync"

	"github.com/kvd-db/kvd/internal/access/passwords"
	"github.com/kvd-db/kvd/internal/transport/proof"
	"github.com/kvd-db/kvd/kv"
)

// A caller is unverified if the node's own port admits it without a verified certificate. It may do
// everything, except in the keyspaces that etcd's authentication protects. Those are locked until it
// proves that it is their root, or a node of the cluster (rule U15). This file decides which keyspaces
// are locked, and locks.go enforces that.

// Cluster is the part of a node's knowledge that does not come with the policy.
type Cluster interface {
	// OldestVersion returns the cluster version that every peer must support. A new node knows it from
	// its join, before it learns that the cluster has reached that version.
	OldestVersion() kv.Version
	// IsInstance reports whether id is the proof.Proof.Instance of this node or of one of its peers.
	IsInstance(id uint64) bool
}

// Upgraded reports whether all nodes support kv.VersionSafeDefaults, without which no keyspace is locked
// and no boundary may be hidden.
func (g *Guard) Upgraded() bool {
	return g != nil && g.Cluster != nil && g.Cluster.OldestVersion() >= kv.VersionSafeDefaults
}

// login holds the proof of one call or stream, and remembers the results of checking it.
type login struct {
	proof proof.Proof
	call  context.Context // identifies the client to the queue of password checks

	mu      sync.Mutex
	matches map[string]bool // by bcrypt hash
	rights  *Rights         // for rights.table; may be nil
}

// Proving returns the caller of a node's own port, with the proof that it has presented in the call of
// ctx. The proof may be empty.
func (c Caller) Proving(ctx context.Context, p proof.Proof) Caller {
	c.login = nil
	if c.unverified && !p.Empty() {
		c.login = &login{proof: p, call: ctx}
	}
	c.lockable = c.unverified
	return c
}

// outsider reports whether locks apply to the caller. Before kv.VersionSafeDefaults, some nodes might
// send no proof.
func (c Caller) outsider() bool {
	if !c.lockable || c.guard.Cluster == nil ||
		c.claimsMembership() && c.guard.Cluster.IsInstance(c.login.proof.Instance) {
		return false
	}
	return c.guard.Upgraded()
}

func (c Caller) claimsMembership() bool { return c.login != nil && c.login.proof.Instance != 0 }

// These errors pass with time, so the caller must not take them for a denial.
var (
	errNoLink = kv.Errorf(kv.Unavailable,
		"this node has no link from the calling node yet, so it cannot confirm that node's membership").
		WithRemedy(": try again")
	errNoLocks = kv.Errorf(kv.Unavailable,
		"this node has not learned from the core yet which keyspaces need etcd's password").
		WithRemedy(": try again")
)

// unverifiedRights returns the rights of a lockable caller. It may wait for a password check.
func (c Caller) unverifiedRights() *Rights {
	t := c.guard.table.Load()
	switch {
	case t.users != nil && len(t.protected) == 0, !c.outsider():
		return c.fixed
	case c.login == nil:
		return t.anonymous(c.fixed)
	}
	l := c.login
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rights != nil && l.rights.table == t {
		return l.rights
	}
	k := &locks{all: t.users == nil, tried: len(l.proof.Passwords) > 0}
	for _, record := range t.protected {
		if open, err := l.opens(record); !open {
			k.keyspaces = append(k.keyspaces, record.Keyspace)
			if err != nil {
				k.doubt = err
			}
		}
	}
	r := c.fixed.locked(t, k)
	// A password check that could not run is tried again at the next call, so its result is not
	// cached. errNoLink is set afterwards and may be cached, because outsider is checked before the
	// cache, and becomes false when the link exists.
	if k.doubt == nil {
		l.rights = r
	}
	if c.claimsMembership() {
		k.doubt = errNoLink
	}
	return r
}

// anonymous returns the rights of an unverified caller without a proof. base is its Caller.fixed.
func (t *table) anonymous(base *Rights) *Rights {
	if r, ok := t.unproven.Load(base); ok {
		return r.(*Rights)
	}
	k := &locks{all: t.users == nil}
	for _, record := range t.protected {
		k.keyspaces = append(k.keyspaces, record.Keyspace)
	}
	r, _ := t.unproven.LoadOrStore(base, base.locked(t, k))
	return r.(*Rights)
}

// locked returns a copy of r with locks, which may be empty.
func (r *Rights) locked(t *table, k *locks) *Rights {
	with := *r
	with.table = t
	if k.all || len(k.keyspaces) > 0 {
		with.locks = k
	}
	return &with
}

// opens reports whether the proof is that of a keyspace's root. The caller must hold l.mu.
func (l *login) opens(record *kv.KeyspaceEtcdAuth) (bool, *kv.Error) {
	isKey := func(key kv.EtcdTokenKey) bool {
		return key != kv.EtcdTokenKey{} && subtle.ConstantTimeCompare(key[:], record.TokenKey[:]) == 1
	}
	if slices.ContainsFunc(l.proof.TokenKeys, isKey) {
		return true, nil
	}
	i, ok := record.Auth.FindUser(kv.EtcdRoot)
	if !ok || record.Auth.Users[i].NoPassword || len(l.proof.Passwords) == 0 {
		return false, nil
	}
	hash := record.Auth.Users[i].PasswordHash
	if matches, known := l.matches[string(hash)]; known {
		return matches, nil
	}
	matches := false
	for i := 0; i < len(l.proof.Passwords) && !matches; i++ {
		var err *kv.Error
		if matches, err = passwords.Process.Matches(l.call, hash, l.proof.Passwords[i]); err != nil {
			return false, err
		}
	}
	if l.matches == nil {
		l.matches = map[string]bool{}
	}
	l.matches[string(hash)] = matches
	return matches, nil
}

// ReviewPolicy returns a policy as the caller may see it: without the users and the token key of each
// protected keyspace whose root it is not. It judges by p, which may be newer than the node's own policy.
// former says that p describes a dropped keyspace, which a restore must get whole or not at all.
func (c Caller) ReviewPolicy(p *kv.Policy, former bool) (*kv.Policy, *kv.Error) {
	if p == nil || len(p.Etcd) == 0 || !c.outsider() {
		return p, nil
	}
	l := c.login
	if l == nil {
		l = &login{}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	shown := *p
	shown.Etcd = slices.Clone(p.Etcd)
	for i := range shown.Etcd {
		record := &shown.Etcd[i]
		if !record.Auth.Enabled {
			continue
		}
		switch open, err := l.opens(record); {
		case open:
		case err != nil:
			return nil, err
		case c.claimsMembership(): // a node would enforce the incomplete policy
			return nil, errNoLink
		case former:
			return nil, lockedError(p.KeyspaceName(record.Keyspace), len(l.proof.Passwords) > 0)
		default:
			*record = kv.KeyspaceEtcdAuth{Keyspace: record.Keyspace, Auth: kv.EtcdAuth{Enabled: true}}
		}
	}
	return &shown, nil
}
