package replication

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/kvd-db/kvd/kv"
)

// Parting is the first release's name for Takeover.
//
// Deprecated: Use Takeover.
type Parting = Takeover

// Partings is the first release's name for Takeovers.
//
// Deprecated: Use Takeovers.
func (g *Group) Partings() []Parting { return g.Takeovers() }

// Progress calls fn with the replication progress of each replica, including this one.
//
// Deprecated: Use FollowerLogs.
func (g *Group) Progress(fn func(id kv.ReplicaID, learner bool, match kv.LogIndex, streaming bool)) {
	g.rn.WithProgress(func(id uint64, t raft.ProgressType, pr tracker.Progress) {
		fn(kv.ReplicaID(id), t == raft.ProgressTypeLearner, kv.LogIndex(pr.Match), pr.State == tracker.StateReplicate)
	})
}
