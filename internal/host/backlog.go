package host

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// behind reports whether the backlog of the log and the engine is too large to accept more writes.
// The per-partition limits are not enough, because thousands of partitions may share one stalled
// disk.
func (r *running) behind() bool {
	return r.disk.load()+r.applier.load() > r.backlogBytesMax
}

// refuseWrite returns the error for a request that would add to the backlog, or nil if the request
// writes nothing.
func (r *running) refuseWrite(q *kv.Request) *kv.Error {
	if q.WriteBytes() == 0 {
		return nil
	}
	return kv.Errorf(kv.Unavailable,
		"more than %d MiB are waiting to be written to this node's disk", r.backlogBytesMax>>20).
		WithRemedy("; try again later")
}

// receive passes messages from another node to the event loops. While the backlog is too large, it
// drops Raft appends that carry entries, as a lossy network would; their leaders resend them.
func (r *running) receive(from kv.NodeID, messages []node.Message, bytes int) bool {
	if r.behind() {
		messages = slices.DeleteFunc(messages, func(m node.Message) bool { return hasEntries(&m) })
	}
	if len(messages) == 0 {
		return true
	}
	return r.loops.receive(from, messages, bytes)
}

func hasEntries(m *node.Message) bool {
	return m.Raft != nil && m.Raft.Message.GetType() == raftpb.MsgApp && len(m.Raft.Message.GetEntries()) > 0
}
