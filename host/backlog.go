package host

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/node"
)

// behind reports whether so much waits for the log and for the engine that nothing may be added: each partition has its own bound, and there
// may be thousands of them behind one disk that hangs.
func (r *running) behind() bool {
	return r.disk.work.load()+r.applier.work.load() > r.backlogBytesMax
}

// refuseWrite is the answer to a request that would add to what waits.
func (r *running) refuseWrite(q *kv.Request) *kv.Error {
	if q.WriteBytes() == 0 {
		return nil
	}
	return kv.Errorf(kv.Unavailable, "more than %d MiB wait for the disk of this node: try again a little later", r.backlogBytesMax>>20)
}

// receive brings in what another node says. While too much waits for the disks it is as if the network had lost the entries
// for this node's logs: their leaders send them again.
func (r *running) receive(from kv.NodeID, messages []node.Message, bytes int) bool {
	if r.behind() {
		messages = slices.DeleteFunc(messages, func(m node.Message) bool { return hasEntries(&m) })
	}
	return len(messages) == 0 || r.loops.receive(from, messages, bytes)
}

func hasEntries(m *node.Message) bool {
	return m.Raft != nil && m.Raft.Message.GetType() == raftpb.MsgApp && len(m.Raft.Message.GetEntries()) > 0
}
