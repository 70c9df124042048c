package node

import (
	"bytes"
	"reflect"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/delay"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
	"github.com/kvd-db/kvd/replication"
)

func samples() []Message {
	d := &kv.Descriptor{Partition: 7, Keyspace: 2, Span: kv.Span{Start: kv.Key{0, 0, 0, 2}, End: kv.Key{0, 0, 0, 3}}, Generation: 3, NextReplica: 4, Replicas: []kv.Replica{{ID: 1, Node: 1, Role: kv.RoleVoter}, {ID: 3, Node: 2, Role: kv.RoleLearner}}}
	app := &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), To: new(uint64(2)), From: new(uint64(1)), Term: new(uint64(5)), Index: new(uint64(9)),
		Entries: []*raftpb.Entry{{Index: new(uint64(10)), Term: new(uint64(5)), Data: []byte("data")}},
	}
	return []Message{
		{Heartbeat: &replication.Heartbeat{Incarnation: 3, Sent: 1 << 50}},
		{Ack: &replication.HeartbeatAck{Incarnation: 3, Epoch: 3<<32 | 1, Sent: 77, Loop: 2, Loops: 3}},
		{Raft: &replication.Frame{Partition: 7, Tag: 9, Commit: 10, Message: app}, Observed: 11},
		{TimestampRequest: &core.TimestampRequest{Seq: 1, Count: 64, Loop: 63}},
		{TimestampRequest: &core.TimestampRequest{Seq: 1, Count: 64, Epoch: 3<<32 | 1}},
		{Inquiry: &replication.Inquiry{Incarnation: 3, Round: replication.Round{Seq: 9, Observed: 1 << 60}, Requester: 2, Supporter: 63}},
		{InquiryResponse: &replication.Inquiry{Incarnation: 3, Round: replication.Round{Seq: 9}, Requester: 63, Epoch: 3<<32 | 1}},
		{TimestampGrant: &core.TimestampGrant{Seq: 1, First: 1 << 60, Count: 64, Pause: oraclePauseMax}},
		{TimestampGrant: &core.TimestampGrant{Seq: 1, First: 1 << 60, Count: 64, Loop: 63}},
		{Report: &core.Report{
			Loop: 1, Loops: 2, Complete: true, Draining: true, DiskFull: true, Bytes: 5, Replicas: 1, Held: []core.ReplicaRef{{Partition: 7, Replica: 1}}, Damaged: []core.ReplicaRef{{Partition: 8, Replica: 2}},
			Leaders: []core.LeaderReport{{Partition: 7, Term: 5, Descriptor: d, Applied: 10, Keys: 2, Bytes: 3, Garbage: 4}, {Partition: 9, Term: 1}},
		}},
		{Order: &core.Order{Create: d}},
		{Order: &core.Order{Create: d, Floor: 1 << 50}},
		{Order: &core.Order{Join: &core.JoinOrder{Descriptor: d, Replica: 3}}},
		{Order: &core.Order{Drop: &core.DropOrder{Partition: 7, Replica: 1}}},
		{Order: &core.Order{ChangeReplicas: &core.ReplicaChange{Partition: 7, Generation: 3, Add: 3, Remove: 1, Reason: "node 1 is dead"}}},
		{Order: &core.Order{ChangeReplicas: &core.ReplicaChange{Partition: 7, Generation: 3, Add: 3, Learner: true}}},
		{Order: &core.Order{MoveLeader: &core.LeaderMove{Partition: 7, To: 2, Reason: "balance"}}},
		{OrderDone: &core.OrderDone{Partition: 7, Replica: 1, Dropped: true, Err: "x"}},
		{CoreHint: &CoreHint{Leader: 3}},
		{Registry: &Registry{Nodes: []kv.NodeInfo{{ID: 1, Address: "a:1", Locality: "zone=x", Nonce: 7, Core: true}, {ID: 2, Address: "b:1", Replaced: true}}}},
		{RemoteRequest: &RemoteRequest{Number: 3<<32 | 1, Loop: 63, Observed: 1 << 60, Find: 7}},
		{RemoteRequest: &RemoteRequest{Number: 3<<32 | 2, Observed: 1 << 60, Request: &kv.Request{Partition: 7, Generation: 3, Prepare: &kv.Prepare{
			Attempt: kv.Attempt{ID: kv.TxID{1}, Term: 5, AsOf: 1 << 59, Age: kv.Age{2}, Partition: 8, Anchor: kv.Key("a")},
			Start:   1 << 58, Reads: []kv.ReadMark{{Key: kv.Key("r")}}, Spans: []kv.Span{{Start: kv.Key("b"), End: kv.Key("c")}},
			Writes: []kv.Write{{Kind: kv.WriteAdd, Key: kv.Key("w"), Delta: -1}},
		}}}},
		{RemoteRequest: &RemoteRequest{Number: 3<<32 | 3, Request: &kv.Request{Partition: 7, Resolve: &kv.Resolve{ID: kv.TxID{1}, Commit: 1 << 60}}}},
		{RemoteRequest: &RemoteRequest{Number: 3<<32 | 4, Request: &kv.Request{Partition: 7, Outcome: &kv.OutcomeOf{ID: kv.TxID{1}, Term: 5, Anchor: kv.Key("a"), Ask: kv.AskRead, At: 9}}}},
		{RemoteResponse: &RemoteResponse{Number: 3<<32 | 1, Loop: 63, Observed: 1 << 60, Response: &kv.Response{Outcome: kv.OutcomeCommitted, Timestamp: 1 << 59, Term: 5, Sums: []int64{-1}, Observed: 1 << 60}}},
		{RemoteResponse: &RemoteResponse{Number: 3<<32 | 2, Observed: 1 << 60, Err: &kv.Error{Kind: kv.WrongPartition, Message: "not here", Partition: 7, Descriptors: []*kv.Descriptor{d}}}},
		{RemoteResponse: &RemoteResponse{Number: 3<<32 | 3, Err: &kv.Error{Kind: kv.Conflict, Message: "overtaken", Key: kv.Key("r"), ID: kv.TxID{1}}}},
		{Closed: &Closed{Loop: 1, Loops: 2, Epoch: 3<<32 | 1, Seq: 4, Timestamp: 1 << 60, Changed: []ClosedPartition{{7, 5, 10}, {9, 1, 1 << 40}}, Removed: []kv.PartitionID{8}}},
		{Closed: &Closed{Loops: 1, Epoch: 3<<32 | 1, Seq: 5}},
		{ClosedGap: &ClosedGap{Loop: 63, Epoch: 3<<32 | 1}},
		{Retain: &core.Retain{Loop: 63, Ceiling: 1 << 60, Revision: 9, Retentions: []core.KeyspaceRetention{{Keyspace: 2, Retention: time.Hour}, {Keyspace: 1 << 31, Retention: kv.RetentionMax}}}},
		{Retain: &core.Retain{Revision: 9, CoreVoters: []kv.NodeID{1, 5}, Expiry: 3, Quotas: true, Compactions: []kv.KeyspaceCompaction{{Keyspace: 4, Keep: kv.AutoCompaction{Age: time.Hour, Revisions: 5}}}}},
		{Report: &core.Report{Loops: 1, Charges: []core.Charges{{Partition: 5}, {Partition: 6, Keyspaces: []core.Charge{{Keyspace: 2, Bytes: 99}}}}}},
		{Report: &core.Report{Loops: 1, Complete: true, Unfinished: []core.ReplicaRef{{Partition: 300, Replica: 2}}}},
		{Report: &core.Report{Loops: 1, RoundTrips: []kv.RoundTrip{{Node: 2}, {Node: 7, Time: 150 * time.Millisecond}, {Node: 9, Time: kv.RoundTripMax}}}},
		{Retain: &core.Retain{CoreVoters: []kv.NodeID{1}, Suspended: []core.ReplicaRef{{Partition: 2}, {Partition: 3, Replica: 4}}}},
		{ProblemReport: &core.ProblemReport{Detours: []kv.PeerStatus{{Node: 2}, {Node: 3, Reached: true, Via: 4}}}},
		{Report: &core.Report{Loops: 1, Leaders: []core.LeaderReport{{Partition: 7, Term: 2, Copied: true}}}},
		{Health: &replication.Health{Room: 1 << 40, RoomKnown: true}},
		{Digest: &Digest{Partition: 7, Check: 1, Index: 10, Replica: 1, Sum: kv.ReplicaDigest{Hash: 1 << 63, Keys: 2, Versions: 3}}},
		{ProblemReport: &core.ProblemReport{Problems: []kv.Problem{{Sort: kv.ProblemFeeds, Text: "a"}}, Notices: []core.Notice{{Kind: core.NoticeFrozen, Text: "b"}}}},
		{VersionReport: &core.VersionReport{Supported: 11, Marked: 11, Held: true}},
		{VersionReport: &core.VersionReport{Supported: 12, Marked: 11, Marking: true}},
		{Progress: &Progress{Run: 1 << 63, End: 2, Served: true}},
		{Checksum: &core.Checksum{Partition: 2, ID: 1 << 63, Replica: 3, Index: 4, Generation: 5, Pending: true, Hash: 6}},
		{Order: &core.Order{Compare: &core.CompareOrder{Partition: 2, ID: 1 << 63}}},
		{Order: &core.Order{Stop: &core.ReplicaRef{Partition: 2, Replica: 3}}},
		{Report: &core.Report{Loops: 1, Leaders: []core.LeaderReport{{Partition: 7, Stored: 9, History: 1 << 40}}}},
		{LoadReport: &core.LoadReport{Loop: 63, CPU: 1000, OracleLatency: time.Millisecond, Partitions: []core.PartitionLoad{{Partition: 7, Requests: 9, TimestampRequests: 8, Writers: []placement.WriteShare{{Locality: "region=a", Share: 510}, {Locality: "region=b", Share: 490}}}, {Partition: 1 << 40, Requests: 1}}}},
		{Report: &core.Report{Loops: 1, Leaders: []core.LeaderReport{{Partition: 7, Term: 2, Kept: true}}}},
		{LoadReport: &core.LoadReport{CPU: 1000, Capacity: 2000, Refusing: true}},
		{LeaderMoved: &core.LeaderMoved{Partition: 7}},
		{Order: &core.Order{Split: &core.SplitOrder{Partition: 7, Generation: 3, New: 9, At: kv.Key("m"), ByLoad: true}}},
		{SplitDeclined: &core.SplitDeclined{Partition: 7, Skew: kv.SkewHotKey, Key: kv.Key("k")}},
		{Frozen: &core.FreezeReport{Partition: 7, Into: 9, Term: 4}},
		{Order: &core.Order{Freeze: &core.FreezeOrder{Partition: 7, Generation: 3, Into: 9, Thaw: true}}},
		{Order: &core.Order{Convert: &core.ConvertOrder{Partition: 8, Lower: 7, Upper: 8, Merged: wholeKeyspace(), Term: 4, First: true, Damaged: true}}},
		{NewReplica: &NewReplica{Partition: 9, First: true}},
		{ClockQuery: &core.ClockQuery{Incarnation: 3, Sent: -5}},
		{ClockReply: &core.ClockReply{Query: core.ClockQuery{Incarnation: 3, Sent: 5}, Wall: 1 << 40, Term: 2, Age: time.Second, Steady: 1 << 39, Trust: 1, Jump: -7, JumpAge: time.Minute}},
		{Health: &replication.Health{Disk: delay.Times{Median: time.Millisecond, Pending: time.Second, Recent: 2 * time.Second, Worst: time.Minute}, Resting: true}},
		{Health: &replication.Health{Stopping: true}},
		{Health: &replication.Health{Room: 7, RoomKnown: true, Reach: replication.Reach{Steady: 3, Recent: 8196, Flapping: 1}}},
		{Health: &replication.Health{Reach: replication.Reach{Steady: 1, Recent: 3}, Loss: replication.Loss{Link: true}}},
		{Health: &replication.Health{Reach: replication.Reach{Steady: 1, Recent: 3}, Loss: replication.Loss{Node: true}}},
		{Health: &replication.Health{Lagging: true, Pressure: 5}},
		{Report: &core.Report{Loops: 1, DiskSlow: true, Resting: true}},
		{Order: &core.Order{Seal: &core.SealOrder{Partition: 7, Generation: 2}}},
		{Order: &core.Order{Settle: &kv.Settlement{Partition: 7, Drained: []kv.KeyspaceID{3}, Undrained: []kv.KeyspaceID{4, 5}, Saved: []kv.LostWrite{{ID: kv.TxID{1}, Key: kv.Key("k")}}}}},
		{Transactions: &core.TransactionReport{Drained: 7, Unresolved: []kv.Unresolved{{
			Partition: 8, Count: 2, Age: time.Minute, Keyspaces: []kv.KeyspaceID{4},
			Lost: []kv.LostWrite{{ID: kv.TxID{1}, AsOf: 9, Dropped: 4, Key: kv.Key("k"), Kind: kv.WritePut, Value: []byte("v")}},
		}}}},
		{RemoteRequest: &RemoteRequest{Number: 3, Find: 7, Key: kv.Key("k")}},
	}
}

func TestWireRoundTrip(t *testing.T) {
	for _, m := range samples() {
		b := AppendMessage(nil, &m)
		got, err := DecodeMessage(b)
		if err != nil {
			t.Fatalf("cannot decode %+v: %v", m, err)
		}
		if m.Raft != nil {
			if !proto.Equal(got.Raft.Message, m.Raft.Message) || got.Raft.Tag != m.Raft.Tag || got.Raft.Commit != m.Raft.Commit {
				t.Errorf("got %+v, want %+v", got.Raft, m.Raft)
			}
			continue
		}
		if !reflect.DeepEqual(got, m) {
			t.Errorf("got %+v, want %+v", got, m)
		}
	}
}

// TestWireRefusesLocalMessages checks that Raft's local message types are not accepted from another
// node.
func TestWireRefusesLocalMessages(t *testing.T) {
	m := Message{Raft: &replication.Frame{Message: &raftpb.Message{Type: raftpb.MsgHup.Enum()}}}
	if _, err := DecodeMessage(AppendMessage(nil, &m)); kv.KindOf(err) != kv.Corruption {
		t.Errorf("a MsgHup from another node was accepted: %v", err)
	}
}

// TestWireRefuses checks that decoding rejects loop numbers that are out of range and malformed
// remote requests.
func TestWireRefuses(t *testing.T) {
	for what, m := range map[string]Message{
		"an ack of loop 3 of 3":          {Ack: &replication.HeartbeatAck{Loop: 3, Loops: 3}},
		"an ack of no loop":              {Ack: &replication.HeartbeatAck{}},
		"a report of loop 1 of 1":        {Report: &core.Report{Loop: 1, Loops: 1}},
		"a pause of an hour":             {TimestampGrant: &core.TimestampGrant{Pause: time.Hour}},
		"a timestamp request of loop 64": {TimestampRequest: &core.TimestampRequest{Loop: 64}},
		"an ack of 65 loops":             {Ack: &replication.HeartbeatAck{Loops: 65}},
		"a request of loop 64":           {RemoteRequest: &RemoteRequest{Loop: 64, Find: 7}},
		"a response of loop 64":          {RemoteResponse: &RemoteResponse{Loop: 64, Err: &kv.Error{Kind: kv.Timeout}}},
		"a table of loop 2 of 2":         {Closed: &Closed{Loop: 2, Loops: 2}},
		"a table of 8193 changes":        {Closed: &Closed{Loops: 1, Changed: make([]ClosedPartition, closedChangesMax+1)}},
		"a gap of loop 64":               {ClosedGap: &ClosedGap{Loop: 64}},
		"a Retain to loop 64":            {Retain: &core.Retain{Loop: 64}},
		"the load of loop 64":            {LoadReport: &core.LoadReport{Loop: 64}},
		"a load beyond counting":         {LoadReport: &core.LoadReport{Partitions: []core.PartitionLoad{{Partition: 7, Requests: 1 << 40}}}},
		"a request for nothing":          {RemoteRequest: &RemoteRequest{}},
		"a request without a part":       {RemoteRequest: &RemoteRequest{Request: &kv.Request{Partition: 7}}},
	} {
		if _, err := DecodeMessage(AppendMessage(nil, &m)); kv.KindOf(err) != kv.Corruption {
			t.Errorf("%s was accepted: %v", what, err)
		}
	}
}

// large returns an append and a Prepare, the two kinds of messages that can be large.
func large() []Message {
	entry := func(data []byte) *raftpb.Entry {
		return &raftpb.Entry{Term: new(uint64(3)), Index: new(uint64(8)), Type: raftpb.EntryNormal.Enum(), Data: data}
	}
	m := &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), To: new(uint64(2)), From: new(uint64(1)), Term: new(uint64(3)), LogTerm: new(uint64(3)), Index: new(uint64(7)),
		Commit: new(uint64(5)), Entries: []*raftpb.Entry{entry([]byte("one")), entry(nil), entry([]byte("two"))},
	}
	q := &kv.Prepare{Attempt: kv.Attempt{ID: kv.TxID{1}, Term: 2, Partition: 3, Anchor: kv.Key("a")}, Writes: []kv.Write{
		{Kind: kv.WritePut, Key: kv.Key("k"), Value: []byte("one")},
		{Kind: kv.WriteAdd, Key: kv.Key("l"), Delta: -300},
		{Kind: kv.WritePut, Key: kv.Key("m"), Value: []byte("two"), Expect: kv.Expect{Kind: kv.ExpectValue, Value: []byte("w")}},
		{Kind: kv.WriteDelete, Key: kv.Key("n"), Expect: kv.Expect{Kind: kv.ExpectVersion, Version: 7}},
	}}
	return []Message{
		{Raft: &replication.Frame{Partition: 7, Message: m}, Observed: 9},
		{RemoteRequest: &RemoteRequest{Number: 4, Observed: 5, Request: &kv.Request{Partition: 6, Prepare: q}}},
	}
}

func bulk(m Message) []byte { return bytes.Join(AppendBulk(&m), nil) }

// TestBulkRoundTrip checks that a large message arrives unchanged, and that encoding does not
// modify it.
func TestBulkRoundTrip(t *testing.T) {
	for _, m := range large() {
		was := AppendMessage(nil, &m)
		b := bulk(m)
		got, err := DecodeBulk(bytes.Clone(b))
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(AppendMessage(nil, &got), was) || !bytes.Equal(AppendMessage(nil, &m), was) {
			t.Errorf("got %+v, want %+v", got, m)
		}
		for n := range b {
			if _, err := DecodeBulk(bytes.Clone(b[:n])); kv.KindOf(err) != kv.Corruption {
				t.Fatalf("%d of %d bytes: %v", n, len(b), err)
			}
		}
		if _, err := DecodeBulk(append(b, 0)); kv.KindOf(err) != kv.Corruption {
			t.Errorf("a byte too many: %v", err)
		}
	}
}

func FuzzDecodeBulk(f *testing.F) {
	for _, m := range large() {
		f.Add(bulk(m))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := DecodeBulk(bytes.Clone(b))
		if err != nil || m.Bulk() == 0 {
			return
		}
		if again, err := DecodeBulk(bulk(m)); err != nil || again.Bulk() != m.Bulk() {
			t.Errorf("%x decodes to %+v, and that to %+v, %v", b, m, again, err)
		}
	})
}

func FuzzDecodeMessage(f *testing.F) {
	f.Add([]byte{wireNewReplica, 9, 22, 0})                  // a flag that is neither 0 nor 1
	f.Add([]byte{wireHealth, 0xe8, 7, 61, 122, 28})          // the highest pressure
	f.Add([]byte{wirePacedTimestampGrant, 52, 98, 46, 5, 0}) // no pause
	for _, m := range samples() {
		f.Add(AppendMessage(nil, &m))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := DecodeMessage(b)
		if err != nil || m.Raft != nil { // protobuf has many encodings of one message
			return
		}
		if again := AppendMessage(nil, &m); !bytes.Equal(again, b) && m.Report == nil && m.OrderDone == nil && m.RemoteRequest == nil && m.RemoteResponse == nil {
			t.Errorf("%x decodes to %+v, which encodes to %x", b, m, again)
		}
	})
}
