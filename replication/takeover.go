package replication

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
)

// A leader whose replica must stop at once, because it is damaged, cannot campaign to set its followers free
// (L33). They stay bound for as long as its node lives, since they promised their support to the node. So it asks them to take
// over, as in a leadership transfer. That is safe whatever entries they have: its lease is revoked, and raft decides who wins.

// Takeover is a raft message of a leader that has stopped: it asks a voter to campaign at once.
type Takeover struct {
	To    kv.NodeID
	Frame Frame
}

// Takeovers ask the other voters, those with the longest logs first, to take over; nil if the replica does not lead. One is enough
// if it arrives: whoever campaigns sets the others free (L12). A voter of a newer term ignores it.
func (g *Group) Takeovers() []Takeover {
	if g.last.role != Leader {
		return nil
	}
	var all []FollowerLog
	g.FollowerLogs(func(f FollowerLog) {
		if !f.Learner {
			all = append(all, f)
		}
	})
	slices.SortFunc(all, func(a, b FollowerLog) int {
		return cmp.Or(cmp.Compare(b.Match, a.Match), cmp.Compare(a.Replica, b.Replica))
	})
	var out []Takeover
	for _, f := range all {
		if n := g.nodeOf(f.Replica); n != 0 {
			out = append(out, Takeover{To: n, Frame: Frame{Partition: g.id, Message: &raftpb.Message{
				Type: raftpb.MsgTimeoutNow.Enum(), From: new(uint64(g.replica)), To: new(uint64(f.Replica)), Term: new(uint64(g.last.term)),
			}}})
		}
	}
	return out
}

// release frees the followers of a former leader that does not campaign, because it has lost its vote
// (L82) or is unhealthy (L84). It requests pre-votes with an empty log, which no voter grants or
// waits for.
func (g *Group) releaseFollowers() {
	for _, id := range g.conf.Voters {
		if id != uint64(g.replica) {
			g.send(&raftpb.Message{Type: raftpb.MsgPreVote.Enum(), From: new(uint64(g.replica)), To: new(id), Term: new(uint64(g.last.term) + 1)})
		}
	}
}
