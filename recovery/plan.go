package recovery

import (
	"bytes"
	"slices"
	"time"

	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/kv"
)

// Plan says what becomes of a cluster. Each survivor does its own part of it.
type Plan struct {
	Cluster     uint64 // the id until now; Core has the new one
	Survivors   []Survivor
	Lost        []kv.NodeInfo
	Core        core.Records    // without its partitions
	Unnamed     []kv.KeyspaceID // keyspaces that have data, and no record in what is left of the core
	Partitions  []Partition     // in key order: the system partition is the first
	Term        kv.Term         // in which new groups begin
	ClockMargin time.Duration   // how far the lost nodes' clocks may have been ahead
}

// Survivor is a store as it was described.
type Survivor struct {
	Node        kv.NodeInfo
	Incarnation uint64
	Content     uint64
}

// Action is what is done with a partition. All but Keep make a new group of one replica, and remove the other replicas.
type Action string

// The actions.
const (
	Keep    Action = "keep"    // it has a majority, and is left alone
	Regroup Action = "regroup" // it has a majority and loses nothing, but cannot stay as it is
	Salvage Action = "salvage" // it goes on with what one replica has
	Empty   Action = "empty"   // nothing is left of it
)

// Loses reports whether acknowledged writes may be missing afterwards.
func (a Action) Loses() bool { return a == Salvage || a == Empty }

// Partition is one partition of the recovered cluster.
type Partition struct {
	Descriptor kv.Descriptor
	Action     Action
	// Source is the partition whose replica has the data, on the node that the descriptor names. It is another one if
	// that replica has missed a split.
	Source   kv.PartitionID `json:",omitempty"`
	Newest   kv.Timestamp   `json:",omitempty"` // of that replica
	Damage   string         `json:",omitempty"` // of that replica
	Revision kv.Revision    `json:",omitempty"` // to which a revisioned keyspace jumps
}

// Needed reports whether any partition has lost its majority.
func (p *Plan) Needed() bool {
	return slices.ContainsFunc(p.Partitions, func(x Partition) bool { return x.Action.Loses() })
}

// Records is the core of the recovered cluster. Lost nodes may have granted timestamps since the plan was made, until now.
func (p *Plan) Records(now kv.Timestamp) *core.Records {
	r := p.Core
	r.Bound = max(r.Bound, now) + kv.MakeTimestamp(p.ClockMargin.Milliseconds(), 0)
	r.Partitions = nil
	for i := range p.Partitions {
		r.Partitions = append(r.Partitions, p.Partitions[i].Descriptor)
	}
	return &r
}

// JumpTarget is kv.JumpTarget for a revisioned partition, at the time with which the recovered cluster
// starts. That includes the clock margin, because a restore may have jumped by a lost node's clock.
func (p *Plan) JumpTarget(x *Partition) (to kv.Revision, byClock bool) {
	return kv.JumpTarget(p.Core.Bound+kv.MakeTimestamp(p.ClockMargin.Milliseconds(), 0), kv.Revision(x.Newest))
}

// Survivor is the one with a node id.
func (p *Plan) Survivor(n kv.NodeID) (Survivor, bool) {
	for _, s := range p.Survivors {
		if s.Node.ID == n {
			return s, true
		}
	}
	return Survivor{}, false
}

// validate insists on a core that can be loaded, and on partitions that cover each keyspace exactly once.
func (p *Plan) validate() error {
	if p.Cluster == 0 || p.Core.Cluster == 0 || p.Core.Cluster == p.Cluster || p.ClockMargin < 0 {
		return kv.Errorf(kv.Invalid, "it lacks the old cluster id, a new one, or the clock margin")
	}
	if _, err := p.Records(0).Keys(); err != nil {
		return err
	}
	rest, seen := p.Partitions, map[kv.PartitionID]bool{}
	for _, k := range withSystem(p.Core.Keyspaces) {
		for left := k.Span(); !bytes.Equal(left.Start, left.End); rest = rest[1:] {
			if len(rest) == 0 || rest[0].Descriptor.Keyspace != k.ID || !bytes.Equal(rest[0].Descriptor.Span.Start, left.Start) {
				return kv.Errorf(kv.Invalid, "its partitions do not cover keyspace %d exactly once", k.ID)
			}
			d := &rest[0].Descriptor
			if seen[d.Partition] || !p.feasible(&rest[0]) {
				return kv.Errorf(kv.Invalid, "what it says of partition %d cannot be done", d.Partition)
			}
			seen[d.Partition], left.Start = true, d.Span.End
		}
	}
	if len(rest) > 0 {
		return kv.Errorf(kv.Invalid, "partition %d lies outside of all keyspaces", rest[0].Descriptor.Partition)
	}
	return nil
}

func (p *Plan) feasible(x *Partition) bool {
	d := &x.Descriptor
	switch x.Action {
	case Keep:
		return d.Partition != kv.SystemPartition
	case Regroup, Salvage, Empty:
		if len(d.Replicas) != 1 {
			return false
		}
		_, survives := p.Survivor(d.Replicas[0].Node)
		return survives && (x.Source == 0) == (x.Action == Empty)
	}
	return false
}

// withSystem puts keyspace 0 first, which the system partition covers.
func withSystem(keyspaces []kv.Keyspace) []kv.Keyspace {
	return append([]kv.Keyspace{{}}, keyspaces...)
}
