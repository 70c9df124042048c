package etcdport

import (
	"context"
	"fmt"
	"io"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/etcdapi/recipespb"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/server"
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
	if _, err := server.AskAdmin(ctx, address, &kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Name: "etcd"}}); err != nil {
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
