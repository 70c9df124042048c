package host

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.etcd.io/raft/v3/raftpb"
	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/host/link"
	"github.com/kvd-db/kvd/internal/logging"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/resource/pace"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// Limits on snapshot transfers.
const (
	snapshotsReceivedMax = 4 // concurrent incoming transfers; senders of others must retry
)

// snapshots sends replica snapshots to other nodes and receives theirs. Each transfer has its own
// connection, so that it never delays heartbeats or log replication (L8).
//
// A transfer is a Bulk stream. Its first chunk carries the header [handshake][partition 8][span
// start][span end][system prefix][MsgSnap], in which every field but the partition is
// length-prefixed. The engine's chunks follow; they carry their own checksums and end with totals.
type snapshots struct {
	full      func() bool // reports a full disk, which could not hold a snapshot
	engine    *mvcc.Engine
	self      func() link.Handshake      // returns a handshake without To
	peer      func(kv.NodeID) *link.Peer // returns nil for an unknown node
	sent      func(s node.SendSnapshot, ok bool)
	received  func(from kv.NodeID, s *node.Snapshot)
	damaged   func(p kv.PartitionID, err error) // reports a replica that is too corrupt to send
	dial      func(address string, more ...grpc.DialOption) (*grpc.ClientConn, error)
	limit     *rate.Limiter
	pacing    *pace.Controller
	logger    hclog.Logger
	attempts  hclog.Logger // for the lines that each retry would repeat
	admit     func([]byte) (link.Handshake, error)
	metrics   *snapshotMetrics
	receiving chan struct{} // one token per incoming transfer
	incoming  incomingSnapshots

	sending    *snapshotQueue
	discards   *queue[*node.Snapshot] // received snapshots that are no longer needed
	discarding sync.WaitGroup
}

func startSnapshots(s *snapshots) {
	s.attempts = logging.Rare(s.logger)
	s.sending = newSnapshotQueue(s.stream)
	s.receiving = make(chan struct{}, snapshotsReceivedMax)
	s.discards = newQueue[*node.Snapshot]()
	s.discarding.Go(s.discardAll)
}

func (s *snapshots) close() {
	s.sending.close()
	s.discards.close()
	s.discarding.Wait()
}

func (s *snapshots) send(x node.SendSnapshot) {
	added := s.sending.add(&x)
	if !added {
		s.sent(x, false)
	}
}

func (s *snapshots) discard(x *node.Snapshot) { s.discards.put(x) }

// discardAll deletes the files of discarded snapshots until the queue is closed.
func (s *snapshots) discardAll() {
	for {
		work, ok := s.discards.take(nil)
		if !ok {
			return
		}
		for _, x := range work {
			if x.Sink != nil {
				x.Sink.Close()
			}
		}
	}
}

// stream sends one snapshot and reports the result to the node.
func (s *snapshots) stream(ctx context.Context, x *node.SendSnapshot) {
	begun := time.Now()
	s.attempts.Info("sending a snapshot", "partition", x.Args.Partition, "to", x.To)
	bytes, err := s.transfer(ctx, x)
	if ctx.Err() != nil {
		return
	}
	seconds := time.Since(begun).Seconds()
	if err != nil {
		s.attempts.Warn("failed to send a snapshot",
			"partition", x.Args.Partition, "to", x.To, "bytes", bytes, "seconds", seconds, "error", err)
	} else {
		s.logger.Info("sent a snapshot", "partition", x.Args.Partition, "to", x.To, "bytes", bytes, "seconds", seconds)
		s.metrics.done("sent")
	}
	s.sent(*x, err == nil)
}

func (s *snapshots) transfer(ctx context.Context, x *node.SendSnapshot) (bytes int64, err error) {
	to := s.peer(x.To)
	if to == nil || to.State().Protocol == 0 {
		return 0, kv.Errorf(kv.NotFound, "node %d is unknown or has never been reached", x.To)
	}
	source, err := s.engine.NewSnapshotSource(x.Args)
	if err != nil {
		s.unreadable(x, err)
		return 0, err
	}
	defer source.Close()
	if err := node.FillSnapshot(x.Message, source.State()); err != nil {
		return 0, err
	}
	header, err := s.header(x, to.State().Protocol)
	if err != nil {
		return 0, err
	}
	// On a thin link, a ping would time out behind the data. The peer's link shows whether it is alive.
	conn, err := s.dial(to.State().Address,
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: time.Hour, Timeout: snapshotSilenceMax}))
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	w := withIdleTimeout(ctx, snapshotSilenceMax)
	defer w.end()
	w.requireLink(func() bool { return to.State().Up })
	stream, err := peerpb.NewPeerClient(conn).Bulk(w.ctx)
	if err != nil {
		return 0, err
	}
	if bytes, err = s.pump(w, x, stream, source, header); err != nil {
		return bytes, w.why(err)
	}
	ack, err := stream.CloseAndRecv()
	if err == nil && ack.GetRefused() != "" {
		err = kv.Errorf(kv.Denied, "%s", ack.GetRefused())
	}
	return bytes, w.why(err)
}

// unreadable reports the replica as damaged if err indicates local corruption.
func (s *snapshots) unreadable(x *node.SendSnapshot, err error) {
	if kv.KindOf(err) == kv.Corruption {
		s.damaged(x.Args.Partition, err)
	}
}

// pace returns a function that runs the work for each chunk of one snapshot. Like a compaction,
// that work yields to requests when CPUs are scarce. Turning the rate limit off also turns this
// throttling off, because the operator has then asked for speed.
func (s *snapshots) pace(ctx context.Context) func(work func()) {
	if s.limit.Limit() == rate.Inf {
		return func(work func()) { work() }
	}
	p := s.pacing.Pacer(pace.Snapshot, ctx.Done())
	return func(work func()) {
		p.Resume()
		work()
		p.Pause()
	}
}

// pump sends the header and all chunks.
func (s *snapshots) pump(
	w *idleTimeout,
	x *node.SendSnapshot,
	stream grpc.ClientStreamingClient[peerpb.Chunk, peerpb.BulkAck],
	source *mvcc.SnapshotSource,
	header []byte,
) (bytes int64, err error) {
	err = stream.Send(&peerpb.Chunk{Header: header})
	paced := s.pace(w.ctx)
	for err == nil {
		var data []byte
		paced(func() { data, err = source.Next() })
		if err != nil || data == nil {
			s.unreadable(x, err)
			break
		}
		// The wait for this node's own rate limit is not a stall of the transfer.
		w.pause()
		if err = waitBytes(w.ctx, s.limit, len(data)); err != nil {
			break
		}
		w.moved()
		err = stream.Send(&peerpb.Chunk{Offset: uint64(bytes), Data: data})
		bytes += int64(len(data))
		s.metrics.moved("sent", len(data))
	}
	w.drains(bytes)
	if errors.Is(err, io.EOF) { // the receiver closed the stream; fetch its error
		if _, why := stream.CloseAndRecv(); why != nil {
			return bytes, why
		}
	}
	return bytes, err
}

func (s *snapshots) header(x *node.SendSnapshot, protocol uint32) ([]byte, error) {
	h := s.self()
	h.To = x.To
	h.Protocol = protocol
	raw, err := proto.Marshal(x.Message)
	if err != nil {
		return nil, err
	}
	b := kv.AppendBytes(nil, h.Append(nil))
	b = binary.BigEndian.AppendUint64(b, uint64(x.Args.Partition))
	b = kv.AppendBytes(b, x.Args.Span.Start)
	b = kv.AppendBytes(b, x.Args.Span.End)
	b = kv.AppendString(b, x.Args.SystemPrefix)
	return kv.AppendBytes(b, raw), nil
}

// bulkHeader is the decoded header of a snapshot transfer.
type bulkHeader struct {
	from    kv.NodeID
	args    mvcc.SnapshotArgs
	message *raftpb.Message
}

func (s *snapshots) decodeHeader(b []byte) (bulkHeader, error) {
	const messageBytesMax = 1 << 20
	d := kv.NewDecoder("the snapshot header", b)
	hello := d.Bytes(1 << 10)
	x := bulkHeader{args: mvcc.SnapshotArgs{Partition: kv.PartitionID(d.Uint64())}, message: &raftpb.Message{}}
	const keyMax = kv.KeyspacePrefixBytes + kv.BucketBytes + kv.KeyBytesMax + 1
	x.args.Span.Start = d.Bytes(keyMax)
	x.args.Span.End = d.Bytes(keyMax)
	x.args.SystemPrefix = d.String(1 << 10)
	raw := d.Bytes(messageBytesMax)
	if err := d.Finish(); err != nil {
		return x, err
	}
	h, err := s.admit(hello)
	if err != nil {
		return x, err
	}
	x.from = h.Node
	if err := proto.Unmarshal(raw, x.message); err != nil || x.message.GetType() != raftpb.MsgSnap {
		return x, kv.Errorf(kv.Corruption, "the snapshot header contains no Raft snapshot message")
	}
	return x, nil
}

// bulk receives one snapshot. It passes the snapshot to the node only when it is complete and
// verified.
func (s *snapshots) bulk(in grpc.ClientStreamingServer[peerpb.Chunk, peerpb.BulkAck]) error {
	select {
	case s.receiving <- struct{}{}:
		defer func() { <-s.receiving }()
	default:
		return status.Errorf(codes.Unavailable, "this node is already receiving the maximum of %d snapshots; try again",
			snapshotsReceivedMax)
	}
	first, err := in.Recv()
	if err != nil {
		return err
	}
	header, err := s.decodeHeader(first.GetHeader())
	if err != nil {
		return refusal(err)
	}
	arrived, err := s.incoming.begin(&header)
	if err != nil {
		return refusal(err)
	}
	defer arrived()
	if s.full() || kv.KindOf(s.engine.Health()) == kv.DiskFull {
		return status.Error(codes.Unavailable, "this node's disk is full, so it cannot accept a snapshot")
	}
	sink, err := s.engine.NewSnapshotSink(header.args)
	if err != nil {
		return refusal(err)
	}
	begun := time.Now()
	s.logger.Info("receiving a snapshot", "partition", header.args.Partition, "from", header.from)
	bytes, err := fill(sink, s.pace(in.Context()), func() (*peerpb.Chunk, error) {
		c, err := in.Recv()
		s.metrics.moved("received", len(c.GetData()))
		return c, err
	})
	if err != nil {
		sink.Close()
		s.attempts.Warn("failed to receive a snapshot",
			"partition", header.args.Partition, "from", header.from, "bytes", bytes, "error", err)
		return refusal(err)
	}
	s.logger.Info("received a snapshot",
		"partition", header.args.Partition, "from", header.from, "bytes", bytes, "seconds", time.Since(begun).Seconds())
	s.metrics.done("received")
	s.received(header.from, &node.Snapshot{Partition: header.args.Partition, Message: header.message, Sink: sink})
	return in.SendAndClose(&peerpb.BulkAck{Bytes: uint64(bytes)})
}

// incomingSnapshots tracks the replicas that are receiving a snapshot. A new leader may send a
// second snapshot while its predecessor's is still in flight. The second is refused, because the
// first is just as useful.
type incomingSnapshots struct {
	mu   sync.Mutex
	from map[replicaKey]kv.NodeID
}

type replicaKey struct {
	partition kv.PartitionID
	replica   kv.ReplicaID
}

// begin registers an incoming snapshot, or returns an error if the replica is already receiving
// one. The caller must call arrived when the transfer ends.
func (c *incomingSnapshots) begin(h *bulkHeader) (arrived func(), err error) {
	to := replicaKey{h.args.Partition, kv.ReplicaID(h.message.GetTo())}
	c.mu.Lock()
	defer c.mu.Unlock()
	if from, ok := c.from[to]; ok {
		return nil, kv.Errorf(kv.Unavailable,
			"replica %d of partition %d is already receiving a snapshot from node %d, and accepts only one at a time",
			to.replica, to.partition, from)
	}
	if c.from == nil {
		c.from = map[replicaKey]kv.NodeID{}
	}
	c.from[to] = h.from
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.from, to)
	}, nil
}

// fill adds received chunks to sink until the snapshot is complete.
func fill(sink *mvcc.SnapshotSink, paced func(func()), recv func() (*peerpb.Chunk, error)) (bytes int64, err error) {
	for done := false; !done; {
		c, err := recv()
		if err != nil {
			return bytes, kv.Errorf(kv.Unavailable, "the snapshot transfer was interrupted after %d bytes: %v",
				bytes, err)
		}
		if c.GetOffset() != uint64(bytes) {
			return bytes, kv.Errorf(kv.Invalid, "a snapshot chunk has offset %d, expected %d", c.GetOffset(), bytes)
		}
		paced(func() { done, err = sink.Add(c.GetData()) })
		if err != nil {
			return bytes, err
		}
		bytes += int64(len(c.GetData()))
	}
	return bytes, nil
}

// refusal converts a kv error to a gRPC status for the sender.
func refusal(err error) error {
	code := codes.FailedPrecondition
	if kv.KindOf(err) == kv.NotFound || kv.KindOf(err) == kv.Unavailable {
		code = codes.Unavailable // may be temporary
	}
	return status.Error(code, kv.AsError(err).Message)
}
