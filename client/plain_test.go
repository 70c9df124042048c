package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// plain returns a gRPC client of one node, which does no routing of its own.
func (w *world) plain(t *testing.T, n int) kvpb.KVClient {
	t.Helper()
	conn, err := grpc.NewClient(w.nodes[n].listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return kvpb.NewKVClient(conn)
}

// TestPlainScan checks that every node serves KV.Scan, whichever node leads.
func TestPlainScan(t *testing.T) {
	w := newWorld(t, 3)
	db, ctx := w.open(t), t.Context()
	key := func(i int) []byte { return fmt.Appendf(nil, "k-%02d", i) }
	for _, ks := range keyspaces(t, db) {
		for i := range 24 {
			if _, err := db.In(ks).Put(ctx, key(i), key(i)); err != nil {
				t.Fatal(err)
			}
		}
		for n := range w.nodes {
			c := w.plain(t, n)
			pairs, at := pages(t, c, &kvpb.ScanRequest{Keyspace: ks, Start: key(0), End: key(99), Reverse: true, Limit: 20})
			if len(pairs) != 20 || string(pairs[0].GetKey()) != string(key(23)) || at == 0 {
				t.Errorf("a scan of %s at node %d: %v, at %d", ks, n, pairs, at)
			}
			count := &kvpb.ScanRequest{Keyspace: ks, Start: key(0), End: key(99), CountOnly: true}
			if p, err := firstPage(t, c, count); p.GetCount() != 24 {
				t.Errorf("a count of %s at node %d: %v, %v", ks, n, p, err)
			}
		}
	}
	for want, q := range map[codes.Code]*kvpb.ScanRequest{
		codes.InvalidArgument: {Limit: -1},
		codes.NotFound:        {KeyspaceId: 1000},
	} {
		if _, err := firstPage(t, w.plain(t, 0), q); status.Code(err) != want || !wire.Answered(err) {
			t.Errorf("%v: %v", q, err)
		}
	}
}

func firstPage(t *testing.T, c kvpb.KVClient, q *kvpb.ScanRequest) (*kvpb.ScanPage, error) {
	t.Helper()
	return must[kvpb.KV_ScanClient](t)(c.Scan(t.Context(), q)).Recv()
}

func pages(t *testing.T, c kvpb.KVClient, q *kvpb.ScanRequest) ([]*kvpb.Pair, uint64) {
	t.Helper()
	stream := must[grpc.ServerStreamingClient[kvpb.ScanPage]](t)(c.Scan(t.Context(), q))
	var pairs []*kvpb.Pair
	var at uint64
	for {
		p, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return pairs, at
		}
		if err != nil {
			t.Fatal(err)
		}
		pairs, at = append(pairs, p.GetPairs()...), p.GetTimestamp()
	}
}

func contextSoon(t *testing.T) (context.Context, context.CancelFunc) {
	return context.WithTimeout(t.Context(), 100*time.Millisecond)
}

// TestAdminIsPassedOn: node 1 leads the core; every other node passes the question on, once.
func TestAdminIsPassedOn(t *testing.T) {
	w := newWorld(t, 3)
	for _, n := range w.nodes {
		conn, err := grpc.NewClient(n.listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		a := kvpb.NewAdminClient(conn)
		must[*kvpb.CreateKeyspaceResponse](t)(a.CreateKeyspace(t.Context(), &kvpb.CreateKeyspaceRequest{Name: fmt.Sprint(n.id), Scheme: uint32(kv.SchemeRange)}))
		_, err = a.CreateKeyspace(t.Context(), &kvpb.CreateKeyspaceRequest{Name: fmt.Sprint(n.id), Scheme: uint32(kv.SchemeRange)})
		if status.Code(err) != codes.AlreadyExists {
			t.Errorf("node %d: %v", n.id, err)
		}
		if _, err := a.Join(t.Context(), &kvpb.JoinRequest{}); wire.FromStatus(err).Kind != kv.Invalid {
			t.Errorf("node %d: %v", n.id, err)
		}
	}
	c := w.open(t)
	if got := must[[]kv.Keyspace](t)(c.Admin().Keyspaces(t.Context())); len(got) != 4 {
		t.Errorf("%v", got)
	}
}
