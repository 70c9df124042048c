package node

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/replication"
)

// damage has the replicas of this node that must not run any more (rule 56), and finds those that are gone.
type damage struct {
	loop        *loop
	health      *health
	creations   *creations
	tombstones  *tombstones
	leaderships *leaderships
	replicas    []*mvcc.ReplicaState
	missing     map[kv.PartitionID]missing
	handovers   []*handover
}

// stopIfDamaged stops a replica if an error of the engine says that it is damaged.
func (d *damage) stopIfDamaged(p kv.PartitionID, err error) {
	if d.loop.tooNew(err) {
		return
	}
	if r := d.loop.replicas[p]; r != nil && kv.KindOf(err) == kv.Corruption {
		d.stop(r.group, err)
	}
}

// stop stops a replica that was found damaged while it ran (rule 56).
func (d *damage) stop(g *replication.Group, err error) {
	if d.loop.tooNew(err) {
		return
	}
	p := g.Partition()
	r := d.loop.replicas[p]
	if r == nil {
		return
	}
	d.leaderships.retire(r, d.handOver)
	d.creations.keepLog(p, g.View()) // what the log holds of it stays until the replica is destroyed
	d.add(&mvcc.ReplicaState{Replica: g.Replica(), Descriptor: *g.Descriptor().Clone()}, err)
}

// add notes a replica that stays closed, until the core has it replaced.
func (d *damage) add(s *mvcc.ReplicaState, err error) {
	d.replicas = append(d.replicas, s)
	d.health.fault(s.Descriptor.Partition, kv.Errorf(kv.KindOf(err), "replica %d is damaged and stays stopped; it is replaced from its peers, or, if it is the only one, restored by hand: %v", s.Replica, err))
}

// of is the damaged replica of a partition that the node holds, nil if there is none.
func (d *damage) of(p kv.PartitionID) *mvcc.ReplicaState {
	for _, s := range d.replicas {
		if s.Descriptor.Partition == p {
			return s
		}
	}
	return nil
}

// refs names them for the core.
func (d *damage) refs() (refs []core.ReplicaRef) {
	for _, s := range d.replicas {
		refs = append(refs, core.ReplicaRef{Partition: s.Descriptor.Partition, Replica: s.Replica})
	}
	return refs
}

// replace makes room for a new replica in place of a damaged one.
func (d *damage) replace(s *mvcc.ReplicaState) {
	d.replicas = slices.DeleteFunc(d.replicas, func(d *mvcc.ReplicaState) bool { return d == s })
	d.tombstones.begin(s, true)
}

// handover is a leader that was stopped as damaged and whose followers are asked to take over: one after the other, again
// and again for a while, since a message may be lost and nobody answers.
type handover struct {
	takeovers []replication.Takeover
	next      int
	until     kv.Instant
}

const handoverTime = kv.Instant(3 * time.Second)

func (d *damage) handOver(g *replication.Group) {
	if takeovers := g.Takeovers(); len(takeovers) > 0 {
		f := &handover{takeovers: takeovers, until: d.loop.now + handoverTime}
		d.handovers = append(d.handovers, f)
		d.sendNextTakeover(f)
	}
}

func (d *damage) sendNextTakeover(f *handover) {
	w := f.takeovers[f.next%len(f.takeovers)]
	f.next++
	d.loop.send(w.To, Message{Raft: &w.Frame})
}

// tick asks the next follower of each.
func (d *damage) tick() {
	d.handovers = slices.DeleteFunc(d.handovers, func(f *handover) bool { return d.loop.now > f.until })
	for _, f := range d.handovers {
		d.sendNextTakeover(f)
	}
}
