package server

import (
	"cmp"
	"context"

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

// kvService implements the gRPC service KV. All methods except Stream route the request to the
// right node.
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

// Get reads one key.
func (svc *kvService) Get(ctx context.Context, m *kvpb.GetRequest) (*kvpb.GetResponse, error) {
	ks, err := svc.keyspaceToRead(ctx, m, m.GetKey())
	if err != nil {
		return nil, wire.Status(err)
	}
	c := svc.server.router.NewCall()
	defer c.Release()
	c.Keys[0] = ks.FullKey(m.GetKey())
	c.ReadOne(from(m), m.GetStamped())
	p, err := svc.permit(ctx, &c.Op.Request)
	if err != nil {
		return nil, wire.Status(err)
	}
	a, err := p.review(c.Do(p.client.Context(ctx)))
	if err != nil {
		return nil, wire.Status(err)
	}
	answer := &kvpb.GetResponse{Timestamp: uint64(a.Timestamp), KeyspaceId: uint32(ks.ID)}
	if m.GetStamped() || m.GetTimestamp() != 0 || m.GetNotBefore() != 0 {
		answer.ReadTimestamp = answer.Timestamp
	}
	if len(a.Rows) > 0 {
		answer.Found, answer.Pair = true, pairMessage(ks, &a.Rows[0])
	}
	return answer, nil
}

// readOptions is implemented by the messages that select the timestamp and staleness of a read.
type readOptions interface {
	GetTimestamp() uint64
	GetFollower() bool
	GetNotBefore() uint64
}

func from(m readOptions) router.From {
	return router.From{
		At:    kv.Timestamp(m.GetTimestamp()),
		Stale: kv.Stale{Follower: m.GetFollower(), NotBefore: kv.Timestamp(m.GetNotBefore())},
	}
}

// keyspace validates the given user keys and looks up the keyspace, which must not be revisioned.
func (svc *kvService) keyspace(ctx context.Context, name string, keys ...[]byte) (kv.Keyspace, *kv.Error) {
	for _, k := range keys {
		if err := checkUserKey(k); err != nil {
			return kv.Keyspace{}, err
		}
	}
	return svc.server.router.OrdinaryKeyspace(ctx, cmp.Or(name, client.KeyspaceDefault))
}

// pinnedMessage is a message that may require its keyspace to have an ID.
type pinnedMessage interface {
	GetKeyspace() string
	GetKeyspaceId() uint32
}

// pinnedKeyspace is like keyspace, but fails unless the keyspace has the ID that m requires.
func (svc *kvService) pinnedKeyspace(ctx context.Context, m pinnedMessage, keys ...[]byte) (kv.Keyspace, *kv.Error) {
	ks, err := svc.keyspace(ctx, m.GetKeyspace(), keys...)
	if err != nil || m.GetKeyspaceId() == 0 {
		return ks, err
	}
	return api.KeyspaceWithID(ctx, svc.server.router, ks.Name, kv.KeyspaceID(m.GetKeyspaceId()))
}

// readMessage is the request of a read.
type readMessage interface {
	pinnedMessage
	readOptions
}

// keyspaceToRead is like pinnedKeyspace, but also fails if the read's timestamp precedes the keyspace.
func (svc *kvService) keyspaceToRead(ctx context.Context, m readMessage, keys ...[]byte) (kv.Keyspace, *kv.Error) {
	ks, err := svc.pinnedKeyspace(ctx, m, keys...)
	return ks, cmp.Or(err, ks.CheckReadAt(from(m).At))
}

func checkUserKey(k []byte) *kv.Error {
	switch {
	case len(k) == 0:
		return kv.Errorf(kv.Invalid, "a key must have at least one byte")
	case len(k) > kv.KeyBytesMax:
		return kv.LimitError("key bytes", kv.KeyBytesMax, int64(len(k)), "use a shorter key")
	}
	return nil
}

func pairMessage(ks kv.Keyspace, r *kv.Row) *kvpb.Pair {
	return &kvpb.Pair{Key: ks.UserKey(r.Key), Value: r.Value, Version: uint64(r.Version)}
}

// GetMany reads keys at one timestamp.
func (svc *kvService) GetMany(ctx context.Context, m *kvpb.GetManyRequest) (*kvpb.GetManyResponse, error) {
	if len(m.GetKeys()) == 0 {
		return nil, wire.Status(kv.Errorf(kv.Invalid, "the request must contain at least one key"))
	}
	ks, err := svc.keyspaceToRead(ctx, m, m.GetKeys()...)
	if err != nil {
		return nil, wire.Status(err)
	}
	keys := make([]kv.Key, len(m.GetKeys()))
	for i, k := range m.GetKeys() {
		keys[i] = ks.FullKey(k)
	}
	p, err := svc.permit(ctx, &kv.Request{Read: &kv.Read{Keys: keys}})
	if err != nil {
		return nil, wire.Status(err)
	}
	found, at, err := svc.server.router.ReadMany(p.client.Context(ctx), keys, from(m))
	p.done(&kv.Response{Timestamp: at}, err)
	if err = cmp.Or(p.recheck(), err); err != nil {
		return nil, wire.Status(err)
	}
	answer := &kvpb.GetManyResponse{Timestamp: uint64(at), KeyspaceId: uint32(ks.ID)}
	sent := 0
	for i := range found {
		sent += len(found[i].Row.Key) + len(found[i].Row.Value)
		one := &kvpb.GetResponse{Found: found[i].Ok}
		if one.Found {
			one.Pair = pairMessage(ks, &found[i].Row)
		}
		answer.Answers = append(answer.Answers, one)
	}
	p.client.Sent(ks.ID, sent)
	return answer, nil
}

// Scan streams or counts the keys in a range.
func (svc *kvService) Scan(m *kvpb.ScanRequest, out kvpb.KV_ScanServer) error {
	ctx := out.Context()
	ks, err := svc.keyspaceToRead(ctx, m)
	if err != nil {
		return wire.Status(err)
	}
	if m.GetLimit() < 0 {
		return wire.Status(kv.Errorf(kv.Invalid, "limit must not be negative, got %d", m.GetLimit()))
	}
	q := router.ScanQuery{
		Keyspace: ks, Start: m.GetStart(), End: m.GetEnd(), From: from(m),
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
		if n += len(row.Key) + len(row.Value); n >= wire.BatchBytes {
			page.Timestamp = uint64(s.Timestamp())
			if err := out.Send(page); err != nil {
				return err
			}
			page, n = &kvpb.ScanPage{KeyspaceId: uint32(ks.ID)}, 0
		}
	}
}
