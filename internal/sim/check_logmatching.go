package sim

import (
	"github.com/cespare/xxhash/v2"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// logs holds a checksum of every entry that any node has logged, to check Raft's log matching
// property: entries with the same index and term are identical. Replicas at the same applied index
// are then equal.
type logs map[kv.PartitionID]map[logPoint]uint64

// logPoint identifies an entry in a group's log.
type logPoint struct {
	index kv.LogIndex
	term  kv.Term
}

func (l logs) match(w *World, p *process, a *replication.Append) {
	group := l[a.Partition()]
	if group == nil {
		group = map[logPoint]uint64{}
		l[a.Partition()] = group
	}
	for _, e := range a.Log.Entries {
		at, sum := logPoint{e.Index, e.Term}, xxhash.Sum64(e.Data)+uint64(e.Type)
		if was, ok := group[at]; ok && was != sum {
			w.violate("log matching", "", "partition %d has two entries at index %d in term %d, one of them on node %d", a.Partition(), e.Index, e.Term, p.m.id)
		} else if !ok && a.Partition() != kv.SystemPartition {
			p.noteAdditions(e.Data)
		}
		group[at] = sum
	}
}
