package etcd

import (
	"fmt"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func (u *user) commit(txn clientv3.Txn) *clientv3.TxnResponse {
	u.t.Helper()
	r, err := txn.Commit()
	u.check(err)
	return r
}

// TestTxn: all that a transaction changes has one revision, and its steps see those before them.
func TestTxn(t *testing.T) {
	u := newUser(t)
	u.put("a", "1")
	all := clientv3.OpGet("", clientv3.WithPrefix())
	r := u.commit(u.Txn(u.ctx).Then(
		all,
		clientv3.OpPut("b", "2", clientv3.WithPrevKV()),
		clientv3.OpDelete("a", clientv3.WithPrevKV()),
		all,
		clientv3.OpPut("c", "2"),
		clientv3.OpGet("a", clientv3.WithRev(u.began+1)),
	))
	u.at(2, r.Header.Revision)
	if !r.Succeeded || len(r.Responses) != 6 {
		t.Fatalf("succeeded: %v, with %d answers", r.Succeeded, len(r.Responses))
	}
	u.rows("a=1 1-1.1", r.Responses[0].GetResponseRange().Kvs...)
	u.rows("-", r.Responses[1].GetResponsePut().PrevKv)
	u.rows("a=1 1-1.1", r.Responses[2].GetResponseDeleteRange().PrevKvs...)
	u.rows("b=2 2-2.1", r.Responses[3].GetResponseRange().Kvs...)
	u.rows("a=1 1-1.1", r.Responses[5].GetResponseRange().Kvs...)
	u.rows("b=2 2-2.1, c=2 2-2.1", u.get("", clientv3.WithPrefix()).Kvs...)
}

// TestTxnCompares covers all that can be compared, in all ways.
func TestTxnCompares(t *testing.T) {
	u := newUser(t)
	lease := u.grant(60)
	u.put("a", "1")
	u.put("b", "2")
	u.put("b", "3", clientv3.WithLease(lease)) // made by +2, changed by +3
	created, changed := u.began+2, u.began+3
	look := clientv3.OpGet("b") // etcd compares what its member has, maybe an old state, if there is no step that wants the newest
	for _, c := range []struct {
		cmp  clientv3.Cmp
		want bool
	}{
		{clientv3.Compare(clientv3.Value("b"), "=", "3"), true},
		{clientv3.Compare(clientv3.Value("b"), "!=", "3"), false},
		{clientv3.Compare(clientv3.Value("b"), ">", "2"), true},
		{clientv3.Compare(clientv3.Value("b"), "<", "2"), false},
		{clientv3.Compare(clientv3.Version("b"), "=", 2), true},
		{clientv3.Compare(clientv3.Version("b"), ">", 2), false},
		{clientv3.Compare(clientv3.Version("b"), "<", 3), true},
		{clientv3.Compare(clientv3.CreateRevision("b"), "=", created), true},
		{clientv3.Compare(clientv3.CreateRevision("b"), "!=", created), false},
		{clientv3.Compare(clientv3.ModRevision("b"), "=", changed), true},
		{clientv3.Compare(clientv3.ModRevision("b"), ">", created), true},
		{clientv3.Compare(clientv3.LeaseValue("b"), "=", lease), true},
		{clientv3.Compare(clientv3.LeaseValue("b"), "=", 0), false},

		// A key that is not there has zeros for numbers, and no value that could be compared.
		{clientv3.Compare(clientv3.Version("absent"), "=", 0), true},
		{clientv3.Compare(clientv3.CreateRevision("absent"), "=", 0), true},
		{clientv3.Compare(clientv3.ModRevision("absent"), ">", 0), false},
		{clientv3.Compare(clientv3.Value("absent"), "=", ""), false},
		{clientv3.Compare(clientv3.Value("absent"), "!=", "1"), false},

		// A range holds if all its keys do. An empty one is as a key that is not there.
		{clientv3.Compare(clientv3.Version("a").WithRange("c"), ">", 0), true},
		{clientv3.Compare(clientv3.Version("a").WithRange("c"), ">", 1), false},
		{clientv3.Compare(clientv3.Value("").WithPrefix(), "<", "4"), true},
		{clientv3.Compare(clientv3.Version("x").WithRange("y"), "=", 0), true},
		{clientv3.Compare(clientv3.Version("x").WithRange("y"), ">", 0), false},
		{clientv3.Compare(clientv3.Value("x").WithRange("y"), "!=", "1"), false},
	} {
		r := u.commit(u.Txn(u.ctx).If(c.cmp).Then(look).Else(look))
		if r.Succeeded != c.want {
			t.Errorf("%v: %v; want %v", c.cmp.GetCompare(), r.Succeeded, c.want)
		}
	}
	both := u.commit(u.Txn(u.ctx).If(clientv3.Compare(clientv3.Version("a"), "=", 1), clientv3.Compare(clientv3.Version("b"), "=", 1)).Else(look))
	if both.Succeeded {
		t.Error("one of two comparisons holds, and that was enough")
	}
	u.at(3, both.Header.Revision)
}

// TestTxnElse: if a comparison does not hold, the other steps are done. This is how programs change what they have read.
func TestTxnElse(t *testing.T) {
	u := newUser(t)
	u.put("a", "1")
	update := func(revision int64, value string) *clientv3.TxnResponse {
		return u.commit(u.Txn(u.ctx).If(clientv3.Compare(clientv3.ModRevision("a"), "=", revision)).
			Then(clientv3.OpPut("a", value)).Else(clientv3.OpGet("a")))
	}
	if r := update(u.began+1, "2"); !r.Succeeded || r.Responses[0].GetResponsePut() == nil {
		t.Errorf("the update of what was read did not succeed: %v", r)
	}
	r := update(u.began+1, "3")
	if r.Succeeded {
		t.Error("an update of what has changed since succeeded")
	}
	u.at(2, r.Header.Revision) // it changed nothing
	u.rows("a=2 1-2.2", r.Responses[0].GetResponseRange().Kvs...)
}

// TestTxnNested: which steps a transaction within another one does is decided by the state before both.
func TestTxnNested(t *testing.T) {
	u := newUser(t)
	absent := clientv3.Compare(clientv3.Version("a"), "=", 0)
	r := u.commit(u.Txn(u.ctx).If(absent).Then(
		clientv3.OpPut("a", "outer"),
		clientv3.OpTxn([]clientv3.Cmp{absent},
			[]clientv3.Op{clientv3.OpPut("b", "then"), clientv3.OpGet("a")},
			[]clientv3.Op{clientv3.OpPut("b", "else")}),
	))
	inner := r.Responses[1].GetResponseTxn()
	if !inner.Succeeded {
		t.Fatal("the inner transaction compared what the outer one has written")
	}
	u.rows("a=outer 1-1.1", inner.Responses[1].GetResponseRange().Kvs...)
	u.rows("a=outer 1-1.1, b=then 1-1.1", u.get("", clientv3.WithPrefix()).Kvs...)
}

// TestTxnRefused: what is refused, and that nothing of it is done.
func TestTxnRefused(t *testing.T) {
	u := newUser(t)
	u.put("a", "1")
	put, other := clientv3.OpPut("a", "2"), clientv3.OpPut("b", "2")
	many := make([]clientv3.Op, 129) // etcd's default is 128
	for i := range many {
		many[i] = clientv3.OpPut(fmt.Sprint("key", i), "1")
	}
	for _, c := range []struct {
		name string
		ops  []clientv3.Op
		want error
	}{
		{"a key twice", []clientv3.Op{other, put, put}, rpctypes.ErrDuplicateKey},
		{"a key put and deleted", []clientv3.Op{put, clientv3.OpDelete("", clientv3.WithPrefix())}, rpctypes.ErrDuplicateKey},
		{"a key twice, once within", []clientv3.Op{put, clientv3.OpTxn(nil, nil, []clientv3.Op{put})}, rpctypes.ErrDuplicateKey},
		{"too many steps", many, rpctypes.ErrTooManyOps},
		{"a future revision", []clientv3.Op{other, clientv3.OpGet("a", clientv3.WithRev(u.began+100))}, rpctypes.ErrFutureRev},
		{"an absent lease", []clientv3.Op{other, clientv3.OpPut("a", "2", clientv3.WithLease(1234))}, rpctypes.ErrLeaseNotFound},
		{"an absent key's value kept", []clientv3.Op{other, clientv3.OpPut("absent", "", clientv3.WithIgnoreValue())}, rpctypes.ErrKeyNotFound},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := u.Txn(u.ctx).Then(c.ops...).Commit()
			u.fails(c.want, err)
		})
	}
	r := u.get("", clientv3.WithPrefix())
	u.rows("a=1 1-1.1", r.Kvs...)
	u.at(1, r.Header.Revision)
	u.commit(u.Txn(u.ctx).If(clientv3.Compare(clientv3.Version("a"), "=", 1)).Then(put).Else(put)) // only one of the two is done
	u.commit(u.Txn(u.ctx).Then(many[:128]...))
	u.at(3, u.get("a").Header.Revision)
}

// TestTxnRevisions: which revisions can be read is a matter of the branch that is taken, and of the state before the transaction.
func TestTxnRevisions(t *testing.T) {
	u := newUser(t)
	for _, v := range []string{"1", "2", "3"} {
		u.put("a", v)
	}
	_, err := u.Compact(u.ctx, u.began+2)
	u.check(err)
	absent := clientv3.Compare(clientv3.Version("absent"), "=", 0)
	now, put := clientv3.OpGet("a"), clientv3.OpPut("b", "1")
	for revision, want := range map[int64]error{-2: rpctypes.ErrCompacted, u.began + 1: rpctypes.ErrCompacted, u.began + 100: rpctypes.ErrFutureRev} {
		bad := clientv3.OpGet("a", clientv3.WithRev(revision))
		for _, with := range []clientv3.Op{now, put} {
			_, err := u.Txn(u.ctx).If(absent).Then(with, bad).Else(now).Commit()
			u.fails(want, err)
			_, err = u.Txn(u.ctx).Then(clientv3.OpTxn([]clientv3.Cmp{absent}, []clientv3.Op{with, bad}, nil)).Commit()
			u.fails(want, err)
		}
		r := u.commit(u.Txn(u.ctx).If(absent).Then(now).Else(bad))
		u.rows("a=3 1-3.3", r.Responses[0].GetResponseRange().Kvs...)
		u.commit(u.Txn(u.ctx).If(absent).Then(now, clientv3.OpTxn([]clientv3.Cmp{absent}, nil, []clientv3.Op{bad})).Else(put))
	}
	r := u.get("a")
	u.at(3, r.Header.Revision)
	_, err = u.Txn(u.ctx).Then(put, clientv3.OpGet("b", clientv3.WithRev(r.Header.Revision+1))).Commit() // its own
	u.fails(rpctypes.ErrFutureRev, err)
}

// TestTxnLarge: an answer can be longer than a request.
func TestTxnLarge(t *testing.T) {
	u := newUser(t)
	value := strings.Repeat("v", 1<<20)
	var gets []clientv3.Op
	for i := range 4 {
		u.put(fmt.Sprint(i), value)
		gets = append(gets, clientv3.OpGet(fmt.Sprint(i)))
	}
	for _, r := range u.commit(u.Txn(u.ctx).Then(append(gets, clientv3.OpGet("", clientv3.WithPrefix()))...)).Responses {
		for _, kv := range r.Response.(*etcdserverpb.ResponseOp_ResponseRange).ResponseRange.Kvs {
			if string(kv.Value) != value {
				t.Errorf("%s has %d bytes, not %d", kv.Key, len(kv.Value), len(value))
			}
		}
	}
}
