package replication

import (
	"encoding/binary"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
)

// SplitEntry returns the split entry that divides a partition into lower and upper. The entry is a
// configuration change that changes no member. Raft allows only one pending configuration change,
// so splits and membership changes are mutually exclusive.
func SplitEntry(lower, upper *kv.Descriptor) *raftpb.ConfChangeV2 {
	cc := change(lower, raftpb.ConfChangeTransitionAuto, single(raftpb.ConfChangeUpdateNode, lower.Replicas[0].ID))
	cc.Context = kv.AppendDescriptor(cc.Context, upper)
	return cc
}

// SplitOff returns the descriptor of the partition that cc splits off, or nil if cc is not a split
// entry.
func SplitOff(cc *raftpb.ConfChangeV2) *kv.Descriptor {
	if _, upper, err := decodeContext(cc); err == nil {
		return upper
	}
	return nil
}

// Freeze returns the entry that freezes a partition for the merge with the given ID, or thaws it if
// into is 0. Like a split entry, it changes no member. It differs from one by naming no replica.
func Freeze(d *kv.Descriptor, into kv.PartitionID) *raftpb.ConfChangeV2 {
	next := d.Clone()
	next.Generation++
	cc := change(next, raftpb.ConfChangeTransitionAuto, single(raftpb.ConfChangeUpdateNode, 0))
	cc.Context = binary.BigEndian.AppendUint64(cc.Context, uint64(into))
	return cc
}

// MergingInto returns the ID that was passed to Freeze. ok is false if cc is another kind of
// change.
func MergingInto(cc *raftpb.ConfChangeV2) (into kv.PartitionID, ok bool) {
	if _, _, err := decodeContext(cc); err != nil || !isFreeze(cc) {
		return 0, false
	}
	return kv.PartitionID(binary.BigEndian.Uint64(cc.Context[len(cc.Context)-8:])), true
}

func isFreeze(cc *raftpb.ConfChangeV2) bool {
	cs := cc.GetChanges()
	return len(cs) == 1 && cs[0].GetType() == raftpb.ConfChangeUpdateNode && cs[0].GetNodeId() == 0
}

// decodeContext decodes the Context of a configuration change: the group's next descriptor and, for
// a split entry, the descriptor of the new partition.
func decodeContext(cc *raftpb.ConfChangeV2) (next, upper *kv.Descriptor, err error) {
	d := kv.NewDecoder("descriptor", cc.GetContext())
	next = d.Descriptor()
	if isFreeze(cc) {
		d.Uint64()
	} else if cs := cc.GetChanges(); len(cs) == 1 && cs[0].GetType() == raftpb.ConfChangeUpdateNode {
		upper = d.Descriptor()
	}
	return next, upper, d.Finish()
}

// splitCommitted handles a committed split entry. It writes the commit index to the log before any
// record of the new replica, so that after a crash the split is reapplied without help from other
// nodes (rule X6). It also sends the commit index to the followers immediately, because the new
// partition needs their votes.
func (g *Group) splitCommitted(index kv.LogIndex) {
	g.lastSplit = index
	if l := g.log; l.hard.Commit < index {
		l.hard.Commit = index
		l.push(&Append{group: g, Log: wal.Append{Group: g.id, HardState: new(l.hard)}})
	}
	g.lead.appends.sendDeferred()
}

// LastSplitIndex returns the index of the latest split entry committed since the replica was
// opened, or 0 if there is none.
func (g *Group) LastSplitIndex() kv.LogIndex { return g.lastSplit }

// Replaying reports whether the replica is still applying entries that were known to be committed
// when it was opened.
func (g *Group) Replaying() bool { return g.applied < g.replayTo }
