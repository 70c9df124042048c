package core

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func (f *fakeCluster) changeUser(c kv.UserChange) RequestID {
	return f.admin(&kv.AdminRequest{Policy: &kv.PolicyRequest{User: &c}})
}

func (f *fakeCluster) policy(known uint64) *kv.PolicyAnswer {
	return f.must(f.admin(&kv.AdminRequest{Policy: &kv.PolicyRequest{Known: known}})).Policy
}

// withUser is a cluster whose user app has a token and may write the keyspace shop, which has a
// quota.
func withUser(t *testing.T) *fakeCluster {
	f := newest(t, 3, Options{})
	f.create("shop", 2)
	f.must(f.changeUser(kv.UserChange{Action: kv.UserAdd, Name: "app"}))
	f.must(f.changeUser(kv.UserChange{Action: kv.UserGrant, Name: "app", Verb: kv.VerbWrite, Keyspace: "shop", Prefix: []byte("o/")}))
	f.must(f.changeUser(kv.UserChange{Action: kv.UserAddToken, Name: "app", Token: kv.HashToken("secret")}))
	f.must(f.admin(&kv.AdminRequest{Policy: &kv.PolicyRequest{Quota: &kv.SetQuota{Keyspace: "shop", BytesMax: 1 << 20}}}))
	return f
}

func TestWrongChangesOfUsersChangeNothing(t *testing.T) {
	f := withUser(t)
	known := f.policy(0).Policy.Serial
	for _, c := range []struct {
		change kv.UserChange
		kind   kv.Kind
		text   string
	}{
		{kv.UserChange{Action: kv.UserAdd, Name: "app"}, kv.Exists, `"app" already exists`},
		{kv.UserChange{Action: kv.UserAdd, Name: "admin"}, kv.Exists, `"admin" already exists`},
		{kv.UserChange{Action: kv.UserAdd, Name: "a\nb"}, kv.Invalid, "printable"},
		{kv.UserChange{Action: kv.UserAdd, Name: strings.Repeat("n", 65)}, kv.Limit, "64"},
		{kv.UserChange{Action: 7, Name: "app"}, kv.Invalid, "unknown user action 7"},
		{kv.UserChange{Action: kv.UserDrop, Name: "admin"}, kv.Invalid, "built in"},
		{kv.UserChange{Action: kv.UserDrop, Name: "nobody"}, kv.NotFound, `"nobody"`},
		{kv.UserChange{Action: kv.UserGrant, Name: "app", Verb: 4, Keyspace: "shop"}, kv.Invalid, "unknown verb 4"},
		{kv.UserChange{Action: kv.UserGrant, Name: "app", Verb: kv.VerbRead, Keyspace: "shp"}, kv.NotFound, `"shp"`},
		{kv.UserChange{Action: kv.UserGrant, Name: "app", Verb: kv.VerbAdmin, Keyspace: "shop"}, kv.Invalid, "whole cluster"},
		{kv.UserChange{Action: kv.UserGrant, Name: "app", Verb: kv.VerbRead, Keyspace: "shop", Prefix: make([]byte, 1025)}, kv.Limit, "1024"},
		{kv.UserChange{Action: kv.UserRevoke, Name: "app", Verb: kv.VerbWrite, Keyspace: "shop"}, kv.NotFound, `no grant write on keyspace "shop"`},
		{kv.UserChange{Action: kv.UserAddToken, Name: "admin", Token: kv.HashToken("secret")}, kv.Exists, "this token"},
		{kv.UserChange{Action: kv.UserRevokeToken, Name: "app", TokenID: "00000000"}, kv.NotFound, "no such token"},
		{kv.UserChange{Action: kv.UserRevokeToken, Name: "app", TokenID: "the token itself"}, kv.Invalid, "8 characters"},
		{kv.UserChange{Action: kv.UserRevokeToken, Name: "app"}, kv.Invalid, "token ID is empty"},
		{kv.UserChange{Action: kv.UserRevokeToken, Name: "app", TokenID: "00000000", AllTokens: true}, kv.Invalid, "all tokens"},
		{kv.UserChange{Action: kv.UserGrant, Name: "app", Verb: kv.VerbRead, Keyspace: "shop", Prefix: []byte{}}, kv.Invalid, "is empty"},
	} {
		f.wantError(f.changeUser(c.change), c.kind, c.text)
	}
	if p := f.policy(known).Policy; p != nil {
		t.Errorf("there is a new policy: %+v", p)
	}
}

// TestRevokingAllTokens includes the request of release 0.6.0, which has no field for that.
func TestRevokingAllTokens(t *testing.T) {
	for version, all := range map[kv.Version]bool{kv.VersionSafeDefaults - 1: false, kv.VersionSafeDefaults: true} {
		f := withUser(t)
		f.m.state.version = version
		f.must(f.changeUser(kv.UserChange{Action: kv.UserRevokeToken, Name: "app", AllTokens: all}))
		if u, _ := f.policy(0).Policy.User("app"); len(u.Tokens) != 0 {
			t.Errorf("version %d: the user still has %d tokens", version, len(u.Tokens))
		}
	}
}

func TestNewKeyspaceOfAnOldNameHasNoGrantsAndNoQuota(t *testing.T) {
	f := withUser(t)
	before := f.policy(0).Policy
	f.must(f.admin(&kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Name: "shop"}}))
	f.create("shop", 2)
	a := f.policy(before.Serial)
	if u, _ := a.Policy.User("app"); len(u.Grants) != 0 || len(u.Tokens) != 1 || len(a.Quotas) != 0 {
		t.Errorf("left are %+v and %+v", u, a.Quotas)
	}
	if u, _ := before.User("app"); u.Grants[0].Verb != kv.VerbWrite {
		t.Errorf("a policy has changed after it was handed out: %+v", u)
	}
}

func TestRecoveryKeepsUsersAndQuotas(t *testing.T) {
	f := withUser(t)
	writes, err := f.m.Records().Keys()
	s := newState()
	for _, w := range writes {
		err = errors.Join(err, s.load(w.Key, w.Value))
	}
	if err != nil || !reflect.DeepEqual(s.policyRecords, f.m.state.policyRecords) {
		t.Errorf("the records %+v were loaded as %+v, with error %v", f.m.state.policyRecords, s.policyRecords, err)
	}
}

func TestLimitsOfUsers(t *testing.T) {
	f := withUser(t)
	users := f.m.state.users
	lastAndOneMore := func(text string, change func(n string) kv.UserChange) {
		t.Helper()
		c, _ := f.m.state.planUserChange(new(change("last")))
		if err := c.apply(f.m.state).err; err != nil {
			t.Errorf("%s, at the limit: %v", text, err)
		}
		c, _ = f.m.state.planUserChange(new(change("more")))
		if err := c.apply(f.m.state).err; err == nil || err.Kind != kv.Limit || !strings.Contains(err.Message, text) {
			t.Errorf("%s, above the limit: %v", text, err)
		}
	}
	users["many"] = kv.User{Name: "many", Grants: make([]kv.Grant, kv.GrantsMax-2), Tokens: make([]kv.TokenHash, kv.TokensMax-1)}
	for len(users) < kv.UsersMax-1 {
		users[fmt.Sprint(len(users))] = kv.User{}
	}
	lastAndOneMore("number of users", func(n string) kv.UserChange { return kv.UserChange{Action: kv.UserAdd, Name: n} })
	lastAndOneMore("number of tokens", func(n string) kv.UserChange {
		return kv.UserChange{Action: kv.UserAddToken, Name: "many", Token: kv.HashToken(n)}
	})
	lastAndOneMore("number of grants", func(n string) kv.UserChange {
		return kv.UserChange{Action: kv.UserGrant, Name: "app", Verb: kv.VerbRead, Keyspace: "shop", Prefix: []byte(n)}
	})
}

func FuzzUserRecord(f *testing.F) {
	f.Add(appendUser(nil, kv.User{Grants: []kv.Grant{{Verb: kv.VerbRead, Keyspace: 1, Prefix: []byte("p")}}, Tokens: []kv.TokenHash{{1}}}))
	f.Fuzz(func(t *testing.T, value []byte) {
		first, second := newState(), newState()
		if first.load(prefixUser+"app", value) != nil {
			return
		}
		if err := second.load(prefixUser+"app", appendUser(nil, first.users["app"])); err != nil || !reflect.DeepEqual(first.users, second.users) {
			t.Errorf("the records %+v were loaded as %+v, with error %v", first.users, second.users, err)
		}
	})
}

// A node that knows a newer policy than the leader must not receive the leader's.
func TestPolicyNeverGoesBack(t *testing.T) { policyNeverGoesBack(t) }

func policyNeverGoesBack(t testing.TB) {
	f := newest(t, 3, Options{})
	f.must(f.changeUser(kv.UserChange{Action: kv.UserAdd, Name: "app"}))
	newer := f.policy(0).Policy.Serial + 1000
	if p := f.policy(newer).Policy; p != nil {
		t.Errorf("a node with the serial %d receives the policy %d", newer, p.Serial)
	}
}
