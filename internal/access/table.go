package access

import (
	"bytes"
	"maps"
	"slices"
	"sort"
	"sync"

	"github.com/kvd-db/kvd/kv"
)

// table is a policy compiled for fast lookups. It is immutable.
type table struct {
	users          map[string]*Rights // nil if there is no policy yet
	tokens         map[kv.TokenHash]*Rights
	keyspaces      map[kv.KeyspaceID]kv.Keyspace
	etcd           map[kv.KeyspaceID]func() *EtcdTable // compiled on first use
	expiry, leases kv.KeyspaceID                       // kvd's internal keyspaces; 0 if not yet created
	protected      []*kv.KeyspaceEtcdAuth              // the keyspaces in which etcd's authentication is enabled
	unproven       sync.Map                            // the results of anonymous, by its argument
	replaced       chan struct{}                       // closed when a newer table is installed
}

func compile(p *kv.Policy) *table {
	t := &table{
		users: map[string]*Rights{}, tokens: map[kv.TokenHash]*Rights{}, keyspaces: map[kv.KeyspaceID]kv.Keyspace{},
		etcd: map[kv.KeyspaceID]func() *EtcdTable{}, replaced: make(chan struct{}),
	}
	for _, k := range p.Keyspaces {
		t.keyspaces[k.ID] = k
		if k.Scheme == kv.SchemeRevisioned {
			t.etcd[k.ID] = sync.OnceValue(func() *EtcdTable { return t.compileEtcd(p.EtcdAuth(k.ID)) })
		}
		switch k.Name {
		case kv.KeyspaceExpiry:
			t.expiry = k.ID
		case kv.KeyspaceLeases:
			t.leases = k.ID
		}
	}
	for i := range p.Etcd {
		if record := &p.Etcd[i]; record.Auth.Enabled && t.etcd[record.Keyspace] != nil {
			t.protected = append(t.protected, record)
		}
	}
	for _, u := range p.Users {
		r := t.rightsOf(u)
		t.users[u.Name] = r
		for _, hash := range u.Tokens {
			t.tokens[hash] = r
		}
	}
	return t
}

func (t *table) rightsOf(u kv.User) *Rights {
	r := &Rights{table: t, user: u.Name, all: u.Name == kv.UserAdmin, leaseTag: leaseTag(u.Name)}
	grants := map[kv.KeyspaceID][]kv.Grant{}
	for _, g := range u.Grants {
		_, exists := t.keyspaces[g.Keyspace]
		switch {
		case g.Verb == kv.VerbAdmin:
			r.all = true
		case g.Keyspace == t.expiry: // ignored: unrestricted writes to the expiry index could delete any key
		case exists && (g.Verb == kv.VerbRead || g.Verb == kv.VerbWrite):
			grants[g.Keyspace] = append(grants[g.Keyspace], g)
			r.writer = r.writer || g.Verb == kv.VerbWrite
		}
	}
	for _, id := range slices.Sorted(maps.Keys(grants)) {
		k := t.keyspaces[id]
		r.keyspaces = append(r.keyspaces, keyspaceGrants{
			id: id, prefixBytes: len(k.FullKey(nil)), span: k.Span(), read: spansOf(grants[id], kv.VerbRead),
			write: spansOf(grants[id], kv.VerbWrite),
		})
	}
	return r
}

// keyspaceGrants holds a user's permissions in one keyspace.
type keyspaceGrants struct {
	id          kv.KeyspaceID
	prefixBytes int     // length of the prefix of a full key, before the user key
	span        kv.Span // all full keys of the keyspace
	read, write spans
}

func (g *keyspaceGrants) spans(v kv.Verb) spans {
	switch {
	case g == nil:
		return nil
	case v == kv.VerbRead:
		return g.read
	}
	return g.write
}

func (g *keyspaceGrants) hasKey(v kv.Verb, k kv.Key) bool {
	all := g.spans(v)
	return all.whole() ||
		len(all) > 0 && len(k) >= g.prefixBytes && all.nearest(k[g.prefixBytes:]).Contains(k[g.prefixBytes:])
}

// hasSpan reports whether the grants cover s, which must start in the keyspace. Unless all keys are
// granted, s must stay within one bucket, because other keys lie between a prefix in one bucket and
// the same prefix in the next.
func (g *keyspaceGrants) hasSpan(v kv.Verb, s kv.Span) bool {
	all := g.spans(v)
	switch {
	case all.whole():
		return g.span.ContainsSpan(s)
	case len(all) == 0 || len(s.Start) < g.prefixBytes || len(s.End) == 0:
		return false
	}
	head, user := s.Start[:g.prefixBytes], kv.Span{Start: s.Start[g.prefixBytes:]}
	if bytes.HasPrefix(s.End, head) {
		user.End = s.End[g.prefixBytes:]
	} else if !bytes.Equal(s.End, kv.PrefixEnd(head)) {
		return false
	}
	return all.nearest(user.Start).ContainsSpan(user)
}

// spans is a sorted list of user-key spans. No two overlap or touch, so any span that the list
// covers lies within a single element.
type spans []kv.Span

// spansOf returns the keys for which the grants allow verb v.
func spansOf(grants []kv.Grant, v kv.Verb) spans {
	var all []kv.Span
	for _, g := range grants {
		if g.Verb >= v {
			all = append(all, kv.Span{Start: g.Prefix, End: kv.PrefixEnd(g.Prefix)})
		}
	}
	return merge(all)
}

// merge returns the union of the spans in list, which it reorders.
func merge(list []kv.Span) (all spans) {
	slices.SortFunc(list, func(a, b kv.Span) int { return bytes.Compare(a.Start, b.Start) })
	for _, s := range list {
		switch last := len(all) - 1; {
		case s.IsEmpty(), last >= 0 && all[last].ContainsSpan(s):
		case last >= 0 && bytes.Compare(all[last].End, s.Start) >= 0:
			// The last span has an end here, because an unbounded one contains all later spans.
			all[last].End = s.End
		default:
			all = append(all, s)
		}
	}
	return all
}

func (all spans) whole() bool { return len(all) == 1 && len(all[0].Start)+len(all[0].End) == 0 }

// nearest returns the only span that can contain k. The list must not be empty.
//
// That is the last span that starts at or before k, or else the first one.
func (all spans) nearest(k kv.Key) *kv.Span {
	return &all[sort.Search(len(all)-1, func(i int) bool { return bytes.Compare(all[i+1].Start, k) > 0 })]
}
