package api

import (
	"context"
	"fmt"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/kv"
)

// TestCancellationPrecedesProgress blocks the queue of a stream while a compaction cancels its watcher.
// The hub must not see the watcher as gone, because it could then report progress past lost events.
func TestCancellationPrecedesProgress(t *testing.T) {
	server, _ := serve(t, newModel())
	s, h := &watchStream{server: server}, server.hub
	removed := make(chan struct{})
	w := &watcher{stream: s, release: func() { close(removed) }}
	s.mu.Lock()
	done := start(func() error {
		s.handleFetchError(w, &kv.Error{Kind: kv.TooOld, Oldest: 5})
		return nil
	})
	<-removed
	time.Sleep(20 * time.Millisecond)
	if h.mu.TryLock() {
		h.mu.Unlock()
		t.Error("the hub can continue before the cancellation is queued")
	}
	s.mu.Unlock()
	if <-done; len(s.queue) != 1 || s.queue[0].compacted != 5 {
		t.Errorf("the queue is %v", s.queue)
	}
}

// TestLaterPageAtAnOlderReplica checks that a request without a revision never fails as being in the future.
func TestLaterPageAtAnOlderReplica(t *testing.T) {
	m := newModel()
	m.pageRows = 3
	_, conn := serve(t, storeFunc(func(ctx context.Context, q *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
		if q.Range != nil && q.Range.Revision != 0 {
			return nil, kv.Errorf(kv.Future, "the replica is behind")
		}
		return m.Ask(ctx, q)
	}))
	c, q := pb.NewKVClient(conn), &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Serializable: true}
	for i := range 10 {
		put(t, c, fmt.Sprint(i), "v")
	}
	if a, err := c.Range(t.Context(), q); err != nil || len(a.Kvs) != 10 || a.Header.Revision != 11 {
		t.Errorf("got %v, %v", a, err)
	}
	stream, err := c.RangeStream(t.Context(), q)
	for err == nil {
		_, err = stream.Recv()
	}
	wantError(t, "a stream", err, rpctypes.ErrGRPCNoLeader)
}

func TestMissingKeyspaceIsNoMissingKey(t *testing.T) {
	m := newModel()
	m.trouble(kv.Errorf(kv.NotFound, "keyspace 1 has been dropped"))
	if _, err := serveKV(t, m).Put(t.Context(), &pb.PutRequest{Key: []byte("k")}); grpcstatus.Code(err) != codes.Unavailable {
		t.Errorf("got %v", err)
	}
}

// TestDrainDropped has a caller that is exempt from authorization, so no change of the policy ends its watch.
func TestDrainDropped(t *testing.T) {
	s, conn := serve(t, newModel())
	l := listen(t, conn)
	l.create(&pb.WatchCreateRequest{Key: []byte("k")})
	s.DrainDropped(t.Context())
	wantError(t, "a watch", errorOf(l.Recv()), errDropped)
}
