package access

import (
	"bytes"
	"fmt"
	"sort"

	"github.com/kvd-db/kvd/kv"
)

// Rights are what one caller may do under one policy. They never change. Each check returns nil or a refusal: kv.Denied, or
// kv.Unavailable if this node does not know enough yet.
type Rights struct {
	table     *table // nil if they do not depend on a policy
	user      string
	unknown   *kv.Error // why the caller is nobody, who may do nothing
	all       bool      // everything that a client can do
	node      bool      // and what nodes ask of each other
	writer    bool      // it may write some key
	leaseTag  kv.LeaseID
	scoped    bool             // the leader checks the use of others' leases, by a kv.LeaseScope
	keyspaces []keyspaceGrants // by id
}

// User is the caller's name, for the log.
func (r *Rights) User() string { return r.user }

// All reports whether the caller may do everything that a client can.
func (r *Rights) All() bool { return r.all }

// Node reports whether the caller may be another node. Over a plain connection anybody may be.
func (r *Rights) Node() bool { return r.node }

// Known refuses a caller who is no user.
func (r *Rights) Known() *kv.Error {
	if r.unknown == nil {
		return nil
	}
	return r.refuse("use the cluster", "")
}

// Admin refuses whoever is no admin; what names the thing that needs one.
func (r *Rights) Admin(what string) *kv.Error {
	if r.all {
		return nil
	}
	return r.refuse("act as an admin", what+" needs the grant admin")
}

// Key checks one full key.
func (r *Rights) Key(v kv.Verb, k kv.Key) *kv.Error {
	if r.mayKey(v, k) {
		return nil
	}
	return r.refuseIn(k.Keyspace(), v, "the key "+r.quote(k), "no grant covers it")
}

func (r *Rights) mayKey(v kv.Verb, k kv.Key) bool { return r.all || r.in(k.Keyspace()).hasKey(v, k) }

// Span checks all keys that a span can have, whether they exist or not.
func (r *Rights) Span(v kv.Verb, s kv.Span) *kv.Error {
	if r.all {
		return nil
	}
	id, between := s.Start.Keyspace(), s
	if s.IsEmpty() { // the check does not count on how a span is read whose ends are swapped
		between = kv.Span{Start: s.End, End: s.Start}
	}
	if r.in(between.Start.Keyspace()).hasSpan(v, between) || r.unknown == nil && len(s.End) > 0 && bytes.Equal(s.Start, s.End) {
		return nil
	}
	end := r.quote(s.End)
	if end == `""` {
		end = "the end"
	}
	return r.refuseIn(id, v, fmt.Sprintf("the keys from %s to %s", r.quote(s.Start), end), "grants must cover the whole range")
}

// Keys is Key or Span, in the words of a revisioned keyspace.
func (r *Rights) Keys(v kv.Verb, k kv.Keys) *kv.Error {
	if len(k.End) == 0 {
		return r.Key(v, k.Key)
	}
	return r.Span(v, k.Span())
}

// Some refuses whoever has the verb for no key of a keyspace.
func (r *Rights) Some(v kv.Verb, id kv.KeyspaceID) *kv.Error {
	if r.all || len(r.in(id).spans(v)) > 0 {
		return nil
	}
	return r.refuseIn(id, v, "anything", "an admin allows it with kvcli user grant")
}

// Revoked is the refusal for a watch whose grant is gone. It names no key.
func (r *Rights) Revoked(id kv.KeyspaceID) *kv.Error {
	return r.refuseIn(id, kv.VerbRead, "what it watches", "the grant was taken away")
}

// whole refuses whoever lacks the verb for any key of a keyspace; what names the thing that needs it.
func (r *Rights) whole(v kv.Verb, id kv.KeyspaceID, what string) *kv.Error {
	if r.mayWhole(v, id) {
		return nil
	}
	return r.refuseIn(id, v, "all keys", what+" needs a grant without a prefix")
}

func (r *Rights) mayWhole(v kv.Verb, id kv.KeyspaceID) bool {
	return r.all || r.in(id).spans(v).whole()
}

// in is what is granted in a keyspace; nil: nothing.
func (r *Rights) in(id kv.KeyspaceID) *keyspaceGrants {
	i := sort.Search(len(r.keyspaces), func(i int) bool { return r.keyspaces[i].id >= id })
	if i == len(r.keyspaces) || r.keyspaces[i].id != id {
		return nil
	}
	return &r.keyspaces[i]
}

// keyspace is the zero one if the policy does not have it.
func (r *Rights) keyspace(id kv.KeyspaceID) kv.Keyspace {
	if r.table == nil {
		return kv.Keyspace{}
	}
	return r.table.keyspaces[id]
}

// quote is the beginning of a user key, for a refusal.
func (r *Rights) quote(k kv.Key) string {
	return fmt.Sprintf("%.64q", r.keyspace(k.Keyspace()).UserKey(k))
}

// refuseIn refuses something in a keyspace. One that the policy lacks is new, or was dropped: a client finds out which when it
// asks for the map again.
func (r *Rights) refuseIn(id kv.KeyspaceID, v kv.Verb, what, why string) *kv.Error {
	where := fmt.Sprintf("in keyspace %d", id)
	switch k := r.keyspace(id); {
	case k.ID != 0:
		where = fmt.Sprintf("in keyspace %q", k.Name)
	case id != 0 && r.unknown == nil:
		return kv.Errorf(kv.Unavailable, "this node does not know who may use keyspace %d, which is new or was dropped", id)
	}
	err := r.refuse(fmt.Sprint(v, " ", what, " ", where), why)
	err.What = r.refuse(fmt.Sprint(v, " ", where), why).What
	return err
}

// refuse makes a refusal. Its What is the message without users' keys, for the log.
func (r *Rights) refuse(action, why string) *kv.Error {
	who := fmt.Sprintf("user %q", r.user)
	if r.user == "" {
		who = "an unknown user"
	}
	if r.unknown != nil {
		if why = r.unknown.Message; r.unknown.Kind != kv.Denied {
			return &kv.Error{Kind: r.unknown.Kind, Message: why}
		}
	}
	text := fmt.Sprintf("%s may not %s: %s", who, action, why)
	return &kv.Error{Kind: kv.Denied, Message: text, What: text}
}
