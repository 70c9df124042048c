package link

import (
	"bytes"
	"reflect"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

func appendTo(p kv.PartitionID, index uint64, size int) node.Message {
	e := &raftpb.Entry{Term: new(uint64(3)), Index: new(index + 1), Type: raftpb.EntryNormal.Enum(), Data: bytes.Repeat([]byte{byte(index)}, size)}
	m := &raftpb.Message{Type: raftpb.MsgApp.Enum(), To: new(uint64(2)), From: new(uint64(1)), Term: new(uint64(3)), LogTerm: new(uint64(3)), Index: new(index), Commit: new(uint64(5)), Entries: []*raftpb.Entry{e}}
	return node.Message{Raft: &replication.Frame{Partition: p, Message: m}, Observed: 9}
}

func prepareOf(size int) node.Message {
	q := &kv.Prepare{
		Attempt: kv.Attempt{ID: kv.TxID{1}, Term: 2, Partition: 3, Anchor: kv.Key("a")},
		Writes:  []kv.Write{{Kind: kv.WritePut, Key: kv.Key("k"), Value: make([]byte, size)}},
	}
	return node.Message{RemoteRequest: &node.RemoteRequest{Number: 4, Observed: 5, Request: &kv.Request{Partition: 6, Prepare: q}}}
}

func same(a, b node.Message) bool {
	if a.Raft != nil && b.Raft != nil {
		return a.Raft.Partition == b.Raft.Partition && a.Observed == b.Observed && proto.Equal(a.Raft.Message, b.Raft.Message)
	}
	return reflect.DeepEqual(a, b)
}

// TestBulkGivesWay: all that is queued later overtakes a large message, but what appends to the same log.
func TestBulkGivesWay(t *testing.T) {
	behind, heartbeat, draw := appendTo(7, 2, 1), node.Message{Heartbeat: &replication.Heartbeat{Incarnation: 1}}, node.Message{TimestampRequest: &core.TimestampRequest{Seq: 2}}
	for _, large := range []node.Message{appendTo(7, 1, bulkBytesMin), prepareOf(bulkBytesMin)} {
		o := newOutbox()
		o.opened()
		o.add(&large)
		var in assembly
		var got []node.Message
		receive := func() {
			b := o.take(nil)
			if len(b) > 2*chunkBytes {
				t.Errorf("%d bytes are sent at once", len(b))
			}
			m, _, err := in.messages(b)
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, m...)
		}
		receive() // the first part
		for _, m := range []*node.Message{&behind, &draw, &heartbeat} {
			o.add(m)
		}
		for len(got) < 4 {
			receive()
		}
		want := []node.Message{heartbeat, draw, large, behind}
		if large.Raft == nil {
			want = []node.Message{heartbeat, behind, draw, large}
		}
		for i := range want {
			if !same(got[i], want[i]) {
				t.Errorf("message %d is %+v", i, got[i])
			}
		}
		if n := o.queued(); n != 0 {
			t.Errorf("%d bytes are left", n)
		}
	}
}

// TestBulkIsBounded, and the node hears of what is dropped, also if there is no link.
func TestBulkIsBounded(t *testing.T) {
	large := appendTo(7, 1, 32<<20)
	o := newOutbox()
	if o.add(&large); !o.flush() {
		t.Error("a large message is lost without a link, and nobody hears of it")
	}
	o.opened()
	for n := 0; !o.flush(); n++ {
		if o.add(&large); n > 100 {
			t.Fatal("nothing is ever dropped")
		}
	}
	if n := o.queued(); n > bulkBytesMax+64<<20 {
		t.Errorf("%d bytes wait", n)
	}
}

func TestWrongPartsEndTheLink(t *testing.T) {
	for name, frames := range map[string][]byte{
		"too short":    {0, 0, 0, 2, framePart, 0},
		"too large":    {0, 0, 0, 6, framePart, 0xff, 0, 0, 0, 1},
		"more than it": {0, 0, 0, 7, framePart, 0, 0, 0, 1, 1, 1},
		"a gap":        {0, 0, 0, 6, framePart, 0, 0, 0, 9, 1, 0, 0, 0, 6, framePart, 0, 0, 0, 7, 1},
		"nothing":      {0, 0, 0, 5, framePart, 0, 0, 0, 0},
	} {
		if _, _, err := new(assembly).messages(frames); kv.KindOf(err) != kv.Corruption {
			t.Errorf("%s: %v", name, err)
		}
	}
}
