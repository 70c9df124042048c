package recovery

import (
	"bytes"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
)

// Plan describes the recovered cluster. Each survivor applies its own part of the plan.
type Plan struct {
	Cluster     uint64 // the old cluster ID; Core has the new one
	Survivors   []Survivor
	Lost        []kv.NodeInfo
	Core        core.Records    // the core's new records, excluding the partition descriptors
	Unnamed     []kv.KeyspaceID // keyspaces with data but no surviving record in the core
	Partitions  []Partition     // in key order, starting with the system partition
	Term        kv.Term         // initial term of new Raft groups
	ClockMargin time.Duration   // how far the lost nodes' clocks may have been ahead
}

// Survivor identifies a surviving store and its state at the time of its description.
type Survivor struct {
	Node        kv.NodeInfo
	Incarnation uint64
	Content     uint64
	// OldCopy is set if another survivor has witnessed log records that the store lacks. Its replicas
	// count as damaged.
	OldCopy bool `json:",omitempty"`
}

// Action says how a partition is recovered. Every action except Keep creates a new Raft group with
// one replica, and removes the other replicas.
type Action string

// The recovery actions.
const (
	Keep    Action = "keep"    // has a majority and is left unchanged
	Regroup Action = "regroup" // has a majority and loses no data, but needs a new group
	Salvage Action = "salvage" // lost its majority and continues from one replica
	Empty   Action = "empty"   // has no surviving replica and restarts empty
)

// Loses reports whether the action may lose acknowledged writes.
func (a Action) Loses() bool { return a == Salvage || a == Empty }

// Partition is one partition of the recovered cluster.
type Partition struct {
	Descriptor kv.Descriptor
	Action     Action
	// Source is the partition whose replica supplies the data, on the node that Descriptor names.
	// It differs from Descriptor.Partition if that replica missed a split.
	Source   kv.PartitionID `json:",omitempty"`
	Newest   kv.Timestamp   `json:",omitempty"` // newest version in the source replica
	Damage   string         `json:",omitempty"` // damage to the source replica
	Revision kv.Revision    `json:",omitempty"` // revision that a revisioned keyspace jumps to
}

// Needed reports whether any partition has lost its majority.
func (p *Plan) Needed() bool {
	return slices.ContainsFunc(p.Partitions, func(x Partition) bool { return x.Action.Loses() })
}

// Reaches reports whether an outcome query finds the owner of an anchor's key in the recovered
// cluster. A query only follows a key to a higher partition ID (rules X9, X18). An owner with a
// lower ID has data from before the transaction, so the outcome is lost.
func (p *Plan) Reaches(a Anchor) bool {
	i, found := slices.BinarySearchFunc(p.Partitions, a.Key, func(x Partition, key kv.Key) int {
		if x.Descriptor.Span.Contains(key) {
			return 0
		}
		return bytes.Compare(x.Descriptor.Span.Start, key)
	})
	if !found || p.Partitions[i].Descriptor.Partition < a.Partition {
		return false
	}
	// Before there were merges, only the anchor's partition itself redirected a query.
	return p.Core.HasMerges() || slices.ContainsFunc(p.Partitions, func(x Partition) bool {
		return x.Descriptor.Partition == a.Partition
	})
}

// Records returns the core's records for the recovered cluster. It raises the timestamp bound
// beyond now, because the lost nodes may have issued timestamps since the plan was created.
func (p *Plan) Records(now kv.Timestamp) *core.Records {
	r := p.Core
	r.Advance(now, p.ClockMargin)
	r.Partitions = nil
	for i := range p.Partitions {
		r.Partitions = append(r.Partitions, p.Partitions[i].Descriptor)
	}
	return &r
}

// JumpTarget returns the revision that a revisioned partition skips ahead to, which kv.JumpTarget
// derives from the start time of the recovered cluster. That time includes the clock margin,
// because a restore may have advanced the revision based on a lost node's clock.
func (p *Plan) JumpTarget(x *Partition) (to kv.Revision, byClock bool) {
	return kv.JumpTarget(p.Core.Bound+kv.MakeTimestamp(p.ClockMargin.Milliseconds(), 0), kv.Revision(x.Newest))
}

// Survivor returns the survivor with node ID n, and reports whether it exists.
func (p *Plan) Survivor(n kv.NodeID) (Survivor, bool) {
	for _, s := range p.Survivors {
		if s.Node.ID == n {
			return s, true
		}
	}
	return Survivor{}, false
}

// validate checks that the core's records can be loaded and that the partitions cover each keyspace
// exactly once.
func (p *Plan) validate() error {
	if p.Cluster == 0 || p.Core.Cluster == 0 || p.Core.Cluster == p.Cluster || p.ClockMargin < 0 {
		return kv.Errorf(kv.Invalid, "the old cluster ID, the new cluster ID or the clock margin is invalid")
	}
	if _, err := p.Records(0).Keys(); err != nil {
		return err
	}
	rest, seen := p.Partitions, map[kv.PartitionID]bool{}
	for _, k := range withSystem(p.Core.Keyspaces) {
		for left := k.Span(); !bytes.Equal(left.Start, left.End); rest = rest[1:] {
			if len(rest) == 0 || rest[0].Descriptor.Keyspace != k.ID ||
				!bytes.Equal(rest[0].Descriptor.Span.Start, left.Start) {
				return kv.Errorf(kv.Invalid, "the partitions do not cover keyspace %d exactly once", k.ID)
			}
			d := &rest[0].Descriptor
			if seen[d.Partition] || !p.feasible(&rest[0]) {
				return kv.Errorf(kv.Invalid, "the action for partition %d cannot be applied: the partition is listed twice, or the action is unknown or does not fit the partition and the surviving nodes", d.Partition)
			}
			seen[d.Partition] = true
			left.Start = d.Span.End
		}
	}
	if len(rest) > 0 {
		return kv.Errorf(kv.Invalid, "partition %d is outside all keyspaces", rest[0].Descriptor.Partition)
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

// withSystem prepends keyspace 0, which the system partition covers.
func withSystem(keyspaces []kv.Keyspace) []kv.Keyspace {
	return append([]kv.Keyspace{{}}, keyspaces...)
}
