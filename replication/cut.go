package replication

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/wal"
)

// Cut is the entry that splits a partition. It is a change of the configuration that changes no member: raft lets only one be under
// way, so splits and changes of replicas exclude each other.
func Cut(lower, upper *kv.Descriptor) *raftpb.ConfChangeV2 {
	cc := change(lower, raftpb.ConfChangeTransitionAuto, single(raftpb.ConfChangeUpdateNode, lower.Replicas[0].ID))
	cc.Context = kv.AppendDescriptor(cc.Context, upper)
	return cc
}

// SplitOff is the partition that a change splits off, nil if it is no cut.
func SplitOff(cc *raftpb.ConfChangeV2) *kv.Descriptor {
	if _, upper, err := decodeContext(cc); err == nil {
		return upper
	}
	return nil
}

// decodeContext reads the descriptor that a change brings, and that of the new partition if it is a cut.
func decodeContext(cc *raftpb.ConfChangeV2) (next, upper *kv.Descriptor, err error) {
	d := kv.NewDecoder("descriptor", cc.GetContext())
	next = d.Descriptor()
	if cs := cc.GetChanges(); len(cs) == 1 && cs[0].GetType() == raftpb.ConfChangeUpdateNode {
		upper = d.Descriptor()
	}
	return next, upper, d.Finish()
}

// cutCommitted writes the commit index to the log, ahead of anything of the new replica: after a crash the cut is applied again
// before anybody is heard (rule X6). Followers are told at once, since the new partition needs their votes.
func (g *Group) splitCommitted(index kv.LogIndex) {
	g.state.lastSplit = index
	if l := g.log; l.hard.Commit < index {
		l.hard.Commit = index
		l.push(&Append{group: g, Log: wal.Append{Group: g.id, HardState: new(l.hard)}})
	}
	g.sendDeferred()
}

// LastCut is the index of the newest cut that was committed since the replica was opened, 0 if none was.
func (g *Group) LastCut() kv.LogIndex { return g.state.lastSplit }

// Replaying reports whether entries are still to be applied that were known to be committed when the replica was opened.
func (g *Group) Replaying() bool { return g.state.applied < g.state.replayTo }

// Of a partition that a split has just made.
const (
	eagerCampaigns = 8                    // so often the replica beside the old leader asks, since the others may not be there yet
	eagerRetry     = 5 * time.Millisecond // at each tick
)

// Born plans the first election of a partition that a split has made: the replica beside the old leader goes first, and at once.
func (g *Group) Born(first bool) {
	switch {
	case g.elect.at == 0:
	case first:
		g.elect.at, g.elect.eager, g.elect.after = g.set.env.Now(), eagerCampaigns, "the partition was split off"
	default:
		g.elect.at = g.elect.at.Add(g.set.params.CampaignRank)
	}
}
