package etcd

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvd-db/kvd/internal/etcd/api/recipespb"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/compat/etcd/store"
)

// writeKind is one round of writes to a key that nobody else uses. It checks every response; n is
// the number of earlier rounds.
type writeKind struct {
	name      string
	revisions int64 // that one round uses
	round     func(u *user, key string, n int64) error
}

var writeKinds = []writeKind{
	{"put", 1, putRound},
	{"txn", 1, txnRound},
	{"create", 1, createRound},
	{"delete", 2, deleteRound},
	{"lease", 2, leaseRound},
	{"compact", 1, compactRound},
	{"lock", 2, lockRound},
	{"election", 3, electionRound},
}

func putRound(u *user, key string, n int64) error {
	r, err := u.Put(u.ctx, key, fmt.Sprint(n), clientv3.WithPrevKV())
	if err == nil && n > 0 && (r.PrevKv == nil || r.PrevKv.Version != n || string(r.PrevKv.Value) != fmt.Sprint(n-1)) {
		return fmt.Errorf("the previous value is %v", r.PrevKv)
	}
	return err
}

func txnRound(u *user, key string, n int64) error {
	r, err := u.Txn(u.ctx).If(clientv3.Compare(clientv3.Version(key), "=", n)).
		Then(clientv3.OpGet(key), clientv3.OpPut(key, fmt.Sprint(n)), clientv3.OpGet(key)).Commit()
	if err != nil {
		return err
	}
	if !r.Succeeded {
		return fmt.Errorf("the comparison failed at revision %d", r.Header.Revision)
	}
	before, after := r.Responses[0].GetResponseRange().Kvs, r.Responses[2].GetResponseRange().Kvs
	if n > 0 && (len(before) != 1 || before[0].Version != n) || len(after) != 1 || after[0].Version != n+1 || after[0].ModRevision != r.Header.Revision {
		return fmt.Errorf("at revision %d it read %v before its put and %v after it", r.Header.Revision, before, after)
	}
	return nil
}

// createRound writes as Kubernetes creates an object. A blind retry would find its own key.
func createRound(u *user, key string, n int64) error {
	key = fmt.Sprint(key, n)
	r, err := u.Txn(u.ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", 0)).Then(clientv3.OpPut(key, "v")).Commit()
	if err == nil && !r.Succeeded {
		return fmt.Errorf("the key exists at revision %d", r.Header.Revision)
	}
	return err
}

func deleteRound(u *user, key string, _ int64) error {
	p, err := u.Put(u.ctx, key+"/a", "v")
	if err != nil {
		return err
	}
	r, err := u.Delete(u.ctx, key+"/", clientv3.WithPrefix(), clientv3.WithPrevKV())
	if err == nil && (r.Deleted != 1 || len(r.PrevKvs) != 1 || r.PrevKvs[0].ModRevision != p.Header.Revision) {
		return fmt.Errorf("it deleted %d keys, %v, after a put at revision %d", r.Deleted, r.PrevKvs, p.Header.Revision)
	}
	return err
}

// onceTTL outlasts the test, so that no lease uses a revision by expiring.
const onceTTL = 3601

func leaseRound(u *user, key string, _ int64) error {
	l, err := u.Grant(u.ctx, onceTTL)
	if err != nil {
		return err
	}
	if l.TTL != onceTTL {
		return fmt.Errorf("the lease has a TTL of %d s", l.TTL)
	}
	if _, err := u.Put(u.ctx, key, "v", clientv3.WithLease(l.ID)); err != nil {
		return err
	}
	_, err = u.Revoke(u.ctx, l.ID)
	return err
}

// compactRound also compacts away the state that the other writes in flight were decided on.
func compactRound(u *user, key string, _ int64) error {
	p, err := u.Put(u.ctx, key, "v")
	if err == nil {
		_, err = u.Compact(u.ctx, p.Header.Revision)
	}
	return err
}

func lockRound(u *user, key string, _ int64) error {
	l, err := u.Grant(u.ctx, onceTTL)
	if err != nil {
		return err
	}
	conn, held := u.ActiveConnection(), &recipespb.LockResponse{}
	if err := conn.Invoke(u.ctx, "/v3lockpb.Lock/Lock", &recipespb.LockRequest{Name: []byte(key), Lease: int64(l.ID)}, held); err != nil {
		return err
	}
	if want := key + "/" + strconv.FormatInt(int64(l.ID), 16); string(held.Key) != want {
		return fmt.Errorf("the lock's key is %q, not %q", held.Key, want)
	}
	if err := conn.Invoke(u.ctx, "/v3lockpb.Lock/Unlock", &recipespb.UnlockRequest{Key: held.Key}, &recipespb.UnlockResponse{}); err != nil {
		return err
	}
	_, err = u.Revoke(u.ctx, l.ID)
	return err
}

func electionRound(u *user, key string, _ int64) error {
	const service = "/v3electionpb.Election/"
	l, err := u.Grant(u.ctx, onceTTL)
	if err != nil {
		return err
	}
	conn, won := u.ActiveConnection(), &recipespb.CampaignResponse{}
	if err := conn.Invoke(u.ctx, service+"Campaign", &recipespb.CampaignRequest{Name: []byte(key), Lease: int64(l.ID), Value: []byte("a")}, won); err != nil {
		return err
	}
	if err := conn.Invoke(u.ctx, service+"Proclaim", &recipespb.ProclaimRequest{Leader: won.Leader, Value: []byte("b")}, &recipespb.ProclaimResponse{}); err != nil {
		return err
	}
	if err := conn.Invoke(u.ctx, service+"Resign", &recipespb.ResignRequest{Leader: won.Leader}, &recipespb.ResignResponse{}); err != nil {
		return err
	}
	_, err = u.Revoke(u.ctx, l.ID)
	return err
}

// majorityPaused outlasts every default timeout of a node.
var majorityPaused = fault{"majority paused", func(u *user, leader *store.Member) func() {
	members := []*store.Member{leader, followersOf(leader)[1]}
	for _, m := range members {
		u.check(m.Pause())
	}
	time.Sleep(kv.RequestTimeoutDefault + 2*time.Second)
	for _, m := range members {
		u.check(m.Continue())
	}
	return func() {}
}}

func followersOf(leader *store.Member) []*store.Member {
	return slices.DeleteFunc(slices.Clone(shared.Members), func(m *store.Member) bool { return m == leader })
}

// TestExactlyOnce loses the leader while clients of another member do every kind of write, without
// a deadline. No write fails, every response is right, and no revision or lease is made beyond
// those asked for.
func TestExactlyOnce(t *testing.T) {
	if shared.Kind != store.KVD {
		t.Skip("etcd fails the writes that are in flight when its leader is lost")
	}
	own, err := store.Start(t.Context(), store.Options{Kind: shared.Kind, Dir: t.TempDir()}) // no other test's lease expires in it
	if err != nil {
		t.Fatal(err)
	}
	defer own.Stop()
	defer func(s *store.Store) { shared = s }(shared)
	shared = own
	for _, f := range faults {
		for i := range 2 {
			t.Run(fmt.Sprint(f.name, i), func(t *testing.T) { writeThrough(t, f) })
		}
	}
	if !testing.Short() {
		t.Run(majorityPaused.name, func(t *testing.T) { writeThrough(t, majorityPaused) })
	}
}

func writeThrough(t *testing.T, f fault) {
	admin := newUser(t)
	leader := admin.leader()
	u := newUserOf(t, followersOf(leader)[0].URL())
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	context.AfterFunc(u.ctx, cancel)
	u.ctx = ctx
	rounds := make([]atomic.Int64, len(writeKinds))
	var stop atomic.Bool
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop.Store(true)
	for i, k := range writeKinds {
		writers.Go(func() {
			for ; !stop.Load(); rounds[i].Add(1) {
				if err := k.round(u, t.Name()+"/"+k.name, rounds[i].Load()); err != nil {
					t.Errorf("%s, round %d: %v", k.name, rounds[i].Load(), err)
					stop.Store(true)
				}
			}
		})
	}
	progress := func() { // of each writer, by two whole rounds
		for i := range rounds {
			for end := rounds[i].Load() + 3; rounds[i].Load() < end && !stop.Load(); {
				time.Sleep(time.Millisecond)
			}
		}
	}
	progress()
	back := f.away(admin, leader)
	progress()
	back()
	progress()
	stop.Store(true)
	writers.Wait()
	want := u.began
	for i, k := range writeKinds {
		want += rounds[i].Load() * k.revisions
	}
	if got := u.get("a").Header.Revision; got != want {
		t.Errorf("the store is at revision %d; the acknowledged writes lead to %d", got, want)
	}
	leases, err := u.Leases(u.ctx)
	if u.check(err); len(leases.Leases) > 0 {
		t.Errorf("no client knows of the leases %v", leases.Leases)
	}
}
