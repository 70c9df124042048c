package access

import (
	"bytes"
	"fmt"
	"sort"

	"github.com/kvd-db/kvd/internal/codec/keytext"
	"github.com/kvd-db/kvd/kv"
)

// Rights are the immutable permissions of one caller under one policy. Each check returns nil or an
// error: kv.Denied, or kv.Unavailable if this node's policy is missing or may be out of date.
type Rights struct {
	table     *table // nil if the rights do not depend on a policy
	user      string
	unknown   *kv.Error // why authentication failed; if set, nothing is allowed
	all       bool      // all client operations are allowed
	node      bool      // requests between nodes are allowed too
	plain     bool      // the connection is not encrypted
	locks     *locks    // the exceptions from all; nil if there are none
	etcd      bool      // the rules of etcd's Auth API apply
	writer    bool      // the caller may write at least one key
	leaseTag  kv.LeaseID
	scoped    bool             // the leader checks the use of other users' leases with a kv.LeaseScope
	keyspaces []keyspaceGrants // sorted by ID
	records   *records         // see WithRecord
}

// WithRecord returns rights that also cover the full key under which the node records the outcome
// of the caller's write (kv.KeyspaceRequests). The node chooses both that key and its value. Only a
// caller that may write some key may write the record.
func (r *Rights) WithRecord(k kv.Key) *Rights {
	if r.all || r.unknown != nil || r.keyspace(k.Keyspace()).Name != kv.KeyspaceRequests {
		return r
	}
	with := *r
	with.records = &records{k, r.records}
	return &with
}

// records is an immutable list of full keys.
type records struct {
	key  kv.Key
	next *records
}

func (l *records) has(k kv.Key) bool { return l != nil && (bytes.Equal(k, l.key) || l.next.has(k)) }

// User returns the caller's name, for logging.
func (r *Rights) User() string { return r.user }

// Anonymous reports whether the caller has proved no identity, whether or not it needs one.
func (r *Rights) Anonymous() bool { return r.unknown != nil || r.plain || r == EtcdOpen }

// All reports whether the caller may perform all client operations, apart from its locks.
func (r *Rights) All() bool { return r.all }

// Node reports whether the caller may act as another node. Every caller on an unencrypted
// connection may.
func (r *Rights) Node() bool { return r.node }

// Known returns an error unless the caller is authenticated.
func (r *Rights) Known() *kv.Error {
	if r.unknown == nil {
		return nil
	}
	return r.refuse("use the cluster", "")
}

// Admin returns an error unless the caller is an admin. what describes the operation for the error
// message.
func (r *Rights) Admin(what string) *kv.Error {
	if r.all {
		return nil
	}
	if r.etcd {
		return r.refuse("act as root", what+" needs the role root")
	}
	return r.refuse("act as an admin", what+" needs the grant admin")
}

// Key authorizes access to one full key.
func (r *Rights) Key(v kv.Verb, k kv.Key) *kv.Error {
	if r.mayKey(v, k) {
		return nil
	}
	return r.refuseIn(k.Keyspace(), v, "the key "+r.quote(k), "no grant covers it")
}

func (r *Rights) mayKey(v kv.Verb, k kv.Key) bool {
	return r.all || r.in(k.Keyspace()).hasKey(v, k) || (r.writer || v == kv.VerbRead) && r.records.has(k)
}

// Span authorizes access to every possible key in a span, whether or not it exists.
func (r *Rights) Span(v kv.Verb, s kv.Span) *kv.Error {
	if r.all {
		return nil
	}
	id, between := s.Start.Keyspace(), s
	if s.IsEmpty() { // do not rely on how readers treat a span whose ends are swapped
		between = kv.Span{Start: s.End, End: s.Start}
	}
	if r.in(between.Start.Keyspace()).hasSpan(v, between) ||
		r.unknown == nil && len(s.End) > 0 && bytes.Equal(s.Start, s.End) {
		return nil
	}
	end := r.quote(s.End)
	if end == `""` {
		end = "the end"
	}
	return r.refuseIn(id, v, fmt.Sprintf("the keys from %s to %s", r.quote(s.Start), end),
		"grants must cover the whole range")
}

// Keys authorizes access to a key or range of a revisioned keyspace.
func (r *Rights) Keys(v kv.Verb, k kv.Keys) *kv.Error {
	if len(k.End) == 0 {
		return r.Key(v, k.Key)
	}
	return r.Span(v, k.Span())
}

// Some returns an error unless the caller has verb v for at least one key of the keyspace. An etcd
// user needs no permission where no key is involved.
func (r *Rights) Some(v kv.Verb, id kv.KeyspaceID) *kv.Error {
	if r.all || r.etcd && r.unknown == nil || len(r.in(id).spans(v)) > 0 {
		return nil
	}
	return r.refuseIn(id, v, "anything", "an admin can allow it with kvcli user grant")
}

// Revoked returns the error for a watch whose grant was revoked. It mentions no key.
func (r *Rights) Revoked(id kv.KeyspaceID) *kv.Error {
	return r.refuseIn(id, kv.VerbRead, "the watched keys", "the grant was revoked")
}

// whole returns an error unless the caller has verb v for all keys of the keyspace. what describes
// the operation for the error message.
func (r *Rights) whole(v kv.Verb, id kv.KeyspaceID, what string) *kv.Error {
	if r.etcd {
		return r.Admin(what)
	}
	if r.mayWhole(v, id) {
		return nil
	}
	return r.refuseIn(id, v, "all keys", what+" needs a grant without a prefix")
}

func (r *Rights) mayWhole(v kv.Verb, id kv.KeyspaceID) bool {
	return r.all || r.in(id).spans(v).whole()
}

// in returns the caller's grants in a keyspace, or nil if it has none.
func (r *Rights) in(id kv.KeyspaceID) *keyspaceGrants {
	i := sort.Search(len(r.keyspaces), func(i int) bool { return r.keyspaces[i].id >= id })
	if i == len(r.keyspaces) || r.keyspaces[i].id != id {
		return nil
	}
	return &r.keyspaces[i]
}

// keyspace returns the keyspace with an ID, or the zero value if the policy does not have it.
func (r *Rights) keyspace(id kv.KeyspaceID) kv.Keyspace {
	if r.table == nil {
		return kv.Keyspace{}
	}
	return r.table.keyspaces[id]
}

// quote returns the quoted start of k's user key, for an error message.
func (r *Rights) quote(k kv.Key) string {
	return keytext.Brief(r.keyspace(k.Keyspace()).UserKey(k))
}

// refuseIn returns the error for a denied action in a keyspace. A keyspace that is missing from the
// policy is either new or dropped, so the error is then Unavailable; the client finds out which
// when it refreshes its map.
func (r *Rights) refuseIn(id kv.KeyspaceID, v kv.Verb, what, why string) *kv.Error {
	where := fmt.Sprintf("in keyspace %d", id)
	switch k := r.keyspace(id); {
	case k.ID != 0:
		where = fmt.Sprintf("in keyspace %q", k.Name)
	case id != 0 && r.unknown == nil:
		return kv.Errorf(kv.Unavailable, "this node has no access policy for keyspace %d, which is either new or was dropped", id)
	}
	err := r.refuse(fmt.Sprint(v, " ", what, " ", where), why)
	err.What = r.refuse(fmt.Sprint(v, " ", where), why).What
	return err
}

// refuse returns the error for a denied action. Its What field is meant for the log; refuseIn keeps
// user keys out of it.
func (r *Rights) refuse(action, why string) *kv.Error {
	who := fmt.Sprintf("user %q", r.user)
	if r.user == "" {
		who = "an unknown user"
	} else if r.etcd {
		who = "etcd " + who
	}
	if r.unknown != nil {
		why = r.unknown.Message
		if r.unknown.Kind != kv.Denied || r.etcd {
			return r.unknown.WithMessage("%s", r.unknown.Quote())
		}
	}
	text := fmt.Sprintf("%s may not %s: %s", who, action, why)
	return (&kv.Error{Kind: kv.Denied, What: text}).WithMessage("%s", text)
}
