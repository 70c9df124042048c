package api

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/etcd/api/recipespb"
	"github.com/kvd-db/kvd/kv"
)

// call calls a method under etcd's name.
func call[A any](t *testing.T, ctx context.Context, c *grpc.ClientConn, method string, q any) (*A, error) {
	t.Helper()
	a := new(A)
	return a, c.Invoke(ctx, method, q, a)
}

func lock(t *testing.T, ctx context.Context, c *grpc.ClientConn, lease int64) (*recipespb.LockResponse, error) {
	return call[recipespb.LockResponse](t, ctx, c, "/v3lockpb.Lock/Lock", &recipespb.LockRequest{Name: []byte("l"), Lease: lease})
}

// waitFor waits until the model has so many keys.
func (m *model) waitFor(t *testing.T, keys int) {
	t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		m.mu.Lock()
		n := len(m.states[m.newest()])
		m.mu.Unlock()
		if n == keys {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("%d keys, want %d", n, keys)
		}
	}
}

// TestLock: one after the other, in order; who gives up makes place.
func TestLock(t *testing.T) {
	m := newModel()
	m.leases[10], m.leases[11], m.leases[12] = time.Minute, time.Minute, time.Minute
	_, c := serve(t, m)
	first, err := lock(t, t.Context(), c, 10)
	if err != nil || string(first.Key) != "l/a" || first.Header.Revision != 2 {
		t.Fatalf("%v, %v", first, err)
	}
	if again, err := lock(t, t.Context(), c, 10); err != nil || string(again.Key) != "l/a" {
		t.Errorf("who has the lock does not get it: %v, %v", again, err)
	}
	impatient, giveUp := context.WithCancel(t.Context())
	gone, got := make(chan error), make(chan string)
	go func() {
		_, err := lock(t, impatient, c, 11)
		gone <- err
	}()
	m.waitFor(t, 2)
	go func() {
		a, err := lock(t, t.Context(), c, 12)
		got <- fmt.Sprint(string(a.Key), err)
	}()
	m.waitFor(t, 3)
	giveUp()
	if err := <-gone; err == nil {
		t.Error("a lock that somebody else has")
	}
	m.waitFor(t, 2)
	select {
	case s := <-got:
		t.Fatalf("two have the lock: %s", s)
	default:
	}
	if _, err := call[recipespb.UnlockResponse](t, t.Context(), c, "/v3lockpb.Lock/Unlock", &recipespb.UnlockRequest{Key: first.Key}); err != nil {
		t.Fatal(err)
	}
	if s := <-got; s != "l/c<nil>" {
		t.Errorf("the next one gets %s", s)
	}
}

func TestElection(t *testing.T) {
	m := newModel()
	m.leases[10], m.leases[11] = time.Minute, time.Minute
	_, c := serve(t, m)
	const service = "/v3electionpb.Election/"
	ask := &recipespb.LeaderRequest{Name: []byte("e")}
	if _, err := call[recipespb.LeaderResponse](t, t.Context(), c, service+"Leader", ask); fmt.Sprint(err) != errNoElectionLeader.Error() {
		t.Errorf("nobody is elected: %v", err)
	}
	watch, err := c.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true}, service+"Observe")
	if err != nil || watch.SendMsg(ask) != nil || watch.CloseSend() != nil {
		t.Fatal(err)
	}
	campaign := func(lease int64, value string) (*recipespb.CampaignResponse, error) {
		return call[recipespb.CampaignResponse](t, t.Context(), c, service+"Campaign", &recipespb.CampaignRequest{Name: []byte("e"), Lease: lease, Value: []byte(value)})
	}
	a, err := campaign(10, "one")
	if err != nil || a.Leader.Rev != 2 || a.Leader.Lease != 10 || string(a.Leader.Key) != "e/a" {
		t.Fatalf("%v, %v", a, err)
	}
	heard := func(want string) {
		t.Helper()
		l := &recipespb.LeaderResponse{}
		if err := watch.RecvMsg(l); err != nil || string(l.Kv.GetValue()) != want || l.Header.GetRevision() < l.Kv.ModRevision {
			t.Errorf("heard %v, %v; want %s", l, err, want)
		}
	}
	heard("one")
	next := make(chan error)
	go func() {
		_, err := campaign(11, "two")
		next <- err
	}()
	m.waitFor(t, 2)
	if _, err := call[recipespb.ProclaimResponse](t, t.Context(), c, service+"Proclaim", &recipespb.ProclaimRequest{Leader: a.Leader, Value: []byte("news")}); err != nil {
		t.Error(err)
	}
	heard("news")
	if l, err := call[recipespb.LeaderResponse](t, t.Context(), c, service+"Leader", ask); err != nil || string(l.Kv.Value) != "news" {
		t.Errorf("%v, %v", l, err)
	}
	if _, err := call[recipespb.ResignResponse](t, t.Context(), c, service+"Resign", &recipespb.ResignRequest{Leader: a.Leader}); err != nil {
		t.Error(err)
	}
	if err := <-next; err != nil {
		t.Error(err)
	}
	heard("two")
	if _, err := call[recipespb.ProclaimResponse](t, t.Context(), c, service+"Proclaim", &recipespb.ProclaimRequest{Leader: a.Leader}); fmt.Sprint(err) != errNotElected.Error() {
		t.Errorf("who has resigned goes on: %v", err)
	}
	if _, err := call[recipespb.ResignResponse](t, t.Context(), c, service+"Resign", &recipespb.ResignRequest{}); fmt.Sprint(err) != errNoLeaderKey.Error() {
		t.Error(err)
	}
}

// TestWaitingForALockOutlivesCompaction: who waits is not sent away because the leader has forgotten what it waited for.
func TestWaitingForALockOutlivesCompaction(t *testing.T) {
	m := newModel()
	m.leases[10], m.leases[11], m.forgotten = time.Minute, time.Minute, 3
	_, c := serve(t, m)
	first, err := lock(t, t.Context(), c, 10)
	if err != nil {
		t.Fatal(err)
	}
	got := make(chan error)
	go func() {
		_, err := lock(t, t.Context(), c, 11)
		got <- err
	}()
	m.waitFor(t, 2)
	if _, err := call[recipespb.UnlockResponse](t, t.Context(), c, "/v3lockpb.Lock/Unlock", &recipespb.UnlockRequest{Key: first.Key}); err != nil {
		t.Fatal(err)
	}
	if err := <-got; err != nil {
		t.Error(err)
	}
}

// TestLongCampaign: the lease of a call that brings none lasts as long as it waits; who loses a place meanwhile is not elected.
func TestLongCampaign(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel()
		m.leases[10], m.leases[11] = time.Hour, time.Hour
		s := New(Options{Store: m, Keyspace: 9, Cluster: clusterID, Member: memberID})
		defer s.Close()
		e := &electionService{server: s}
		if _, err := e.Campaign(t.Context(), &recipespb.CampaignRequest{Name: []byte("e"), Lease: 10}); err != nil {
			t.Fatal(err)
		}
		results := map[int64]chan error{11: make(chan error, 1), 0: make(chan error, 1)}
		for _, lease := range []int64{11, 0} {
			go func() {
				_, err := e.Campaign(t.Context(), &recipespb.CampaignRequest{Name: []byte("e"), Lease: lease})
				results[lease] <- err
			}()
			synctest.Wait()
		}
		time.Sleep(3 * implicitLeaseTTL)
		if n := m.renewals(); n < 6 {
			t.Errorf("%d renewals in the time of three leases", n)
		}
		for _, lease := range []kv.LeaseID{11, 10} {
			if _, err := s.ask(t.Context(), &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Revoke: lease}}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		if lost, won := <-results[11], <-results[0]; !errors.Is(lost, errNotElected) || won != nil {
			t.Errorf("whose lease has ended hears %v, the next one %v", lost, won)
		}
	})
}

func (m *model) renewals() (n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, q := range m.asked {
		if q.Lease != nil && len(q.Lease.Renew) > 0 {
			n++
		}
	}
	return n
}

// TestLongNames: what would make a key that is too long never gets to the store.
func TestLongNames(t *testing.T) {
	m := newModel()
	m.leases[10] = time.Minute
	_, c := serve(t, m)
	long := make([]byte, kv.KeyBytesMax-2)
	place := &recipespb.LeaderKey{Key: append(long, "/abcd"...), Rev: 2}
	for method, q := range map[string]any{
		"/v3lockpb.Lock/Lock":             &recipespb.LockRequest{Name: long, Lease: 10},
		"/v3lockpb.Lock/Unlock":           &recipespb.UnlockRequest{Key: place.Key},
		"/v3electionpb.Election/Campaign": &recipespb.CampaignRequest{Name: long, Lease: 10},
		"/v3electionpb.Election/Proclaim": &recipespb.ProclaimRequest{Leader: place},
		"/v3electionpb.Election/Resign":   &recipespb.ResignRequest{Leader: place},
		"/v3electionpb.Election/Leader":   &recipespb.LeaderRequest{Name: place.Key},
	} {
		if _, err := call[recipespb.LockResponse](t, t.Context(), c, method, q); grpcstatus.Code(err) != codes.InvalidArgument {
			t.Errorf("%s: %v", method, err)
		}
	}
}
