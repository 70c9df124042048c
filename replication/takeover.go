package replication

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
)

// A former leader normally releases its followers by campaigning (L33). A leader whose replica is
// damaged must stop immediately and cannot do that. Its followers would stay bound for as long as
// its node is alive, because support is promised to the node. It therefore asks them to take over,
// as in a leadership transfer. This is safe regardless of their logs: the lease is revoked, and
// Raft's election rules decide the winner.

// Takeover is a MsgTimeoutNow from a stopped leader, which tells a voter to campaign immediately.
type Takeover struct {
	To    kv.NodeID
	Frame Frame
}

// Takeovers returns a Takeover for each other voter, longest log first, or nil if the replica is
// not the leader. One delivered message is enough, because the resulting campaign releases the
// other followers (L11). A voter in a newer term ignores the message.
func (g *Group) Takeovers() []Takeover {
	if g.status.role != Leader {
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
				Type: raftpb.MsgTimeoutNow.Enum(),
				From: new(uint64(g.replica)),
				To:   new(uint64(f.Replica)),
				Term: new(uint64(g.status.term)),
			}}})
		}
	}
	return out
}

// releaseFollowers frees the followers of a former leader to vote again, if that leader does not
// campaign because it is no longer a voter (L82) or is unhealthy (L84). It sends pre-vote requests
// that claim an empty log, so no voter grants them or delays its own campaign for them.
//
// Every replica gets one, because every replica can be bound. A learner in this replica's
// configuration may already be a voter in that of the others, and an outgoing voter still votes.
func (g *Group) releaseFollowers() {
	replicas := slices.Concat(g.conf.Voters, g.conf.VotersOutgoing, g.conf.Learners)
	slices.Sort(replicas)
	for _, id := range slices.Compact(replicas) {
		if id != uint64(g.replica) {
			g.send(&raftpb.Message{
				Type: raftpb.MsgPreVote.Enum(),
				From: new(uint64(g.replica)),
				To:   new(id),
				Term: new(uint64(g.status.term) + 1),
			})
		}
	}
}
