package etcd

import (
	"slices"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// TestLeaseRevoke: the keys of a lease go with it, all at one revision. Keys that have left it stay.
func TestLeaseRevoke(t *testing.T) {
	u := newUser(t)
	lease := u.grant(60)
	u.at(0, u.get("a").Header.Revision) // a lease alone changes nothing that can be read
	u.put("a", "1", clientv3.WithLease(lease))
	u.put("b", "1", clientv3.WithLease(lease))
	u.put("left", "1", clientv3.WithLease(lease))
	u.put("left", "2")
	w := u.watch("", clientv3.WithPrefix())
	_, err := u.Revoke(u.ctx, lease)
	u.check(err)
	u.saw(lines("delete a at 5", "delete b at 5"), u.events(w, 2))
	u.rows("left=2 3-4.2", u.get("", clientv3.WithPrefix()).Kvs...)

	_, err = u.Revoke(u.ctx, lease)
	u.fails(rpctypes.ErrLeaseNotFound, err)
	_, err = u.KeepAliveOnce(u.ctx, lease)
	u.fails(rpctypes.ErrLeaseNotFound, err)
	_, err = u.Put(u.ctx, "a", "2", clientv3.WithLease(lease))
	u.fails(rpctypes.ErrLeaseNotFound, err)
	u.at(5, u.get("a").Header.Revision)
}

// TestLeaseLook: what can be asked of leases.
func TestLeaseLook(t *testing.T) {
	u := newUser(t)
	lease := u.grant(60)
	u.put("b", "1", clientv3.WithLease(lease))
	u.put("a", "1", clientv3.WithLease(lease))
	look := func(id clientv3.LeaseID) *clientv3.LeaseTimeToLiveResponse {
		r, err := u.TimeToLive(u.ctx, id, clientv3.WithAttachedKeys())
		u.check(err)
		return r
	}
	r := look(lease)
	var names []string
	for _, key := range r.Keys {
		names = append(names, string(key))
	}
	slices.Sort(names) // etcd has no order for them
	if r.GrantedTTL != 60 || r.TTL < 1 || r.TTL > 60 || !slices.Equal(names, []string{"a", "b"}) {
		t.Errorf("the lease has %d of %d s left, and the keys %q", r.TTL, r.GrantedTTL, names)
	}
	if gone := look(lease + 1); gone.TTL != -1 {
		t.Errorf("a lease that never was has %d s left; want -1", gone.TTL)
	}
	all, err := u.Leases(u.ctx)
	u.check(err)
	if !slices.Contains(all.Leases, clientv3.LeaseStatus{ID: lease}) {
		t.Errorf("the list has no lease %x: %v", lease, all.Leases)
	}
}

// TestLeaseExpires: the keys of a lease that nobody keeps are deleted, and not before its time. One that is kept stays.
func TestLeaseExpires(t *testing.T) {
	u := newUser(t)
	const seconds = 2
	kept := u.grant(seconds)
	answers, err := u.KeepAlive(u.ctx, kept)
	u.check(err)
	u.put("kept", "1", clientv3.WithLease(kept))
	began := time.Now()
	lease := u.grant(seconds)
	w := u.watch("", clientv3.WithPrefix())
	u.put("a", "1", clientv3.WithLease(lease))
	u.saw(lines("put a=1 2-2.1 leased", "delete a at 3"), u.events(w, 2))
	if lived := time.Since(began); lived < seconds*time.Second {
		t.Errorf("a lease of %d s ended after %s", seconds, lived)
	}
	for range 3 {
		if r := <-answers; r == nil || r.ID != kept || r.TTL < seconds {
			t.Errorf("keeping a lease alive was answered %+v", r)
		}
	}
	u.rows("kept=1 1-1.1 leased", u.get("", clientv3.WithPrefix()).Kvs...)
	_, err = u.Revoke(u.ctx, kept)
	u.check(err)
	for r := range answers { // ends, since there is nothing left to keep
		if r.TTL <= 0 {
			t.Errorf("a lease that is gone was answered %+v", r)
		}
	}
}

// TestLeaseGrant: a lease can have a number that its user chooses, once. A time that is too short is made longer.
func TestLeaseGrant(t *testing.T) {
	u := newUser(t)
	leases := etcdserverpb.NewLeaseClient(u.ActiveConnection()) // the client itself leaves the number to the store
	const id = 4711
	r, err := leases.LeaseGrant(u.ctx, &etcdserverpb.LeaseGrantRequest{ID: id, TTL: 1})
	u.check(err)
	if r.ID != id || r.TTL < 1 {
		t.Errorf("the lease is %d, of %d s", r.ID, r.TTL)
	}
	_, err = leases.LeaseGrant(u.ctx, &etcdserverpb.LeaseGrantRequest{ID: id, TTL: 60})
	u.fails(rpctypes.ErrLeaseExist, rpctypes.Error(err))
	_, err = u.Grant(u.ctx, 9_000_000_001)
	u.fails(rpctypes.ErrLeaseTTLTooLarge, err)
	if first, second := u.grant(60), u.grant(60); first == second || first == 0 {
		t.Errorf("two leases are %d and %d", first, second)
	}
	_, err = u.Revoke(u.ctx, id)
	if err != nil {
		u.fails(rpctypes.ErrLeaseNotFound, err) // it has ended by itself
	}
}
