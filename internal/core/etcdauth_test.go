package core

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func (f *fakeCluster) createRevisioned(name string) kv.KeyspaceID {
	return f.must(f.admin(&kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: name, Scheme: kv.SchemeRevisioned}})).Topology.Keyspaces[0].ID
}

func (f *fakeCluster) changeEtcdAuth(id kv.KeyspaceID, c kv.EtcdAuthChange) RequestID {
	c.Keyspace, c.TokenKey = id, kv.EtcdTokenKey{1}
	return f.admin(&kv.AdminRequest{Policy: &kv.PolicyRequest{EtcdAuth: &c}})
}

// withEtcdUsers returns a cluster whose keyspace etcd is protected, and has the users app and root.
func withEtcdUsers(t *testing.T) (*fakeCluster, kv.KeyspaceID) {
	f := newest(t, 5, Options{})
	id := f.createRevisioned("etcd")
	f.must(f.changeEtcdAuth(id, kv.EtcdAuthChange{Action: kv.EtcdReplace, Auth: kv.EtcdAuth{
		Enabled: true, Revision: 7, Users: []kv.EtcdUser{{Name: "app", Roles: []string{"apps"}}, {Name: "root", Roles: []string{"root"}}},
		Roles: []kv.EtcdRole{{Name: "apps", Permissions: []kv.EtcdPermission{{Key: []byte("k")}}}},
	}}))
	return f, id
}

func TestWrongChangesOfEtcdUsersChangeNothing(t *testing.T) {
	f, id := withEtcdUsers(t)
	known := f.policy(0).Policy.Serial
	replace := func(a kv.EtcdAuth) kv.EtcdAuthChange {
		return kv.EtcdAuthChange{Action: kv.EtcdReplace, ByAdmin: true, Auth: a}
	}
	grant := func(p kv.EtcdPermission) kv.EtcdAuthChange {
		return kv.EtcdAuthChange{Action: kv.EtcdRoleGrantPermission, Actor: "root", Role: "apps", Permission: p}
	}
	many := kv.EtcdAuth{Roles: []kv.EtcdRole{{Name: "r", Permissions: make([]kv.EtcdPermission, 1<<10)}}}
	for i := range 1<<10 + 1 {
		many.Users = append(many.Users, kv.EtcdUser{Name: fmt.Sprintf("%04d", i), Roles: []string{"r"}})
	}
	for _, c := range []struct {
		change kv.EtcdAuthChange
		kind   kv.Kind
		text   string
	}{
		{kv.EtcdAuthChange{Action: kv.EtcdAuthDisable}, kv.Denied, "user name is empty"},
		{kv.EtcdAuthChange{Action: kv.EtcdAuthDisable, Actor: "app"}, kv.Denied, "permission denied"},
		{kv.EtcdAuthChange{Action: 13, Actor: "root"}, kv.Invalid, "unknown action 13"},
		{kv.EtcdAuthChange{Action: kv.EtcdUserAdd, Actor: "root", User: string(make([]byte, 1025))}, kv.Invalid, "1 to 1024 bytes"},
		{grant(kv.EtcdPermission{Access: 3, Key: []byte("k")}), kv.Invalid, "unknown type"},
		{grant(kv.EtcdPermission{Key: make([]byte, kv.EtcdAuthBytesMax+1)}), kv.Limit, "size of a change"},
		{grant(kv.EtcdPermission{Key: make([]byte, kv.EtcdAuthBytesMax-20)}), kv.Limit, "a keyspace's etcd users"},
		{replace(kv.EtcdAuth{Enabled: true}), kv.Invalid, "without the user root"},
		{replace(kv.EtcdAuth{Users: []kv.EtcdUser{{Name: "b"}, {Name: "a"}}}), kv.Invalid, "sorted"},
		{replace(many), kv.Limit, "sum of the permissions"},
	} {
		f.wantError(f.changeEtcdAuth(id, c.change), c.kind, c.text)
	}
	f.wantError(f.changeEtcdAuth(1, replace(kv.EtcdAuth{})), kv.Invalid, "revisioned")
	if p := f.policy(known).Policy; p != nil {
		t.Errorf("there is a new policy: %+v", p)
	}
}

func TestEtcdUsersOfAllKeyspacesAreLimited(t *testing.T) {
	f := newest(t, 3, Options{})
	large := kv.EtcdAuthChange{Action: kv.EtcdUserAdd, User: "u", PasswordHash: make([]byte, kv.EtcdAuthBytesMax*3/4)}
	f.must(f.changeEtcdAuth(f.createRevisioned("a"), large))
	f.must(f.changeEtcdAuth(f.createRevisioned("b"), large))
	f.wantError(f.changeEtcdAuth(f.createRevisioned("c"), large), kv.Limit, "all keyspaces")
}

func TestEtcdUsersLastAsLongAsTheirKeyspace(t *testing.T) {
	f, id := withEtcdUsers(t)
	before := f.policy(0).Policy
	encoded := kv.AppendKeyspaceEtcdAuth(nil, before.EtcdAuth(id))
	for _, c := range []kv.EtcdAuthChange{
		{Action: kv.EtcdUserGrantRole, User: "app", Role: "root"},
		{Action: kv.EtcdRoleGrantPermission, Role: "apps", Permission: kv.EtcdPermission{Key: []byte("a")}},
		{Action: kv.EtcdRoleDelete, Role: "apps"},
		{Action: kv.EtcdUserDelete, User: "app"},
		{Action: kv.EtcdReplace, Auth: before.EtcdAuth(id).Auth},
	} {
		c.Actor = "root"
		f.must(f.changeEtcdAuth(id, c))
	}
	if !bytes.Equal(encoded, kv.AppendKeyspaceEtcdAuth(nil, before.EtcdAuth(id))) {
		t.Error("a policy has changed after it was handed out")
	}
	if got := f.policy(0).Policy.EtcdAuth(id).Auth.Revision; got != 12 {
		t.Errorf("five changes after revision 7 lead to revision %d", got)
	}

	writes, err := f.m.Records().Keys()
	recovered := newState()
	for _, w := range writes {
		err = errors.Join(err, recovered.load(w.Key, w.Value))
	}
	if err != nil || !reflect.DeepEqual(recovered.etcdAuth, f.m.state.etcdAuth) {
		t.Errorf("a recovery turns %+v into %+v, %v", f.m.state.etcdAuth, recovered.etcdAuth, err)
	}

	f.must(f.admin(&kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Name: "etcd"}}))
	if left := f.policy(0).Policy.Etcd; len(left) > 0 {
		t.Errorf("etcd users remain after the drop: %+v", left)
	}
}

func FuzzEtcdAuthRecord(f *testing.F) {
	f.Add(kv.AppendKeyspaceEtcdAuth(nil, &kv.KeyspaceEtcdAuth{Auth: kv.EtcdAuth{
		Users: []kv.EtcdUser{{Name: "u", Roles: []string{"r"}}}, Roles: []kv.EtcdRole{{Name: "r", Permissions: []kv.EtcdPermission{{Key: []byte("k")}}}},
	}}))
	f.Fuzz(func(t *testing.T, value []byte) {
		d := kv.NewDecoder("record", value)
		if k := d.KeyspaceEtcdAuth(); d.Finish() == nil && !bytes.Equal(kv.AppendKeyspaceEtcdAuth(nil, &k), value) {
			t.Errorf("%x is decoded as %+v, which has another encoding", value, k)
		}
	})
}
