package node

import (
	"slices"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
)

// suspendedKey is the system key that holds the latest core.Retain.Suspended, so that a restart does not
// lift a suspension. It is local to this store, and absent while the list is empty.
const suspendedKey = "suspended"

// suspensions knows the replicas that must not serve, because they differ from others (rule Y9).
type suspensions struct {
	replicas []core.ReplicaRef
	revision kv.Revision // of the core, at which it sent the list
}

// suspend adopts the core's list. Loop 0 stores it for all loops.
func (d *damage) suspend(m *core.Retain) {
	s := &d.suspended
	if m.Revision < s.revision {
		return
	}
	s.revision = m.Revision
	if d.loop.id.Loop == 0 && !slices.Equal(s.replicas, m.Suspended) {
		a := &Apply{kind: applySuspend, state: stubState(kv.SystemPartition, 0), suspended: m.Suspended}
		d.creations.applies.add(a)
	}
	s.replicas = m.Suspended
	for _, x := range s.replicas {
		if r := d.running(x.Partition, x.Replica); r != nil && r.leading {
			r.group.TransferOrStepDown() // the replicas of the majority can serve
		}
	}
}

// load reads the value of suspendedKey. The core sends the list again if it is unreadable.
func (s *suspensions) load(value []byte) {
	d := kv.NewDecoder("list of suspended replicas", value)
	if refs := decodeRefs(d); d.Finish() == nil {
		s.replicas = refs
	}
}

func (r *runner) storeSuspended(refs []core.ReplicaRef) error {
	r.flush = true
	if len(refs) == 0 {
		return r.open().DeleteSystem(suspendedKey)
	}
	return r.open().PutSystem(suspendedKey, appendRefs(nil, refs))
}

// refuses reports whether a replica must refuse a request. Transactions that have begun may still end,
// because their locks would block other partitions.
func (s *suspensions) refuses(r *replica, req *kv.Request) bool {
	if len(s.replicas) == 0 || req.Outcome != nil || req.Stage != nil || req.Resolve != nil {
		return false
	}
	return slices.ContainsFunc(s.replicas, func(x core.ReplicaRef) bool {
		return x.Partition == r.group.Partition() && (x.Replica == 0 || x.Replica == r.group.Replica())
	})
}

func errSuspended(p kv.PartitionID) *kv.Error {
	e := kv.Errorf(kv.Unavailable,
		"the replicas of partition %d differ, so it serves nothing until a majority or an administrator decides between them",
		p).
		WithRemedy("; the request had no effect; run kvcli status for details")
	e.Partition = p
	return e
}
