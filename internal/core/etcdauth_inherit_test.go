package core

import (
	"reflect"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func (f *fakeCluster) drop(name string) RequestID {
	return f.admin(&kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Name: name}})
}

// recovered replaces the core with the one that kvd recover would build from it.
func (f *fakeCluster) recovered() {
	writes, err := f.m.Records().Keys()
	if err != nil {
		f.t.Fatal(err)
	}
	clear(f.keys)
	putAll(f.keys, writes)
	f.restarted()
}

func (f *fakeCluster) restarted() {
	f.m = loaded(f.t, f.opts, f, f.keys)
	f.elect()
}

func TestSuccessorInheritsEtcdUsers(t *testing.T) {
	f, id := withEtcdUsers(t)
	keys := map[kv.EtcdTokenKey]bool{{}: true}
	for i, between := range []func(){func() {}, f.restarted, func() {}} {
		old := *f.policy(0).Policy.EtcdAuth(id)
		keys[old.TokenKey] = true
		f.must(f.drop("etcd"))
		between()
		f.run(f.m.opts.SuspectAfter)
		q := &kv.CreateKeyspace{Name: "etcd", Scheme: kv.SchemeRevisioned, Replicas: []int{0, 0, 5}[i]}
		k := f.must(f.admin(&kv.AdminRequest{CreateKeyspace: q})).Topology.Keyspaces[0]
		id = k.ID
		old.Auth.Revision++
		got := f.policy(0).Policy.EtcdAuth(id)
		if !reflect.DeepEqual(got.Auth, old.Auth) || keys[got.TokenKey] || k.Replicas != q.Replicas {
			t.Fatalf("successor %d has %d replicas and %+v, want %+v with a new token key", i, k.Replicas, got, old.Auth)
		}
	}
	f.must(f.changeEtcdAuth(id, kv.EtcdAuthChange{Action: kv.EtcdAuthDisable, ByAdmin: true}))
	f.must(f.drop("etcd"))
	id = f.createRevisioned("etcd")
	if got := f.policy(0).Policy.EtcdAuth(id); !got.Auth.Empty() {
		t.Errorf("the successor of an open keyspace has %+v", got)
	}
}

func TestRecoveryKeepsTheEtcdUsersOfADroppedKeyspace(t *testing.T) {
	f, _ := withEtcdUsers(t)
	f.must(f.drop("etcd"))
	f.recovered()
	if former, _ := f.m.state.formerNamed("etcd"); !former.etcd.Enabled || len(former.etcd.Users) != 2 {
		t.Errorf("the recovered core remembers %+v", former)
	}
}

func TestSuccessorIsRefusedIfItsUsersDoNotFit(t *testing.T) {
	f := newest(t, 3, Options{})
	fill := func(name string) {
		f.must(f.changeEtcdAuth(f.createRevisioned(name), kv.EtcdAuthChange{Action: kv.EtcdReplace, Auth: kv.EtcdAuth{
			Enabled: true, Users: []kv.EtcdUser{{Name: "root", Roles: []string{"root"}}},
			Roles: []kv.EtcdRole{{Name: "r", Permissions: []kv.EtcdPermission{{Key: make([]byte, kv.EtcdAuthBytesMax*3/4)}}}},
		}}))
	}
	fill("etcd")
	f.must(f.drop("etcd"))
	fill("a")
	fill("b")
	create := &kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: "etcd", Scheme: kv.SchemeRevisioned}}
	f.wantError(f.admin(create), kv.Limit, "when it was dropped")
	f.must(f.drop("b"))
	f.must(f.admin(create))
}

func TestTokenKeysDependOnTheSecret(t *testing.T) {
	key := func(secret byte) kv.EtcdTokenKey {
		return newest(t, 3, Options{Secret: [32]byte{secret}}).m.lead.admin.newTokenKey()
	}
	if key(1) == key(2) {
		t.Error("two secrets give the same key")
	}
}
