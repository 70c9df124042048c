package etcd

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvd-db/kvd/test/compat/etcd/store"
)

// newFollowerUser is a user of a member that does not lead, so that responses cross a link.
func newFollowerUser(t *testing.T) *user {
	t.Helper()
	leader := newUser(t).leader()
	i := slices.IndexFunc(shared.Members, func(m *store.Member) bool { return m != leader })
	return newUserOf(t, shared.Members[i].URL())
}

// A transaction writes one key and reads more than fits into one message between nodes.
func TestLongResponseOfAWrite(t *testing.T) {
	u, value := newFollowerUser(t), strings.Repeat("v", 1_000_000)
	u.put("long", value)
	ops := []clientv3.Op{clientv3.OpPut("mark", "done")}
	for range 80 {
		ops = append(ops, clientv3.OpGet("long"))
	}
	r, err := u.Txn(u.ctx).Then(ops...).Commit()
	u.check(err)
	for i, op := range r.Responses[1:] {
		if rows := op.GetResponseRange().Kvs; len(rows) != 1 || string(rows[0].Value) != value {
			t.Fatalf("range %d does not have the value", i)
		}
	}
	if mark := u.get("mark").Kvs; len(r.Responses) != len(ops) || len(mark) != 1 || mark[0].Version != 1 {
		t.Errorf("%d responses, and the mark is %v", len(r.Responses), mark)
	}
	u.delete("long")
}

// The keys are more than the leader handles on its event loop.
func TestTransactionOverManyKeys(t *testing.T) {
	const keys, batch = 6400, 128
	u, prefix := newFollowerUser(t), clientv3.WithPrefix()
	lease := u.grant(600)
	for i := 0; i < keys; i += batch {
		var ops []clientv3.Op
		for j := range batch {
			ops = append(ops, clientv3.OpPut(fmt.Sprintf("p/%05d", i+j), "v", clientv3.WithLease(lease)))
		}
		_, err := u.Txn(u.ctx).Then(ops...).Commit()
		u.check(err)
	}
	r, err := u.Txn(u.ctx).If(clientv3.Compare(clientv3.Value("p/"), "=", "v").WithPrefix()).Then(
		clientv3.OpGet("p/", prefix, clientv3.WithLimit(1)),
		clientv3.OpDelete("p/", prefix, clientv3.WithPrevKV()),
		clientv3.OpGet("p/", prefix, clientv3.WithCountOnly()),
	).Commit()
	u.check(err)
	if !r.Succeeded {
		t.Fatal("the comparison failed")
	}
	before, deleted, after := r.Responses[0].GetResponseRange(), r.Responses[1].GetResponseDeleteRange(), r.Responses[2].GetResponseRange()
	if before.Count != keys || len(before.Kvs) != 1 || !before.More || deleted.Deleted != keys || len(deleted.PrevKvs) != keys || after.Count != 0 {
		t.Errorf("before: %v; %d deleted, %d returned; after: %v", before, deleted.Deleted, len(deleted.PrevKvs), after)
	}
	u.put("p/00000", "without a lease")
	_, err = u.Revoke(u.ctx, lease)
	u.check(err)
	if n := u.get("p/", prefix).Count; n != 1 {
		t.Errorf("%d keys after the end of the lease, want the one that was put again", n)
	}
}
