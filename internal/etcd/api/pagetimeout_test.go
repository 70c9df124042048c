package api

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/kvd-db/kvd/kv"
)

// slowPages is a store that takes a fixed time for each page that has changes. Like the router, it gives
// a request without a deadline the default timeout.
type slowPages struct {
	*model
	takes time.Duration
}

func (s slowPages) Ask(ctx context.Context, q *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, kv.RequestTimeoutDefault)
		defer cancel()
	}
	a, err := s.model.Ask(ctx, q)
	if err == nil && len(a.Revisioned.Changes) > 0 && !sleep(ctx, s.takes) {
		return nil, kv.Errorf(kv.Timeout, "no response before the deadline")
	}
	return a, err
}

// TestSlowPagesArrive checks that a watcher gets its events if each page takes longer than the first
// timeout, both from the history and through the hub.
func TestSlowPagesArrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, l := New(Options{Store: slowPages{newModel(), 3 * kv.RequestTimeoutDefault}, Keyspace: 9}), bufconn.Listen(1<<16)
		defer s.Close()
		s.Serve(l)
		dial := func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }
		conn, err := grpc.NewClient("passthrough:///memory", grpc.WithContextDialer(dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		store := pb.NewKVClient(conn)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		put(t, store, "k", "past")
		stream, err := pb.NewWatchClient(conn).Watch(ctx)
		if err == nil {
			err = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 1}}})
		}
		for _, want := range []string{"past", "live"} {
			a := &pb.WatchResponse{}
			for err == nil && len(a.Events) == 0 {
				a, err = stream.Recv()
			}
			if err != nil || string(a.Events[0].Kv.Value) != want {
				t.Fatalf("got %v, %v; want the value %q", a, err, want)
			}
			synctest.Wait() // until the watcher is live
			put(t, store, "k", "live")
		}
	})
}
