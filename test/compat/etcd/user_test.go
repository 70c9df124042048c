package etcd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/namespace"

	"github.com/kvd-db/kvd/test/compat/etcd/store"
)

// patience is how long a test waits for what usually takes a moment.
const patience = time.Minute

// user is a test's own client of the shared store. All its keys are below the test's name, and its methods end the test at an error.
type user struct {
	*clientv3.Client
	t     *testing.T
	ctx   context.Context
	began int64 // revision of the store when the user came: tests count from there
}

func newUser(t *testing.T) *user {
	t.Helper()
	return newUserOf(t, shared.Endpoints()...)
}

// newUserOf is a user that knows only some members.
func newUserOf(t *testing.T, endpoints ...string) *user {
	t.Helper()
	c, err := store.Open(endpoints...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	prefix := t.Name() + "/"
	c.KV, c.Watcher, c.Lease = namespace.NewKV(c.KV, prefix), namespace.NewWatcher(c.Watcher, prefix), namespace.NewLease(c.Lease, prefix)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	u := &user{Client: c, t: t, ctx: ctx}
	u.began = u.get("a").Header.Revision
	return u
}

func (u *user) put(key, value string, opts ...clientv3.OpOption) *clientv3.PutResponse {
	u.t.Helper()
	r, err := u.Put(u.ctx, key, value, opts...)
	u.check(err)
	return r
}

func (u *user) get(key string, opts ...clientv3.OpOption) *clientv3.GetResponse {
	u.t.Helper()
	r, err := u.Get(u.ctx, key, opts...)
	u.check(err)
	return r
}

func (u *user) delete(key string, opts ...clientv3.OpOption) *clientv3.DeleteResponse {
	u.t.Helper()
	r, err := u.Delete(u.ctx, key, opts...)
	u.check(err)
	return r
}

func (u *user) grant(seconds int64) clientv3.LeaseID {
	u.t.Helper()
	r, err := u.Grant(u.ctx, seconds)
	u.check(err)
	u.revokeAtEnd(r.ID)
	return r.ID
}

// revokeAtEnd keeps a lease from expiring during a later test, whose revisions it would shift.
func (u *user) revokeAtEnd(lease clientv3.LeaseID) {
	u.t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		_, _ = u.Revoke(ctx, lease) // the lease or the cluster may have ended
	})
}

func (u *user) check(err error) {
	u.t.Helper()
	if err != nil {
		u.t.Fatal(err)
	}
}

// fails checks that an error is one of etcd's client's own values, by which programs tell errors apart.
func (u *user) fails(want, err error) {
	u.t.Helper()
	if !errors.Is(err, want) {
		u.t.Errorf("error is %v; want %v", err, want)
	}
}

// at checks the revision of an answer: how many changes there were since the user came.
func (u *user) at(want, revision int64) {
	u.t.Helper()
	if got := revision - u.began; got != want {
		u.t.Errorf("revision is %d after the first; want %d", got, want)
	}
}

// rows checks keys with all that etcd says of them, in the form that row gives.
func (u *user) rows(want string, got ...*mvccpb.KeyValue) {
	u.t.Helper()
	var list []string
	for _, kv := range got {
		list = append(list, u.row(kv))
	}
	if s := strings.Join(list, ", "); s != want {
		u.t.Errorf("got:  %s\nwant: %s", s, want)
	}
}

// row is "key=value created-changed.version", with revisions counted from when the user came; "-" if there is no such row.
func (u *user) row(kv *mvccpb.KeyValue) string {
	if kv == nil {
		return "-"
	}
	s := fmt.Sprintf("%s=%s %d-%d.%d", kv.Key, kv.Value, kv.CreateRevision-u.began, kv.ModRevision-u.began, kv.Version)
	if kv.Lease != 0 {
		s += " leased"
	}
	return s
}

// keys are the names alone, for where order or choice is all that matters.
func keys(kvs []*mvccpb.KeyValue) string {
	var list []string
	for _, kv := range kvs {
		list = append(list, string(kv.Key))
	}
	return strings.Join(list, " ")
}
