package host

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// TestBacklogIsBounded: with much to write a node takes no more of it, and hears of everything else.
func TestBacklogIsBounded(t *testing.T) {
	l := &loop{inbox: newInbox(0, &budget{loops: 1, max: 10}, &newMetrics().requests)}
	const most = 64 << 20
	r := &running{
		backlogBytesMax: most,
		loops:           loops{l}, disk: &disk{work: newSizedQueue(diskWork.bytes, diskBatchBytesMax)},
		applier: &applier{lanes: []*applyLane{newApplyLane(nil)}},
	}
	message := func(entries int) node.Message {
		m := &raftpb.Message{Type: raftpb.MsgApp.Enum()}
		for range entries {
			m.Entries = append(m.Entries, &raftpb.Entry{Data: []byte("x")})
		}
		return node.Message{Raft: &replication.Frame{Partition: 1, Message: m}}
	}
	hears := func() (n int) {
		if !r.receive(2, []node.Message{{Heartbeat: &replication.Heartbeat{}}, message(1), message(0)}, 3) {
			t.Fatal("the node stops")
		}
		for _, x := range l.inbox.in.received {
			n += len(x.messages)
		}
		l.inbox.in.received = nil
		return n
	}
	if n := hears(); n != 3 || r.behind() {
		t.Errorf("it hears %d of 3 messages, and is behind: %v", n, r.behind())
	}
	data := make([]byte, 1<<20) // the same for all
	for range most >> 20 {
		r.disk.work.put(diskWork{append: &replication.Append{Log: wal.Append{Group: 1, Entries: []wal.Entry{{Data: data}}}}})
	}
	if n := hears(); n != 2 || !r.behind() {
		t.Errorf("with much to write it hears %d of 3 messages, and is behind: %v", n, r.behind())
	}
	if err := r.refuseWrite(&kv.Request{Commit: &kv.Commit{Writes: []kv.Write{{Key: kv.Key("k"), Value: []byte("v")}}}}); kv.KindOf(err) != kv.Unavailable {
		t.Errorf("a commit: %v", err)
	}
	if err := r.refuseWrite(&kv.Request{Read: &kv.Read{Keys: []kv.Key{kv.Key("k")}}}); err != nil {
		t.Errorf("a read: %v", err)
	}
}
