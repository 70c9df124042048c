package server

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/internal/server/api"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// kvService implements the gRPC service KV.
type kvService struct {
	kvpb.UnimplementedKVServer
	server *Server
}

// Stream serves batched requests. It is the fast path for clients that connect with gRPC.
func (svc *kvService) Stream(s kvpb.KV_StreamServer) error {
	e := streamOrigin{peer: certs.PeerOfCall(s.Context()), caller: svc.server.guard.CallerOf(s.Context())}
	if p, ok := peer.FromContext(s.Context()); ok {
		e.from = p.Addr
	}
	_, err := serve(svc.server, &grpcTransport{stream: s}, e) // gRPC unblocks Recv when this handler returns
	if err != nil {
		return wire.Status(err)
	}
	return s.Context().Err() // nil if the client closed its side
}

// grpcTransport carries batches over a KV.Stream call.
type grpcTransport struct {
	stream kvpb.KV_StreamServer
	reply  kvpb.ReplyBatch
}

func (g *grpcTransport) Recv(m meter) ([]byte, error) {
	port := m.stream.server.port
	if port.Budget == nil {
		batch, err := g.stream.Recv()
		return batch.GetFrames(), err
	}
	var batch kvpb.OpBatch
	var refusal *kv.Error // ends the stream, because gRPC cannot skip a message
	err := port.Receive(g.stream.Context(), &batch, func(bytes int) *kv.Error {
		if bytes > memory.LongBodyBytes {
			m.stream.receiver.upload.began = time.Now()
			refusal = port.Queue(m.ended, bytes, func(ctx context.Context) *kv.Error { return m.wait(ctx, bytes) })
		}
		return refusal
	})
	if refusal != nil {
		return nil, refusal
	}
	return batch.GetFrames(), err
}

func (g *grpcTransport) Send(batch []byte) error {
	g.reply.Frames = batch // reusable, because Send encodes it before returning
	return g.stream.Send(&g.reply)
}

// keyspaceToScan looks up the keyspace of a scan. It fails if the keyspace is revisioned, lacks the
// ID that m requires, or was created after the scan's timestamp.
func (svc *kvService) keyspaceToScan(ctx context.Context, m *kvpb.ScanRequest) (ks kv.Keyspace, err *kv.Error) {
	name := cmp.Or(m.GetKeyspace(), client.KeyspaceDefault)
	if id := kv.KeyspaceID(m.GetKeyspaceId()); id != 0 {
		ks, err = api.KeyspaceWithID(ctx, svc.server.router, name, id)
	} else {
		ks, err = svc.server.router.OrdinaryKeyspace(ctx, name)
	}
	return ks, cmp.Or(err, ks.CheckReadAt(kv.Timestamp(m.GetTimestamp())))
}

func pairMessage(ks kv.Keyspace, r *kv.Row) *kvpb.Pair {
	return &kvpb.Pair{Key: ks.UserKey(r.Key), Value: r.Value, Version: uint64(r.Version)}
}

// Scan streams or counts the keys in a range. It routes the request to the right nodes.
func (svc *kvService) Scan(m *kvpb.ScanRequest, out kvpb.KV_ScanServer) error {
	ctx := out.Context()
	if m.GetKeyspace() == kv.KeyspaceExpiry {
		if err := svc.server.admitOldCall(ctx, kv.Invalid); err != nil {
			return wire.Status(err)
		}
	}
	ks, err := svc.keyspaceToScan(ctx, m)
	if err != nil {
		return wire.Status(err)
	}
	if m.GetLimit() < 0 {
		return wire.Status(kv.Errorf(kv.Invalid, "limit must not be negative, got %d", m.GetLimit()))
	}
	from := router.From{
		At:    kv.Timestamp(m.GetTimestamp()),
		Stale: kv.Stale{Follower: m.GetFollower(), NotBefore: kv.Timestamp(m.GetNotBefore())},
	}
	q := router.ScanQuery{
		Keyspace: ks, Start: m.GetStart(), End: m.GetEnd(), From: from,
		Reverse: m.GetReverse(), KeysOnly: m.GetKeysOnly(), Limit: int(m.GetLimit()),
	}
	if caller := svc.server.guard.CallerOf(ctx); wholeIndex(m) && !caller.Rights().All() {
		return svc.scanEntries(q, caller, out)
	}
	p, err := svc.permit(ctx, &kv.Request{Scan: &kv.Scan{Span: q.Spans()[0]}}) // one hash bucket stands for all
	if err != nil {
		return wire.Status(err)
	}
	ctx, out = p.client.Context(ctx), checkedPages{out, p}
	if m.GetCountOnly() {
		n, at, err := svc.server.router.Count(ctx, q)
		p.done(&kv.Response{Count: n, Timestamp: at}, err)
		if err != nil {
			return wire.Status(err)
		}
		return out.Send(&kvpb.ScanPage{Count: n, Timestamp: uint64(at), KeyspaceId: uint32(ks.ID)})
	}
	p.done(nil, nil) // the pages are metered as they are sent
	return sendPages(svc.server.router.Scan(ctx, q), ks, out)
}

// checkedPages wraps a scan's stream, and fails the scan once its grant is revoked.
type checkedPages struct {
	kvpb.KV_ScanServer
	permitted permitted
}

func (c checkedPages) Send(page *kvpb.ScanPage) error {
	if err := c.permitted.recheck(); err != nil {
		return wire.Status(err)
	}
	sent := 0
	for _, p := range page.Pairs {
		sent += len(p.Key) + len(p.Value)
	}
	c.permitted.client.Sent(c.permitted.keyspace, sent)
	return c.KV_ScanServer.Send(page)
}

// sendPages sends the rows of a scan in messages of about wire.BatchBytes. It always sends at least
// one message.
func sendPages(s *router.Scan, ks kv.Keyspace, out kvpb.KV_ScanServer) error {
	defer s.Close()
	page, n := &kvpb.ScanPage{KeyspaceId: uint32(ks.ID)}, 0
	for {
		row, ok, err := s.Next()
		if err != nil {
			return wire.Status(err)
		}
		if !ok {
			page.Timestamp = uint64(s.Timestamp())
			return out.Send(page)
		}
		page.Pairs = append(page.Pairs, pairMessage(ks, &row))
		n += len(row.Key) + len(row.Value)
		if n >= wire.BatchBytes {
			page.Timestamp = uint64(s.Timestamp())
			if err := out.Send(page); err != nil {
				return err
			}
			page, n = &kvpb.ScanPage{KeyspaceId: uint32(ks.ID)}, 0
		}
	}
}
