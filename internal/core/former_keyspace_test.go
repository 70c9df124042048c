package core

import (
	"fmt"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func TestFormerKeyspacesKeepUnrevokedGrants(t *testing.T) {
	f := newest(t, 3, Options{})
	change := func(action kv.UserAction, user string, verb kv.Verb) {
		f.must(f.admin(&kv.AdminRequest{Policy: &kv.PolicyRequest{User: &kv.UserChange{Action: action, Name: user, Verb: verb, Keyspace: "shop"}}}))
	}
	create := func() { f.create("shop", 1) }
	drop := func() { f.must(f.admin(&kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Name: "shop"}})) }
	has := func(want string) {
		t.Helper()
		a := f.must(f.admin(&kv.AdminRequest{Policy: &kv.PolicyRequest{Former: "shop"}})).Policy
		got := fmt.Sprint(len(a.Policy.Keyspaces), len(a.Quotas))
		for _, u := range a.Policy.Users {
			for _, g := range u.Grants {
				got += fmt.Sprintf(" %s:%v", u.Name, g.Verb)
			}
		}
		if got != want {
			t.Fatalf("%q, want %q", got, want)
		}
	}
	create()
	for _, user := range []string{"a", "b"} {
		change(kv.UserAdd, user, 0)
		change(kv.UserGrant, user, kv.VerbRead)
		change(kv.UserGrant, user, kv.VerbWrite)
	}
	f.must(f.admin(&kv.AdminRequest{Policy: &kv.PolicyRequest{Quota: &kv.SetQuota{Keyspace: "shop", BytesMax: 1 << 30}}}))
	has("0 0")
	drop()
	f.m = loaded(t, f.opts, f, f.keys)
	f.elect()
	has("1 1 a:read a:write b:read b:write")
	change(kv.UserDrop, "b", 0)
	change(kv.UserAdd, "b", 0)
	create()
	change(kv.UserGrant, "a", kv.VerbWrite)
	change(kv.UserRevoke, "a", kv.VerbWrite)
	has("1 1 a:read")
	drop()
	has("1 0")
}

func TestFormerKeyspacesAreBounded(t *testing.T) {
	s := newState()
	s.version = sinceFormerKeyspaces - 1
	if s.rememberKeyspace(kv.Keyspace{Name: "early"}); len(s.former) != 0 {
		t.Error("an older cluster version stores a record")
	}
	s.version++
	for i := range formerMax + 1 {
		s.rememberKeyspace(kv.Keyspace{Name: fmt.Sprint(i)})
	}
	if len(s.former) != formerMax || len(s.formerPolicy("0").Policy.Policy.Keyspaces) != 0 {
		t.Errorf("%d records, want the newest %d", len(s.former), formerMax)
	}
}

func TestReusedNameGetsATimestamp(t *testing.T) {
	f := newest(t, 3, Options{})
	recreated := func() kv.Timestamp { return f.m.Topology("shop").Keyspaces[0].Recreated }
	if f.create("shop", 1); recreated() != 0 {
		t.Errorf("the first keyspace of its name has the timestamp %v", recreated())
	}
	f.must(f.admin(&kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Name: "shop"}}))
	before := f.m.lead.oracle.last
	f.create("shop", 1)
	after := f.m.lead.oracle.last
	if f.m = loaded(t, f.opts, f, f.keys); recreated() <= before || recreated() > after {
		t.Errorf("the timestamp is %v, want one after %v and up to %v", recreated(), before, after)
	}
}

func TestForgottenNameGetsATimestamp(t *testing.T) {
	f := newest(t, 3, Options{})
	create := func(name string) kv.Timestamp {
		f.create(name, 1)
		return f.m.Topology(name).Keyspaces[0].Recreated
	}
	create("shop")
	for range 2 {
		f.must(f.admin(&kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Name: "shop"}}))
		dropped := f.m.lead.oracle.last
		for i := range formerMax {
			f.m.state.rememberKeyspace(kv.Keyspace{Name: fmt.Sprint(i)})
		}
		at := create("shop")
		if at <= dropped {
			t.Errorf("reads are allowed from %v, but the predecessor had keys until %v", at, dropped)
		}
		if other := create(fmt.Sprint("new", uint64(dropped))); other != at {
			t.Errorf("a new name is readable from %v, but no drop after %v was forgotten", other, at)
		}
	}
}
