package port

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/etcd/api/recipespb"
	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/server"
	"github.com/kvd-db/kvd/kv"
)

// TestNoCallSurvivesADrop drops the keyspace under every kind of long call. A watch must not fail with
// Unavailable, because etcd's client would resume it on the next keyspace.
func TestNoCallSurvivesADrop(t *testing.T) {
	address, conn := startWithEtcdPort(t, nil)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	store, leases := pb.NewKVClient(conn), pb.NewLeaseClient(conn)
	const keys = 24 // more than gRPC buffers for a stream
	for i := range keys {
		_, err := store.Put(ctx, &pb.PutRequest{Key: fmt.Append(nil, i), Value: make([]byte, 1<<20)})
		noError(t, err)
	}
	awaitKeys := func(want int64) {
		for ; ; time.Sleep(20 * time.Millisecond) {
			noError(t, ctx.Err())
			if a, err := store.Range(ctx, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, CountOnly: true}); err == nil && a.Count == want {
				return
			}
		}
	}
	lease, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 3600})
	noError(t, err)
	lock := func(lease int64) error {
		return conn.Invoke(ctx, "/v3lockpb.Lock/Lock", &recipespb.LockRequest{Name: []byte("lock"), Lease: lease}, &recipespb.LockResponse{})
	}
	noError(t, lock(lease.ID))
	waiter := make(chan error, 1)
	go func() { waiter <- lock(0) }()
	awaitKeys(keys + 2)

	// open starts a stream and receives one message. The result reads the stream to its end.
	open := func(method string, request, response any) func() error {
		stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: method == pb.Lease_LeaseKeepAlive_FullMethodName}, method)
		noError(t, err)
		noError(t, stream.SendMsg(request))
		noError(t, stream.RecvMsg(response))
		return func() (err error) {
			for err == nil {
				err = stream.RecvMsg(response)
			}
			return err
		}
	}
	create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}
	endless := map[string]func() error{
		"watch":      open(pb.Watch_Watch_FullMethodName, &pb.WatchRequest{RequestUnion: create}, &pb.WatchResponse{}),
		"keep-alive": open(pb.Lease_LeaseKeepAlive_FullMethodName, &pb.LeaseKeepAliveRequest{ID: lease.ID}, &pb.LeaseKeepAliveResponse{}),
	}
	others := map[string]func() error{
		"observe":  open("/v3electionpb.Election/Observe", &recipespb.LeaderRequest{Name: []byte("lock")}, &recipespb.LeaderResponse{}),
		"range":    open(pb.KV_RangeStream_FullMethodName, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}, &pb.RangeStreamResponse{}),
		"snapshot": open(pb.Maintenance_Snapshot_FullMethodName, &pb.SnapshotRequest{}, &pb.SnapshotResponse{}),
		"lock":     func() error { return <-waiter },
	}
	if _, err := new(server.AdminDialer).Ask(ctx, address, &kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Name: "etcd"}}); err != nil {
		t.Fatal(err)
	}
	awaitKeys(0)
	for name, end := range endless {
		if err := end(); status.Code(err) != codes.NotFound {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, end := range others {
		if err := end(); err == nil || err == io.EOF || ctx.Err() != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if a, err := leases.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: lease.ID}); err != nil || a.TTL != -1 {
		t.Errorf("the old lease in the new keyspace: %v, %v", a, err)
	}
}

// TestPortStaysClosedThroughADrop calls the port without a password throughout a drop, and after a
// second drop that the port first notices when its node restarts.
func TestPortStaysClosedThroughADrop(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	dir := t.TempDir()
	start := func() (node, port string, stop func()) {
		return startMember(t, func(o *host.Options) { o.Data = dir }, func(string) Options { return Options{PasswordCost: 4} })
	}
	ok := func(_ any, err error) {
		t.Helper()
		noError(t, err)
	}
	node, port, stop := start()
	conn := dial(t, port)
	auth := pb.NewAuthClient(conn)
	ok(auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: "root", Password: "secret"}))
	ok(auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}))
	ok(auth.AuthEnable(ctx, &pb.AuthEnableRequest{}))
	// awaitEmpty returns a session of root once that finds no key, and then writes one.
	awaitEmpty := func() context.Context {
		for ; ; time.Sleep(20 * time.Millisecond) {
			noError(t, ctx.Err())
			a, err := pb.NewAuthClient(conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: "root", Password: "secret"})
			if err != nil {
				continue
			}
			root := metadata.AppendToOutgoingContext(ctx, "token", a.Token)
			if a, err := pb.NewKVClient(conn).Range(root, &pb.RangeRequest{Key: []byte("k")}); err == nil && a.Count == 0 {
				ok(pb.NewKVClient(conn).Put(root, &pb.PutRequest{Key: []byte("k")}))
				return root
			}
		}
	}
	old := awaitEmpty()

	calling, stopCalling := context.WithCancel(ctx)
	var callers sync.WaitGroup
	defer callers.Wait()
	defer stopCalling()
	for method, request := range map[string]any{
		pb.KV_Put_FullMethodName:       &pb.PutRequest{Key: []byte("anonymous")},
		pb.KV_Range_FullMethodName:     &pb.RangeRequest{Key: []byte("k"), Serializable: true},
		pb.Auth_RoleAdd_FullMethodName: &pb.AuthRoleAddRequest{Name: "anonymous"},
	} {
		anonymous := dial(t, port)
		callers.Go(func() {
			for ; calling.Err() == nil; time.Sleep(time.Millisecond) {
				if anonymous.Invoke(calling, method, request, &pb.AuthRoleAddResponse{}, grpc.WaitForReady(true)) == nil {
					t.Errorf("%s succeeded without a password", method)
					return
				}
			}
		})
	}
	for restart := range 2 {
		dropAsRoot(ctx, t, node, "secret")
		if restart == 1 {
			stop()
			_, port, _ = start()
			conn = dial(t, port)
		}
		root := awaitEmpty()
		if _, err := pb.NewKVClient(conn).Put(old, &pb.PutRequest{Key: []byte("k")}); !errors.Is(err, rpctypes.ErrGRPCInvalidAuthToken) {
			t.Errorf("a put with a token of the dropped keyspace: %v", err)
		}
		if _, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("k")}); !errors.Is(err, rpctypes.ErrGRPCUserEmpty) {
			t.Errorf("a put without a password: %v", err)
		}
		old = root
		stopCalling()
	}
}
