package core

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

var internalKeyspaces = []kv.CreateKeyspace{
	{Name: kv.KeyspaceLeases, Scheme: kv.SchemeRevisioned},
	{Name: kv.KeyspaceExpiry, Scheme: kv.SchemeRange},
	{Name: kv.KeyspaceRequests, Scheme: kv.SchemeHash, Partitions: 2},
}

func (f *fakeCluster) restrict(c kv.RestrictionChange) {
	f.must(f.admin(&kv.AdminRequest{Policy: &kv.PolicyRequest{Restrict: &c}}))
}

func TestInternalKeyspacesAreProtected(t *testing.T) {
	f := newFakeCluster(t, Options{Self: 1}) // at version 12, which has the expiry index
	f.found(3, 3, func(int) string { return "" })
	f.run(5 * time.Second)
	refused := func(name, what string) {
		t.Helper()
		id := f.drop(name)
		f.wantError(id, kv.Invalid, "kvcli keyspace set "+name+" --protect=false")
		if err := f.reply(id).err; err != nil && err.What != what {
			t.Errorf("%s is refused because of %q, want %q", name, err.What, what)
		}
	}
	for _, q := range append(internalKeyspaces, internalKeyspaces...) { // a successor is protected again
		f.must(f.admin(&kv.AdminRequest{CreateKeyspace: &q}))
		refused(q.Name, kv.InternalKeyspaceRule)
		f.restrict(kv.RestrictionChange{Keyspace: q.Name, Requests: new(int64(0))})
		refused(q.Name, kv.InternalKeyspaceRule)
		if all := f.policy(0).Policy.Restrictions; len(all) != 0 {
			t.Errorf("the policy lists %+v", all)
		}
		f.restrict(kv.RestrictionChange{Keyspace: q.Name, Protected: new(true)})
		refused(q.Name, "")
		f.restrict(kv.RestrictionChange{Keyspace: q.Name, Protected: new(false)})
		f.restarted()
		f.run(5 * time.Second)
		f.must(f.drop(q.Name))
	}
}
