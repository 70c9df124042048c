package node

import (
	"bytes"
	"encoding/binary"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/codec"
	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/limits"
	"github.com/kvd-db/kvd/replication"
)

// These constants are the first byte of an encoded Message. They are part of the wire protocol and
// must not change.
const (
	wireHeartbeat           byte = 1
	wireAck                 byte = 2
	wireRaft                byte = 3
	wireTimestampRequest    byte = 4
	wireTimestampGrant      byte = 5
	wireReport              byte = 6
	wireOrder               byte = 7
	wireOrderDone           byte = 8
	wireDigest              byte = 9
	wireCoreHint            byte = 10
	wireRegistry            byte = 11
	wireRemoteRequest       byte = 12
	wireRemoteResponse      byte = 13
	wireClosed              byte = 14
	wireClosedGap           byte = 15
	wireRetain              byte = 16
	wireVersionReport       byte = 17
	wireAdvance             byte = 18
	wireLoadReport          byte = 19
	wireLeaderMoved         byte = 20
	wireSplitDeclined       byte = 21
	wireNewReplica          byte = 22
	wireHealth              byte = 23
	wireProblemReport       byte = 24
	wireClockQuery          byte = 25
	wireClockReply          byte = 26
	wireTransactions        byte = 27
	wireUpkeep              byte = 28 // a Retain with additional fields
	wireChecksum            byte = 29
	wireProgress            byte = 30
	wireFrozen              byte = 35
	wirePacedTimestampGrant byte = 36 // a TimestampGrant with a pause
	wireFullVersionReport   byte = 40 // a VersionReport with its flags

	wireInquiry               byte = 50 // this and the following kinds: since version 13
	wireInquiryResponse       byte = 51
	wireBoundTimestampRequest byte = 52 // a TimestampRequest with an epoch
	wireTimeQuery             byte = 53
	wireTime                  byte = 54
	wireDetours               byte = 60 // ProblemReport with Detours
	wireSuspended             byte = 61 // a wireUpkeep with Suspended
)

const (
	reportEntriesMax = 1 << 20
	wordMax          = ^uint64(0)
)

// AppendMessage appends the encoding of m to b: one byte for the kind, followed by the fields.
// Numbers are unsigned varints, Raft messages are protobuf, and remote requests and responses use
// the format of package wire.
func AppendMessage(b []byte, m *Message) []byte {
	switch {
	case m.Raft != nil:
		return appendFrame(append(b, wireRaft), m.Raft, m.Observed)
	case m.Heartbeat != nil:
		return words(append(b, wireHeartbeat), m.Heartbeat.Incarnation, uint64(m.Heartbeat.Sent))
	case m.Ack != nil:
		a := m.Ack
		return words(append(b, wireAck), a.Incarnation, a.Epoch, uint64(a.Sent), uint64(a.Loop), uint64(a.Loops))
	case m.TimestampRequest != nil:
		return appendTimestampRequest(b, m.TimestampRequest)
	case m.Inquiry != nil:
		return appendInquiry(append(b, wireInquiry), m.Inquiry)
	case m.InquiryResponse != nil:
		return appendInquiry(append(b, wireInquiryResponse), m.InquiryResponse)
	case m.TimestampGrant != nil:
		return appendTimestampGrant(b, m.TimestampGrant)
	case m.Report != nil:
		return appendReport(append(b, wireReport), m.Report)
	case m.Order != nil:
		return appendOrder(append(b, wireOrder), m.Order)
	case m.OrderDone != nil:
		d := m.OrderDone
		b = words(append(b, wireOrderDone), uint64(d.Partition), uint64(d.Replica))
		return kv.AppendString(append(b, flag(d.Dropped)), d.Err)
	case m.CoreHint != nil:
		return words(append(b, wireCoreHint), uint64(m.CoreHint.Leader))
	case m.Registry != nil:
		return appendRegistry(append(b, wireRegistry), m.Registry)
	case m.Digest != nil:
		d := m.Digest
		b = words(append(b, wireDigest), uint64(d.Partition), d.Check, uint64(d.Index), uint64(d.Replica))
		return words(b, d.Sum.Hash, uint64(d.Sum.Keys), uint64(d.Sum.Versions))
	case m.RemoteRequest != nil:
		return appendRemoteRequest(append(b, wireRemoteRequest), m.RemoteRequest)
	case m.RemoteResponse != nil:
		d := m.RemoteResponse
		b = words(append(b, wireRemoteResponse), d.Number, uint64(d.Loop), uint64(d.Observed))
		return wire.AppendAnswer(b, d.Response, d.Err)
	case m.Closed != nil:
		return appendClosed(append(b, wireClosed), m.Closed)
	case m.ClosedGap != nil:
		return words(append(b, wireClosedGap), uint64(m.ClosedGap.Loop), m.ClosedGap.Epoch)
	case m.Retain != nil:
		return appendRetainMessage(b, m.Retain)
	case m.VersionReport != nil:
		return appendVersionReport(b, m.VersionReport)
	case m.Advance != nil:
		return words(append(b, wireAdvance), uint64(m.Advance.Mark), uint64(m.Advance.Reached))
	case m.LoadReport != nil:
		return appendLoadReport(append(b, wireLoadReport), m.LoadReport)
	case m.ProblemReport != nil:
		return appendProblemReportMessage(b, m.ProblemReport)
	case m.LeaderMoved != nil:
		return words(append(b, wireLeaderMoved), uint64(m.LeaderMoved.Partition))
	case m.SplitDeclined != nil:
		d := m.SplitDeclined
		return kv.AppendBytes(words(append(b, wireSplitDeclined), uint64(d.Partition), uint64(d.Skew)), d.Key)
	case m.NewReplica != nil:
		return append(words(append(b, wireNewReplica), uint64(m.NewReplica.Partition)), flag(m.NewReplica.First),
			flag(m.NewReplica.Again))
	case m.Frozen != nil:
		return words(append(b, wireFrozen), uint64(m.Frozen.Partition), uint64(m.Frozen.Into), uint64(m.Frozen.Term))
	case m.Transactions != nil:
		return appendTransactionReport(append(b, wireTransactions), m.Transactions)
	case m.Checksum != nil:
		return appendChecksum(append(b, wireChecksum), m.Checksum)
	case m.Progress != nil:
		return words(append(b, wireProgress), m.Progress.Run, m.Progress.End, uint64(flag(m.Progress.Served)))
	case m.Health != nil:
		return appendHealth(append(b, wireHealth), m.Health)
	}
	return appendClockMessage(b, m)
}

// appendClockMessage appends a message about wall clocks or cluster time, if m is one.
func appendClockMessage(b []byte, m *Message) []byte {
	switch {
	case m.TimeQuery != nil:
		return append(b, wireTimeQuery)
	case m.Time != nil:
		return appendTime(append(b, wireTime), m.Time)
	case m.ClockQuery != nil:
		return appendClockQuery(append(b, wireClockQuery), m.ClockQuery)
	case m.ClockReply != nil:
		return appendClockReply(append(b, wireClockReply), m.ClockReply)
	}
	return b
}

func words(b []byte, ws ...uint64) []byte {
	for _, w := range ws {
		b = binary.AppendUvarint(b, w)
	}
	return b
}

func flag(f bool) byte {
	if f {
		return 1
	}
	return 0
}

// decodeFlag reads a byte that flag wrote, and rejects any other value.
func decodeFlag(d *kv.Decoder) bool { return d.Uvarint(1) == 1 }

func appendFrame(b []byte, f *replication.Frame, observed kv.Timestamp) []byte {
	b = words(b, uint64(f.Partition), f.Tag, uint64(f.Commit), uint64(observed))
	b, err := proto.MarshalOptions{}.MarshalAppend(b, f.Message)
	if err != nil {
		// Unreachable: a Raft message can always be encoded. The receiver would drop an empty
		// message.
		return nil
	}
	return b
}

func appendRemoteRequest(b []byte, c *RemoteRequest) []byte {
	b = words(b, c.Number, uint64(c.Loop), uint64(c.Observed), uint64(c.Find))
	if c.Request == nil {
		return append(b, c.Key...)
	}
	return wire.AppendCall(b, c.Request)
}

// DecodeMessage decodes a message encoded by AppendMessage.
func DecodeMessage(b []byte) (Message, error) {
	if len(b) > 0 {
		switch b[0] {
		case wireRaft:
			return decodeFrame(b[1:])
		case wireRemoteRequest:
			return decodeRemoteRequest(b[1:])
		case wireRemoteResponse:
			return decodeRemoteResponse(b[1:])
		}
	}
	var m Message
	d := kv.NewDecoder("a message between nodes", b)
	switch kind := d.Byte(); kind {
	case wireHeartbeat:
		m.Heartbeat = &replication.Heartbeat{Incarnation: word(d), Sent: kv.Instant(word(d))}
	case wireAck:
		m.Ack = decodeAck(d)
	case wireInquiry:
		m.Inquiry = decodeInquiry(d)
	case wireInquiryResponse:
		m.InquiryResponse = decodeInquiry(d)
	case wireTimestampRequest, wireBoundTimestampRequest:
		m.TimestampRequest = decodeTimestampRequest(d, kind)
	case wireTimestampGrant, wirePacedTimestampGrant:
		m.TimestampGrant = decodeTimestampGrant(d, kind)
	case wireReport:
		m.Report = decodeReport(d)
	case wireOrder:
		m.Order = decodeOrder(d)
	case wireOrderDone:
		m.OrderDone = decodeOrderDone(d)
	case wireDigest:
		m.Digest = decodeDigest(d)
	case wireCoreHint:
		m.CoreHint = &CoreHint{Leader: kv.NodeID(word(d))}
	case wireRegistry:
		m.Registry = decodeRegistry(d)
	case wireClosed:
		m.Closed = decodeClosed(d)
	case wireClosedGap:
		m.ClosedGap = &ClosedGap{Loop: loopNumber(d), Epoch: word(d)}
	case wireRetain, wireUpkeep, wireSuspended:
		m.Retain = decodeRetainMessage(d, kind)
	case wireVersionReport:
		m.VersionReport = &core.VersionReport{Supported: version(d), Marked: version(d)}
	case wireFullVersionReport:
		m.VersionReport = decodeFullVersionReport(d)
	case wireAdvance:
		m.Advance = &core.Advance{Mark: version(d), Reached: version(d)}
	case wireLoadReport:
		m.LoadReport = decodeLoadReport(d)
	case wireDetours:
		m.ProblemReport = decodeDetours(d, decodeProblemReport(d))
	case wireProblemReport:
		m.ProblemReport = decodeProblemReport(d)
	case wireLeaderMoved:
		m.LeaderMoved = &core.LeaderMoved{Partition: kv.PartitionID(word(d))}
	case wireSplitDeclined:
		m.SplitDeclined = decodeSplitDeclined(d)
	case wireNewReplica:
		m.NewReplica = &NewReplica{Partition: kv.PartitionID(word(d)), First: decodeFlag(d), Again: decodeFlag(d)}
	case wireFrozen:
		m.Frozen = decodeFreezeReport(d)
	case wireTransactions:
		m.Transactions = decodeTransactionReport(d)
	case wireChecksum:
		m.Checksum = decodeChecksum(d)
	case wireProgress:
		m.Progress = &Progress{Run: word(d), End: word(d), Served: d.Uvarint(1) == 1}
	case wireHealth:
		m.Health = decodeHealth(d)
	default:
		m = decodeClockMessage(d, kind)
	}
	return m, d.Finish()
}

func decodeClockMessage(d *kv.Decoder, kind byte) (m Message) {
	switch kind {
	case wireTimeQuery:
		m.TimeQuery = &TimeQuery{}
	case wireTime:
		m.Time = decodeTime(d)
	case wireClockQuery:
		m.ClockQuery = decodeClockQuery(d)
	case wireClockReply:
		m.ClockReply = decodeClockReply(d)
	default:
		d.Fail("unknown message kind %d", kind)
	}
	return m
}

func decodeAck(d *kv.Decoder) *replication.HeartbeatAck {
	a := &replication.HeartbeatAck{Incarnation: word(d), Epoch: word(d), Sent: kv.Instant(word(d))}
	a.Loop, a.Loops = loopOf(d)
	return a
}

func appendRegistry(b []byte, r *Registry) []byte {
	b = words(b, uint64(len(r.Nodes)))
	for _, i := range r.Nodes {
		b = kv.AppendNodeInfo(b, i)
	}
	return b
}

func decodeRegistry(d *kv.Decoder) *Registry {
	r := &Registry{}
	for range d.Count(core.NodesMax, 12) {
		r.Nodes = append(r.Nodes, d.NodeInfo())
	}
	return r
}

func decodeOrderDone(d *kv.Decoder) *core.OrderDone {
	return &core.OrderDone{
		Partition: kv.PartitionID(word(d)),
		Replica:   kv.ReplicaID(word(d)),
		Dropped:   decodeFlag(d),
		Err:       d.String(kv.LocalityBytesMax),
	}
}

func decodeDigest(d *kv.Decoder) *Digest {
	return &Digest{
		Partition: kv.PartitionID(word(d)),
		Check:     word(d),
		Index:     kv.LogIndex(word(d)),
		Replica:   kv.ReplicaID(word(d)),
		Sum:       kv.ReplicaDigest{Hash: word(d), Keys: int64(word(d)), Versions: int64(word(d))},
	}
}

func decodeSplitDeclined(d *kv.Decoder) *core.SplitDeclined {
	return &core.SplitDeclined{
		Partition: kv.PartitionID(word(d)),
		Skew:      kv.Skew(d.Uvarint(uint64(kv.SkewLargeKey))),
		Key:       d.Bytes(limits.FullKeyBytesMax),
	}
}

func decodeFreezeReport(d *kv.Decoder) *core.FreezeReport {
	return &core.FreezeReport{
		Partition: kv.PartitionID(word(d)),
		Into:      kv.PartitionID(word(d)),
		Term:      kv.Term(word(d)),
	}
}

func word(d *kv.Decoder) uint64 { return d.Uvarint(wordMax) }

func version(d *kv.Decoder) kv.Version { return kv.Version(d.Uvarint(1<<32 - 1)) }

func loopNumber(d *kv.Decoder) int { return int(d.Uvarint(kv.LoopsMax - 1)) }

// loopOf decodes and validates a loop index and a loop count.
func loopOf(d *kv.Decoder) (l, loops int) {
	l, loops = loopNumber(d), int(d.Uvarint(kv.LoopsMax))
	if l >= loops {
		d.Fail("loop %d is out of range for %d loops", l, loops)
	}
	return l, loops
}

func decodeFrame(b []byte) (Message, error) {
	ws := make([]uint64, 4)
	b, err := takeWords(b, ws)
	if err != nil {
		return Message{}, err
	}
	f := &replication.Frame{Partition: kv.PartitionID(ws[0]), Tag: ws[1], Commit: kv.LogIndex(ws[2])}
	f.Message = &raftpb.Message{}
	if err := proto.Unmarshal(b, f.Message); err != nil {
		return Message{}, kv.Errorf(kv.Corruption, "cannot decode Raft message from peer: %v", err)
	}
	if f.Message.Type == nil || !fromPeers(f.Message.GetType()) {
		return Message{}, kv.Errorf(kv.Corruption, "Raft message type %s is not valid between nodes",
			f.Message.GetType())
	}
	return Message{Raft: f, Observed: kv.Timestamp(ws[3])}, nil
}

// takeWords decodes len(ws) varints into ws and returns the rest of b.
func takeWords(b []byte, ws []uint64) ([]byte, error) {
	r := codec.NewReader(b)
	for i := range ws {
		ws[i] = r.Uvarint()
	}
	if r.Failed() {
		return nil, kv.Errorf(kv.Corruption, "peer message is truncated")
	}
	return r.Rest(), nil
}

// decodeRemoteRequest decodes a RemoteRequest. As with all decoders in this file, the result does
// not alias b.
func decodeRemoteRequest(b []byte) (Message, error) {
	ws := make([]uint64, 4)
	b, err := takeWords(b, ws)
	if err != nil {
		return Message{}, err
	}
	c := &RemoteRequest{Number: ws[0], Loop: int(ws[1]), Observed: kv.Timestamp(ws[2]), Find: kv.PartitionID(ws[3])}
	if ws[1] >= kv.LoopsMax || c.Find == 0 && len(b) == 0 {
		return Message{}, kv.Errorf(kv.Corruption,
			"remote request is empty or has an invalid event loop number (loop %d)", ws[1])
	}
	if c.Find == 0 {
		q, bad := wire.DecodeCall(bytes.Clone(b))
		if bad != nil {
			return Message{}, kv.Errorf(kv.Corruption, "cannot decode remote request: %v", bad)
		}
		c.Request = q
	} else if len(b) > 0 {
		c.Key = bytes.Clone(b)
	}
	return Message{RemoteRequest: c}, nil
}

func decodeRemoteResponse(b []byte) (Message, error) {
	ws := make([]uint64, 3)
	b, err := takeWords(b, ws)
	if err != nil {
		return Message{}, err
	}
	if ws[1] >= kv.LoopsMax {
		return Message{}, kv.Errorf(kv.Corruption, "remote response is for loop %d, but a node has at most %d loops",
			ws[1], kv.LoopsMax)
	}
	d := &RemoteResponse{Number: ws[0], Loop: int(ws[1]), Observed: kv.Timestamp(ws[2])}
	var bad *kv.Error
	d.Response, d.Err, bad = wire.DecodeAnswer(bytes.Clone(b))
	if bad != nil {
		return Message{}, kv.Errorf(kv.Corruption, "cannot decode remote response: %v", bad)
	}
	if d.Response != nil {
		d.Response.Observed = d.Observed
	}
	return Message{RemoteResponse: d}, nil
}

// fromPeers reports whether one replica may send a message of type t to another. Raft's local
// message types are excluded.
func fromPeers(t raftpb.MessageType) bool {
	switch t {
	case raftpb.MsgApp, raftpb.MsgAppResp, raftpb.MsgVote, raftpb.MsgVoteResp,
		raftpb.MsgPreVote, raftpb.MsgPreVoteResp, raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp,
		raftpb.MsgSnap, raftpb.MsgTimeoutNow, raftpb.MsgReadIndex, raftpb.MsgReadIndexResp:
		return true
	}
	return false
}

func appendClosed(b []byte, c *Closed) []byte {
	b = words(b, uint64(c.Loop), uint64(c.Loops), c.Epoch, c.Seq, uint64(c.Timestamp), uint64(len(c.Changed)))
	for i := range c.Changed {
		x := &c.Changed[i]
		b = words(b, uint64(x.Partition), uint64(x.Term), uint64(x.Index))
	}
	b = words(b, uint64(len(c.Removed)))
	for _, p := range c.Removed {
		b = words(b, uint64(p))
	}
	return b
}

func decodeClosed(d *kv.Decoder) *Closed {
	c := &Closed{}
	c.Loop, c.Loops = loopOf(d)
	c.Epoch = word(d)
	c.Seq = word(d)
	c.Timestamp = kv.Timestamp(word(d))
	for range d.Count(closedChangesMax, 3) {
		c.Changed = append(c.Changed, ClosedPartition{
			Partition: kv.PartitionID(word(d)),
			Term:      kv.Term(word(d)),
			Index:     kv.LogIndex(word(d)),
		})
	}
	for range d.Count(closedChangesMax, 1) {
		c.Removed = append(c.Removed, kv.PartitionID(word(d)))
	}
	return c
}
