package router

import (
	"context"
	"log/slog"
	"net"
	"testing"

	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// failingRanges fails each deletion with the next kind.
type failingRanges struct {
	apipb.UnimplementedRangesServer
	kvpb.UnimplementedAdminServer
	kinds chan kv.Kind
}

func (failingRanges) Topology(context.Context, *kvpb.TopologyRequest) (*kvpb.TopologyResponse, error) {
	return &kvpb.TopologyResponse{ClusterId: 1}, nil
}

func (s failingRanges) DeleteBatch(context.Context, *apipb.DeleteBatchRequest) (*apipb.DeleteBatchResponse, error) {
	return nil, wire.Status(kv.Errorf(<-s.kinds, "as scripted"))
}

// A caller takes any other kind to mean that its count of deleted keys is complete.
func TestDeletionStaysAmbiguousAfterALostResponse(t *testing.T) {
	port, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	node, server := failingRanges{kinds: make(chan kv.Kind, 3)}, grpc.NewServer(wire.ServerOptions()...)
	apipb.RegisterRangesServer(server, node)
	kvpb.RegisterAdminServer(server, node)
	go server.Serve(port)
	defer server.Stop()
	r := New(Config{Seeds: []string{port.Addr().String()}, Log: slog.New(slog.DiscardHandler)})
	defer r.Close()

	expect := func(want kv.Kind, kinds ...kv.Kind) {
		t.Helper()
		for _, k := range kinds {
			node.kinds <- k
		}
		_, err := r.DeleteBatch(t.Context(), kv.Keyspace{ID: 1, Scheme: kv.SchemeRange}, []byte("a"), nil)
		if err == nil || err.Kind != want {
			t.Fatalf("after %v: got %v, want %v", kinds, err, want)
		}
	}
	for _, last := range []kv.Kind{kv.Denied, kv.DiskFull} {
		expect(kv.Ambiguous, kv.Timeout, kv.Unavailable, last)
		expect(kv.Ambiguous, kv.Ambiguous, last)
		expect(last, kv.Unavailable, last)
		expect(last, kv.Ambiguous, kv.Aborted, last)
	}
	expect(kv.NotFound, kv.Ambiguous, kv.NotFound)
}
