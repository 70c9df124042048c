package api

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/kv"
)

// TestMembers: every node that serves the keyspace is named.
func TestMembers(t *testing.T) {
	m := newModel()
	m.endpoints = []kv.Endpoint{{Node: 3, URL: "http://there:2379"}, {Node: 5, URL: "http://forgotten:2379"}}
	s, c := serve(t, m)
	for end := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		a, err := pb.NewClusterClient(c).MemberList(t.Context(), &pb.MemberListRequest{})
		if err != nil {
			t.Fatal(err)
		}
		if len(a.Members) < 2 && time.Now().Before(end) {
			continue // it has not announced itself yet
		}
		want := fmt.Sprintf("2 node2 [http://here:7400] [%s], 3 node3 [http://there:7400] [http://there:2379], ", s.options.URL)
		got := ""
		for _, x := range a.Members {
			got += fmt.Sprintf("%d %s %v %v, ", x.ID, x.Name, x.PeerURLs, x.ClientURLs)
		}
		if got != want {
			t.Errorf("the members are %s; want %s", got, want)
		}
		break
	}
	if _, err := pb.NewClusterClient(c).MemberAdd(t.Context(), &pb.MemberAddRequest{PeerURLs: []string{"http://new:7400"}}); grpcstatus.Code(err) != codes.Unimplemented {
		t.Errorf("a member is added without Options.Membership: %v", err)
	}
}

func TestMaintenance(t *testing.T) {
	m := newModel()
	s, conn := serve(t, m)
	c := pb.NewMaintenanceClient(conn)
	put(t, pb.NewKVClient(conn), "k", "v")
	a, err := c.Status(t.Context(), &pb.StatusRequest{})
	if err != nil || a.Leader != 1 || a.DbSize != 2000 || a.DbSizeInUse != 1000 || a.RaftTerm != 3 || a.RaftIndex != 102 || !strings.HasPrefix(a.Version, "3.") || a.Header.Revision != 2 {
		t.Errorf("%v, %v", a, err)
	}
	h, err := c.HashKV(t.Context(), &pb.HashKVRequest{})
	if err != nil || h.Hash == 0 || h.HashRevision != 2 {
		t.Errorf("%v, %v", h, err)
	}
	if old, err := c.HashKV(t.Context(), &pb.HashKVRequest{Revision: 1}); err != nil || old.Hash == h.Hash || old.HashRevision != 1 {
		t.Errorf("%v, %v", old, err)
	}
	m.lag(2) // the replica here is slower than what its clients have heard of
	if late, err := c.HashKV(t.Context(), &pb.HashKVRequest{Revision: 2}); err != nil || late.Hash != h.Hash {
		t.Errorf("%v, %v", late, err)
	}
	if _, err := c.HashKV(t.Context(), &pb.HashKVRequest{Revision: 3}); fmt.Sprint(err) != rpctypes.ErrGRPCFutureRev.Error() {
		t.Errorf("the future has a digest: %v", err)
	}
	if all, err := c.Alarm(t.Context(), &pb.AlarmRequest{}); err != nil || len(all.Alarms) != 0 || all.Header.ClusterId != clusterID {
		t.Errorf("%v, %v", all, err)
	}
	if _, err := c.Defragment(t.Context(), &pb.DefragmentRequest{}); err != nil {
		t.Error(err)
	}
	var moved kv.NodeID
	s.options.MoveLeader = func(_ context.Context, to kv.NodeID) *kv.Error { moved = to; return nil }
	if _, err := c.MoveLeader(t.Context(), &pb.MoveLeaderRequest{TargetID: 2}); fmt.Sprint(err) != rpctypes.ErrGRPCNotLeader.Error() || moved != 0 {
		t.Errorf("another node than the leader moves leaders: %v", err)
	}
	auth := pb.NewAuthClient(conn)
	if a, err := auth.AuthStatus(t.Context(), &pb.AuthStatusRequest{}); err != nil || a.Enabled {
		t.Errorf("%v, %v", a, err)
	}
	if _, err := auth.Authenticate(t.Context(), &pb.AuthenticateRequest{Name: "root"}); fmt.Sprint(err) != rpctypes.ErrGRPCAuthNotEnabled.Error() {
		t.Error(err)
	}
}

func TestMoveLeaderWaitsForTheTarget(t *testing.T) {
	m := newModel()
	var leader atomic.Uint64
	leader.Store(memberID)
	s, conn := serve(t, storeFunc(func(ctx context.Context, q *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
		a, err := m.Ask(ctx, q)
		if err == nil && q.State != nil {
			a.Revisioned.State.Leader = kv.NodeID(leader.Load())
		}
		return a, err
	}))
	s.options.MoveLeader = func(_ context.Context, to kv.NodeID) *kv.Error {
		time.AfterFunc(3*memberPollEvery, func() { leader.Store(uint64(to)) })
		return nil
	}
	var kept atomic.Bool
	s.options.KeepLeader = func(_ context.Context, on kv.NodeID) *kv.Error {
		kept.Store(on == 3 && leader.Load() == 3)
		return nil
	}
	if _, err := pb.NewMaintenanceClient(conn).MoveLeader(t.Context(), &pb.MoveLeaderRequest{TargetID: 3}); err != nil || !kept.Load() {
		t.Errorf("the call returned %v while node %d led", err, leader.Load())
	}
}

// TestHTTP: what probes ask, on the port of gRPC.
func TestHTTP(t *testing.T) {
	m := newModel()
	m.leases[10] = time.Minute
	s, conn := serve(t, m)
	if _, err := lock(t, t.Context(), conn, 10); err != nil {
		t.Fatal(err)
	}
	ask := func(path string) string {
		r, err := http.Get(s.options.URL + path)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		b, err := io.ReadAll(r.Body)
		return fmt.Sprint(r.StatusCode, " ", string(b), " ", err)
	}
	for path, want := range map[string]string{
		"/version": `200 {"etcdserver":"3.7.3","etcdcluster":"3.7.0","storage":"3.7.0"} <nil>`,
		"/health":  `200 {"health":"true","reason":""} <nil>`,
		"/livez":   "200 ok\n <nil>", "/readyz?verbose": "200 [+]data_corruption ok\n[+]serializable_read ok\n[+]linearizable_read ok\n[+]non_learner ok\nok\n <nil>",
	} {
		if got := ask(path); got != want {
			t.Errorf("%s: %q, want %q", path, got, want)
		}
	}
	for _, want := range []string{`grpc_server_started_total{grpc_method="Lock",grpc_service="v3lockpb.Lock",grpc_type="unary"} 1`, "etcd_server_has_leader 1\n", "etcd_mvcc_db_total_size_in_bytes 2000\n", "process_resident_memory_bytes ", "etcd_debugging_mvcc_watcher_total 0\n"} {
		if got := ask("/metrics"); !strings.Contains(got, want) {
			t.Errorf("/metrics lacks %q: %s", want, got)
		}
	}
	m.trouble(kv.Errorf(kv.Unavailable, "there is no leader"))
	for path, want := range map[string]string{
		"/health": `503 {"health":"false","reason":"RANGE ERROR:there is no leader"} <nil>`,
		"/livez":  "503 [-]serializable_read failed: there is no leader\n <nil>",
	} {
		if got := ask(path); got != want {
			t.Errorf("%s: %q, want %q", path, got, want)
		}
	}
}
