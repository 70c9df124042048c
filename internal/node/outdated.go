package node

import "github.com/kvd-db/kvd/kv"

// Progress tells a peer that the sender's log is durable below record number End. The host sends
// and receives it, so that peers can tell if the sender's directory is later rolled back (rule
// L94).
type Progress struct {
	Run, End uint64
	Served   bool // the run could vote while the core was working
}

// Held returns the newest replica of each partition that the engine or the log contains.
func (b *Boot) Held() map[kv.PartitionID]kv.ReplicaID {
	held := map[kv.PartitionID]kv.ReplicaID{}
	for _, s := range b.Replicas {
		held[s.Descriptor.Partition] = s.Replica
	}
	for _, g := range b.Log.Groups {
		if id := g.View.ReplicaID(); id > held[g.Group] {
			held[g.Group] = id
		}
	}
	return held
}

func errOutdated() error {
	return kv.Errorf(kv.Corruption,
		"its data directory does not continue the history that other nodes remember, "+
			"as after a rollback to an old copy")
}

// checkOutdated returns a corruption error if the replica was given up after a rollback.
func (r *replay) checkOutdated() error {
	if r.state.Replica <= r.store.outdated(r.state.Descriptor.Partition) {
		return errOutdated()
	}
	return nil
}

// SetOutdated names the replicas that count as damaged, as Boot.Outdated does for a running node.
func (s *Stopped) SetOutdated(replicas map[kv.PartitionID]kv.ReplicaID) {
	s.outdatedReplicas = replicas
}

func (s *Stopped) outdated(p kv.PartitionID) kv.ReplicaID { return s.outdatedReplicas[p] }
