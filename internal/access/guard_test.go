package access

import (
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

// The ids of the first two end in 0xff, so their spans have short ends.
var (
	shop   = kv.Keyspace{ID: 0xff, Name: "shop", Scheme: kv.SchemeRange}
	hashed = kv.Keyspace{ID: 0x1ff, Name: "hashed", Scheme: kv.SchemeHash, Partitions: 300}
	index  = kv.Keyspace{ID: 0x200, Name: kv.KeyspaceExpiry, Scheme: kv.SchemeRange}
	etcd   = kv.Keyspace{ID: kv.KeyspaceID(4).For(kv.SchemeRevisioned), Name: "etcd", Scheme: kv.SchemeRevisioned}
	leases = kv.Keyspace{ID: etcd.ID + 1, Name: kv.KeyspaceLeases, Scheme: kv.SchemeRevisioned}
)

func key(k kv.Keyspace, s string) kv.Key { return k.FullKey([]byte(s)) }

func reads(k kv.Keyspace, prefix string) kv.Grant {
	return kv.Grant{Verb: kv.VerbRead, Keyspace: k.ID, Prefix: []byte(prefix)}
}

func writes(k kv.Keyspace, prefix string) kv.Grant {
	return kv.Grant{Verb: kv.VerbWrite, Keyspace: k.ID, Prefix: []byte(prefix)}
}

func named(name string) certs.Peer { return certs.Peer{Encrypted: true, Name: name} }

// policy gives the user "app" some grants.
func policy(grants ...kv.Grant) *kv.Policy {
	return &kv.Policy{Keyspaces: []kv.Keyspace{shop, hashed, index, etcd, leases}, Users: []kv.User{
		{Name: kv.UserAdmin, Tokens: []kv.TokenHash{kv.HashToken("s3cret-admin")}},
		{Name: "app", Grants: grants, Tokens: []kv.TokenHash{kv.HashToken("s3cret-app")}},
		{Name: "boss", Grants: []kv.Grant{{Verb: kv.VerbAdmin}}},
	}}
}

func rightsWith(grants ...kv.Grant) *Rights { return compile(policy(grants...)).users["app"] }

const allowed kv.Kind = 0

func expect(t *testing.T, what string, err *kv.Error, want kv.Kind) {
	t.Helper()
	if err == nil && want != allowed || err != nil && err.Kind != want {
		t.Errorf("%s: %v, want %v", what, err, want)
	}
}

func TestWhoIsWho(t *testing.T) {
	for name, c := range map[string]struct {
		peer                certs.Peer
		user, token         string
		early, known, admin kv.Kind // before the first policy, and after it
	}{
		"a node":                  {peer: certs.Peer{Encrypted: true, Node: true}},
		"the certificate admin":   {peer: named("admin")},
		"another admin":           {named("boss"), "", "", kv.Unavailable, allowed, allowed},
		"a user":                  {named("app"), "", "", kv.Unavailable, allowed, kv.Denied},
		"a certificate of nobody": {named("eve"), "", "", kv.Unavailable, kv.Denied, kv.Denied},
		"a name without proof":    {named(""), "admin", "", kv.Denied, kv.Denied, kv.Denied},
		"a plain connection":      {certs.Peer{}, "", "", kv.Denied, kv.Denied, kv.Denied},
		"a token alone":           {named(""), "", "s3cret-admin", kv.Unavailable, allowed, allowed},
		"a token and its user":    {named(""), "app", "s3cret-app", kv.Unavailable, allowed, kv.Denied},
		"another's token":         {named(""), "admin", "s3cret-app", kv.Unavailable, kv.Denied, kv.Denied},
		"token and user swapped":  {named(""), "s3cret-app", "app", kv.Unavailable, kv.Denied, kv.Denied},
		"a token counts instead":  {named("admin"), "", "s3cret-app", kv.Unavailable, allowed, kv.Denied},
		"so does a wrong one":     {named("admin"), "", "s3cret", kv.Unavailable, kv.Denied, kv.Denied},
	} {
		g := NewGuard(false)
		caller := g.Caller(c.peer, c.user, c.token)
		expect(t, name+", early", caller.Rights().Key(kv.VerbRead, key(shop, "k")), c.early)
		g.SetPolicy(policy())
		expect(t, name+", known", caller.Rights().Known(), c.known)
		err := g.CheckAdmin(c.peer, c.user, c.token)
		if expect(t, name+", admin", err, c.admin); err != nil && strings.Contains(err.Message, "s3cret") {
			t.Errorf("%s: the refusal shows the token: %v", name, err)
		}
	}
}

func TestTokenOverPlainConnection(t *testing.T) {
	g := NewGuard(true)
	g.SetPolicy(policy())
	expect(t, "without a token", g.CheckAdmin(certs.Peer{}, "", ""), allowed)
	expect(t, "with one", g.Caller(certs.Peer{}, "admin", "s3cret-admin").Rights().Known(), kv.Denied)
}

func TestRefusalNamesUserVerbAndKeyspace(t *testing.T) {
	err := rightsWith(reads(hashed, "")).Key(kv.VerbWrite, key(hashed, "k\x1b"))
	if want := `user "app" may not write the key "k\x1b" in keyspace "hashed": no grant covers it`; err.Message != want {
		t.Errorf("%s, want %s", err.Message, want)
	}
	if want := `user "app" may not write in keyspace "hashed": no grant covers it`; err.What != want {
		t.Errorf("for the log: %s, want %s", err.What, want)
	}
	expect(t, "a keyspace that the policy lacks", rightsWith().Key(kv.VerbRead, kv.MakeKey(77, []byte("k"))), kv.Unavailable)
}

func TestAnswersAfterRevocation(t *testing.T) {
	before, k := rightsWith(writes(shop, ""), writes(etcd, "")), key(shop, "k")
	commit := kv.Request{Commit: &kv.Commit{Writes: []kv.Write{{Key: k}}}}
	for name, c := range map[string]struct {
		q    kv.Request
		a    *kv.Response
		err  *kv.Error
		want kv.Kind
	}{
		"a read":               {kv.Request{Read: &kv.Read{Keys: []kv.Key{k}}}, &kv.Response{}, nil, kv.Denied},
		"a put":                {commit, &kv.Response{}, nil, allowed},
		"a sum":                {commit, &kv.Response{Sums: []int64{1}}, nil, kv.Ambiguous},
		"a failed expectation": {commit, nil, &kv.Error{Kind: kv.Expectation, Actual: &kv.Row{}}, kv.Ambiguous},
		"etcd's put":           {*putUnder(key(etcd, "k"), "", 0), &kv.Response{}, nil, kv.Ambiguous},
	} {
		p := Permit{before, &c.q, etcd.ID}
		a, err := rightsWith().Review(p, c.a, c.err)
		if expect(t, name, err, c.want); (a == nil) == (err == nil) {
			t.Errorf("%s: %v beside %v", name, a, err)
		}
		if a, err = rightsWith(writes(shop, "k"), writes(etcd, "k")).Review(p, c.a, c.err); a != c.a || err != c.err {
			t.Errorf("%s, under a policy that still allows it: %v, %v", name, a, err)
		}
	}
}

func TestIDsOfOthersStayHidden(t *testing.T) {
	r, feed := rightsWith(), &kv.Response{Changes: []kv.Changed{{ID: kv.TxID{1}}}}
	p := Permit{Rights: r, Request: &kv.Request{}}
	if a, _ := r.Review(p, feed, nil); !a.Changes[0].ID.IsZero() || feed.Changes[0].ID.IsZero() {
		t.Errorf("a feed shows %v, and the node's own answer has %v", a.Changes, feed.Changes)
	}
	if _, err := r.Review(p, nil, &kv.Error{Kind: kv.Conflict, ID: kv.TxID{1}}); !err.ID.IsZero() {
		t.Errorf("a conflict shows %v", err.ID)
	}
}
