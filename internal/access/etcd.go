package access

import (
	"bytes"
	"slices"
	"sync"

	"github.com/kvd-db/kvd/kv"
)

// EtcdTable holds the users and roles of etcd's Auth API in one keyspace, compiled for fast
// lookups. It is immutable. Its Rights are valid only on an etcd port of that keyspace, because
// those of root allow everything.
type EtcdTable struct {
	*kv.KeyspaceEtcdAuth
	table *table
	users map[string]func() *Rights // compiled on first use
}

// Etcd returns the current EtcdTable of a keyspace. It returns nil if the node has no policy yet,
// or if the policy does not have the keyspace.
func (g *Guard) Etcd(id kv.KeyspaceID) *EtcdTable { return g.table.Load().etcdOf(id) }

// EtcdNamed is like Etcd, but takes the name of the keyspace.
func (g *Guard) EtcdNamed(name string) *EtcdTable {
	t := g.table.Load()
	for id := range t.etcd {
		if t.keyspaces[id].Name == name {
			return t.etcdOf(id)
		}
	}
	return nil
}

// Changed returns a channel that is closed at the next policy change.
func (g *Guard) Changed() <-chan struct{} { return g.table.Load().replaced }

// HasPolicy reports whether SetPolicy has been called.
func (g *Guard) HasPolicy() bool { return g.table.Load().users != nil }

// EtcdOf returns the EtcdTable of a keyspace under a policy, or nil if it lacks the keyspace.
func EtcdOf(p *kv.Policy, id kv.KeyspaceID) *EtcdTable { return compile(p).etcdOf(id) }

func (t *table) etcdOf(id kv.KeyspaceID) *EtcdTable {
	if get := t.etcd[id]; get != nil {
		return get()
	}
	return nil
}

func (t *table) compileEtcd(record *kv.KeyspaceEtcdAuth) *EtcdTable {
	e := &EtcdTable{KeyspaceEtcdAuth: record, table: t, users: make(map[string]func() *Rights, len(record.Auth.Users))}
	for _, u := range record.Auth.Users {
		e.users[u.Name] = sync.OnceValue(func() *Rights { return e.rightsOf(u) })
	}
	return e
}

// The rights of callers that are no etcd user.
var (
	// EtcdOpen allows everything, while authentication is disabled.
	EtcdOpen = &Rights{user: "(anonymous)", all: true, etcd: true}
	// EtcdNoUser, EtcdInvalidToken and EtcdOldToken allow nothing. Their errors make etcd's clients
	// authenticate again.
	EtcdNoUser       = etcdUnauthenticated("user name is empty")
	EtcdInvalidToken = etcdUnauthenticated("invalid auth token")
	EtcdOldToken     = etcdUnauthenticated("revision of auth store is old")
	// EtcdUnknown allows nothing, because the node has no EtcdTable for the keyspace.
	EtcdUnknown = noPolicyRights
)

func etcdUnauthenticated(text string) *Rights {
	return &Rights{
		etcd:    true,
		unknown: (&kv.Error{Kind: kv.Denied, What: kv.EtcdAuthRule}).WithMessage("etcdserver: %s", text),
	}
}

// Etcd reports whether the rights follow from etcd's Auth API, and not from the cluster's users.
func (r *Rights) Etcd() bool { return r.etcd }

// Rights returns the rights of an authenticated user. As in etcd, a certificate may name a user
// that does not exist, which then has no permissions.
func (e *EtcdTable) Rights(user string) *Rights {
	if get := e.users[user]; get != nil {
		return get()
	}
	return e.rightsOf(kv.EtcdUser{Name: user})
}

func (e *EtcdTable) rightsOf(u kv.EtcdUser) *Rights {
	var read, write []kv.Span
	for _, role := range u.Roles {
		i, ok := e.Auth.FindRole(role)
		if !ok {
			continue
		}
		for _, p := range e.Auth.Roles[i].Permissions {
			if p.Access != kv.EtcdWrite {
				read = append(read, etcdSpan(p))
			}
			if p.Access != kv.EtcdRead {
				write = append(write, etcdSpan(p))
			}
		}
	}
	k := e.table.keyspaces[e.Keyspace]
	return &Rights{
		table: e.table, user: u.Name, etcd: true, all: slices.Contains(u.Roles, kv.EtcdRoot),
		keyspaces: []keyspaceGrants{
			{id: k.ID, prefixBytes: len(k.FullKey(nil)), span: k.Span(), read: merge(read), write: merge(write)},
		},
	}
}

// etcdSpan returns the user keys of a permission.
func etcdSpan(p kv.EtcdPermission) kv.Span {
	s := kv.Keys{Key: p.Key, End: p.End}.Span()
	if bytes.Equal(p.End, []byte{0}) {
		s.End = nil
	}
	if bytes.Equal(p.Key, []byte{0}) { // etcd's smallest key
		s.Start = nil
	}
	return s
}

// shareLeases is NameLease for an etcd user. etcd's leases have no owner, so every use of a lease
// depends on its keys, which only the leader knows.
func (r *Rights) shareLeases(q *kv.RevisionedRequest, id kv.KeyspaceID) {
	v := kv.VerbWrite
	switch l := q.Lease; {
	case l != nil && l.List:
		v = kv.VerbRead
	case l != nil && (l.Revoke != 0 || len(l.Renew) > 0), q.Transaction != nil && r.attachesToOthers(q.Transaction):
	default:
		return
	}
	if !r.mayWhole(v, id) {
		q.Scope = &kv.LeaseScope{Shared: true, Writable: r.in(id).spans(v)}
	}
}

// reviewSharedLeases returns an error if a response lists a key that an etcd user may not read.
func (r *Rights) reviewSharedLeases(a *kv.Response, id kv.KeyspaceID) *kv.Error {
	for _, l := range a.Revisioned.Leases {
		if slices.ContainsFunc(l.Keys, func(k kv.Key) bool { return !r.mayKey(kv.VerbRead, k) }) {
			return r.refuseIn(id, kv.VerbRead, "the keys of lease "+kv.DescribeLease(l.ID),
				"permissions must cover all of them")
		}
	}
	return nil
}
