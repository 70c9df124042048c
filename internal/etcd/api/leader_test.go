package api

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/kv"
)

// modelReplica is a replica with a state of its own.
type modelReplica struct {
	*model
	leader atomic.Uint64
}

func (r *modelReplica) Leader(context.Context) (kv.NodeID, bool) {
	return kv.NodeID(r.leader.Load()), true
}

// stalled is a store whose leader holds the chosen requests until release is closed. Like the
// router, it reports a write that is canceled meanwhile as ambiguous.
type stalled struct {
	*model
	holds   func(*kv.RevisionedRequest) bool
	held    chan struct{} // one for each request, except probes
	release chan struct{}
}

func newStalled(holds func(*kv.RevisionedRequest) bool) *stalled {
	return &stalled{model: newModel(), holds: holds, held: make(chan struct{}, 100), release: make(chan struct{})}
}

func (s *stalled) Ask(ctx context.Context, q *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
	if !s.holds(q) {
		return s.model.Ask(ctx, q)
	}
	if q.State == nil {
		s.held <- struct{}{}
	}
	select {
	case <-s.release:
		return s.model.Ask(ctx, q)
	case <-ctx.Done():
	}
	if q.Writes() {
		return nil, kv.Errorf(kv.Ambiguous, "it was sent")
	}
	return nil, kv.Errorf(kv.Canceled, "the context was canceled")
}

func requireLeader(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return metadata.AppendToOutgoingContext(ctx, rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataHasLeader)
}

// start runs a call in the background.
func start(call func() error) <-chan error {
	ended := make(chan error, 1)
	go func() { ended <- call() }()
	return ended
}

func errorOf[T any](_ T, err error) error { return err }

func wantError(t *testing.T, what string, got, want error) {
	t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("%s ended with %v, want %v", what, got, want)
	}
}

func TestCallsInFlightWhenLeaderIsLost(t *testing.T) {
	m := newStalled(func(q *kv.RevisionedRequest) bool { return q.Transaction == nil || len(q.Transaction.Compares) == 0 }) // a lock gets its key
	m.leases[10] = time.Minute
	replica := &modelReplica{model: newModel()}
	replica.leader.Store(1)
	_, conn := serveWith(t, m, replica, 50*time.Millisecond)
	ctx, keys, leases := requireLeader(t), pb.NewKVClient(conn), pb.NewLeaseClient(conn)
	write := func() error { return errorOf(keys.Put(ctx, &pb.PutRequest{Key: []byte("a")})) }
	renew := func() error {
		s, err := leases.LeaseKeepAlive(ctx)
		if err != nil {
			return err
		}
		return errors.Join(s.Send(&pb.LeaseKeepAliveRequest{ID: 10}), errorOf(s.Recv()))
	}
	calls := []struct {
		name  string
		ended <-chan error
		want  error
	}{
		{"a read", start(func() error { return errorOf(keys.Range(ctx, &pb.RangeRequest{Key: []byte("a")})) }), rpctypes.ErrGRPCNoLeader},
		{"a put", start(write), rpctypes.ErrGRPCTimeoutDueToLeaderFail},
		{"a grant", start(func() error { return errorOf(leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 9})) }), errLeaderFailed},
		{"a lock", start(func() error { return errorOf(lock(t, ctx, conn, 10)) }), errStillQueued},
		{"a renewal", start(renew), rpctypes.ErrGRPCNoLeader},
	}
	for range calls {
		<-m.held
	}
	replica.leader.Store(0)
	for _, c := range calls {
		wantError(t, c.name, <-c.ended, c.want)
	}
	wantError(t, "a new put", write(), rpctypes.ErrGRPCNoLeader)
	close(m.release)
	for write() != nil && ctx.Err() == nil {
		time.Sleep(time.Millisecond)
	}
	wantError(t, "a put after the outage", write(), nil)
}

func TestSlowLeaderIsNotLost(t *testing.T) {
	const lostAfter = 20 * time.Millisecond
	m := newStalled(func(*kv.RevisionedRequest) bool { return true })
	replica := &modelReplica{model: newModel()}
	replica.leader.Store(3)
	_, conn := serveWith(t, m, replica, lostAfter)
	ctx := requireLeader(t)
	written := start(func() error { return errorOf(pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("a")})) })
	<-m.held
	// Status waits for the leader much longer than lostAfter before it turns to the replica.
	if s, err := pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{}); err != nil || s.Leader != 3 || len(s.Errors) > 0 {
		t.Errorf("the status is %v, %v", s, err)
	}
	close(m.release)
	wantError(t, "the put", <-written, nil)
}

func TestNodeWithoutReplicaKeepsLastState(t *testing.T) {
	m := newModel()
	s, conn := serveWith(t, m, nil, 50*time.Millisecond)
	for s.leader.state.Load() == nil {
		time.Sleep(time.Millisecond)
	}
	m.trouble(kv.Errorf(kv.Unavailable, "there is no leader"))
	<-s.leader.lost.signal().Done()
	if a, err := pb.NewMaintenanceClient(conn).Status(t.Context(), &pb.StatusRequest{}); err != nil || a.Leader != 0 || len(a.Errors) != 1 || a.DbSize != 2000 {
		t.Errorf("the status is %v, %v", a, err)
	}
}

func TestDrain(t *testing.T) {
	m := newStalled(func(q *kv.RevisionedRequest) bool { return q.Compact != nil })
	m.leases[10], m.leases[11] = time.Minute, time.Minute
	s, conn := serve(t, m)
	ctx := t.Context()
	wantError(t, "the first lock", errorOf(lock(t, ctx, conn, 10)), nil)
	waiter := start(func() error { return errorOf(lock(t, ctx, conn, 11)) })
	m.waitFor(t, 2)
	watch := listen(t, conn)
	watch.create(&pb.WatchCreateRequest{Key: []byte("a")})
	write := start(func() error { return errorOf(pb.NewKVClient(conn).Compact(ctx, &pb.CompactionRequest{Revision: 2})) })
	<-m.held
	drained := start(func() error { s.Drain(ctx); return nil })
	wantError(t, "the watch", errorOf(watch.Recv()), rpctypes.ErrGRPCStopped)
	wantError(t, "the wait for a lock", <-waiter, rpctypes.ErrGRPCStopped)
	m.waitFor(t, 1) // the waiter has left the queue
	if len(drained) > 0 {
		t.Error("Drain has returned with a write in flight")
	}
	close(m.release)
	wantError(t, "the write in flight", <-write, nil)
	<-drained
}

func TestCallsWaitForFirstPolicy(t *testing.T) {
	g := &guarded{T: t, ctx: t.Context(), model: newModel()}
	g.server = New(Options{Store: g.model, Keyspace: 9, Cluster: clusterID, Member: memberID, Guard: access.NewGuard(false)})
	t.Cleanup(g.server.Close)
	app, stranger := g.dial("app"), g.dial("stranger")
	allowed := start(func() error { return errorOf(pb.NewKVClient(app).Put(g.ctx, &pb.PutRequest{Key: []byte("w/a")})) })
	forAdmins := start(func() error { return errorOf(pb.NewMaintenanceClient(app).Defragment(g.ctx, &pb.DefragmentRequest{})) })
	unknown := start(func() error { return errorOf(pb.NewKVClient(stranger).Put(g.ctx, &pb.PutRequest{Key: []byte("w/a")})) })
	time.Sleep(100 * time.Millisecond) // if the calls come later, they get the same results
	g.grant("w/")
	wantError(t, "a user's put", <-allowed, nil)
	g.denied(nil, <-forAdmins)
	if err := <-unknown; grpcstatus.Code(err) != codes.PermissionDenied {
		t.Errorf("a stranger's put ended with %v", err)
	}
}
