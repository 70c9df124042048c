package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"

	"github.com/kvd-db/kvd/kv"
)

func TestLeases(t *testing.T) {
	m := newModel()
	_, conn := serve(t, m)
	c, l := pb.NewKVClient(conn), pb.NewLeaseClient(conn)
	g, err := l.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: 7, TTL: 40})
	if err != nil || g.ID != 7 || g.TTL != 40 || g.Header.Revision != 1 {
		t.Fatalf("%v, %v", g, err)
	}
	if _, err := c.Put(t.Context(), &pb.PutRequest{Key: []byte("k"), Lease: 7}); err != nil {
		t.Fatal(err)
	}
	if a, err := l.LeaseTimeToLive(t.Context(), &pb.LeaseTimeToLiveRequest{ID: 7, Keys: true}); err != nil || a.TTL != 30 || a.GrantedTTL != 40 || fmt.Sprintf("%s", a.Keys) != "[k]" {
		t.Errorf("%v, %v", a, err)
	}
	if a, err := l.LeaseTimeToLive(t.Context(), &pb.LeaseTimeToLiveRequest{ID: 8}); err != nil || a.TTL != -1 || a.ID != 8 {
		t.Errorf("%v, %v", a, err)
	}
	if a, err := l.LeaseLeases(t.Context(), &pb.LeaseLeasesRequest{}); err != nil || len(a.Leases) != 1 || a.Leases[0].ID != 7 {
		t.Errorf("%v, %v", a, err)
	}
	for i, x := range []struct {
		call func() (any, error)
		want error
	}{
		{func() (any, error) { return l.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: 7, TTL: 40}) }, rpctypes.ErrGRPCLeaseExist},
		{func() (any, error) { return l.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: 9_000_000_001}) }, rpctypes.ErrGRPCLeaseTTLTooLarge},
		{func() (any, error) { return l.LeaseRevoke(t.Context(), &pb.LeaseRevokeRequest{ID: 9}) }, rpctypes.ErrGRPCLeaseNotFound},
		{func() (any, error) { return l.LeaseRevoke(t.Context(), &pb.LeaseRevokeRequest{}) }, rpctypes.ErrGRPCLeaseNotFound},
		{func() (any, error) { return l.LeaseRevoke(t.Context(), &pb.LeaseRevokeRequest{ID: 7}) }, nil},
	} {
		if _, err := x.call(); fmt.Sprint(err) != fmt.Sprint(x.want) {
			t.Errorf("request %d: %v, want %v", i, err, x.want)
		}
	}
	if a, err := c.Range(t.Context(), &pb.RangeRequest{Key: []byte("k")}); err != nil || a.Count != 0 {
		t.Errorf("the key has outlived its lease: %v, %v", a, err)
	}
}

// TestRenewalsGoTogether: each lease has its answer, in order, and the store has far fewer questions.
func TestRenewalsGoTogether(t *testing.T) {
	const leases = 3000
	m := newModel()
	_, conn := serve(t, m)
	l := pb.NewLeaseClient(conn)
	if _, err := l.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: 5, TTL: 40}); err != nil {
		t.Fatal(err)
	}
	s, err := l.LeaseKeepAlive(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	sent := make(chan error, 1)
	go func() {
		for i := range leases {
			if err := s.Send(&pb.LeaseKeepAliveRequest{ID: int64(i)}); err != nil {
				sent <- err
				return
			}
		}
		sent <- s.CloseSend()
	}()
	for i := range leases {
		a, err := s.Recv()
		if err != nil {
			t.Fatal(err)
		}
		if want := map[bool]int64{true: 40}[i == 5]; a.ID != int64(i) || a.TTL != want || a.Header.RaftTerm == 0 {
			t.Fatalf("answer %d is %v", i, a)
		}
	}
	if _, err := s.Recv(); !errors.Is(err, io.EOF) || <-sent != nil {
		t.Errorf("the stream ends with %v", err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if n := len(m.asked); n > leases/4 {
		t.Errorf("%d questions for %d renewals", n, leases)
	}
}

// TestRenewalWithoutLeader: the client hears that it has to try elsewhere.
func TestRenewalWithoutLeader(t *testing.T) {
	m := newModel()
	_, conn := serve(t, m)
	s, err := pb.NewLeaseClient(conn).LeaseKeepAlive(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	m.trouble(kv.Errorf(kv.Unavailable, "there is no leader"))
	if err := s.Send(&pb.LeaseKeepAliveRequest{ID: 5}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Recv(); fmt.Sprint(err) != rpctypes.ErrGRPCNoLeader.Error() {
		t.Error(err)
	}
}

// TestRenewalsOutliveSilence: when the leader is paused, renewals go to the next one, and those that come meanwhile with them.
func TestRenewalsOutliveSilence(t *testing.T) {
	m := newModel()
	m.silent = 2
	m.leases[5], m.leases[6] = time.Minute, time.Minute
	_, conn := serve(t, m)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	for id := range int64(2) {
		s, err := pb.NewLeaseClient(conn).LeaseKeepAlive(ctx)
		if err != nil || s.Send(&pb.LeaseKeepAliveRequest{ID: 5 + id}) != nil {
			t.Fatal(err)
		}
		defer func() {
			if a, err := s.Recv(); err != nil || a.ID != 5+id || a.TTL != 60 {
				t.Errorf("lease %d: %v, %v", 5+id, a, err)
			}
		}()
	}
}

// TestIdleLeaseStreamInsistsOnLeader: it is sent away even if its client has nothing to renew. Others stay.
func TestIdleLeaseStreamInsistsOnLeader(t *testing.T) {
	m := newModel()
	m.trouble(kv.Errorf(kv.Unavailable, "there is no leader"))
	_, conn := serveWith(t, m, nil, 50*time.Millisecond)
	ctx, cancel := context.WithTimeout(t.Context(), kv.RequestTimeoutDefault/2)
	defer cancel()
	patient, err := pb.NewLeaseClient(conn).LeaseKeepAlive(ctx)
	if err != nil {
		t.Fatal(err)
	}
	s, err := pb.NewLeaseClient(conn).LeaseKeepAlive(metadata.AppendToOutgoingContext(ctx, rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataHasLeader))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Recv(); fmt.Sprint(err) != rpctypes.ErrGRPCNoLeader.Error() {
		t.Error(err)
	}
	if err := patient.CloseSend(); err != nil {
		t.Fatal(err)
	}
	if _, err := patient.Recv(); !errors.Is(err, io.EOF) {
		t.Errorf("the other stream ended with %v", err)
	}
}
