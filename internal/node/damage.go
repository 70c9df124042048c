package node

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/replication"
)

// damage tracks the damaged replicas of this loop, which must never run again (rule 56), and
// detects replicas that have been lost entirely.
type damage struct {
	loop        *loop
	health      *health
	creations   *creations
	tombstones  *tombstones
	leaderships *leaderships
	locator     *coreLocator
	replicas    []*mvcc.ReplicaState
	missing     map[kv.PartitionID]missing
	handovers   []*handover
	outvoted    map[string]bool // the keys from outvotedKey that are stored, or about to be
	suspended   suspensions

	outdated map[kv.PartitionID]kv.ReplicaID // Boot.Outdated
	// contradicted is set once a leader has contradicted a committed entry. The loop then ignores
	// all messages, so that nothing replaces its data before the host stops the node (rule L98).
	contradicted bool
}

// stopIfDamaged stops the replica of partition p if err reports corruption.
func (d *damage) stopIfDamaged(p kv.PartitionID, err error) {
	if d.loop.tooNew(err) {
		return
	}
	if r := d.loop.replicas[p]; r != nil && kv.KindOf(err) == kv.Corruption {
		d.stop(r.group, err)
	}
}

// stop permanently stops a running replica that was found damaged (rule 56).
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
	// Keep its log records until the replica is destroyed.
	d.creations.keepLog(p, g.View())
	if e := kv.AsError(err); e.What == replication.Contradicted {
		d.contradicted = true
		d.loop.out.Contradiction = e.Message
		return
	}
	d.add(&mvcc.ReplicaState{Replica: g.Replica(), Descriptor: *g.Descriptor().Clone()}, err)
}

// add records a damaged replica, which stays closed until the core replaces it.
func (d *damage) add(s *mvcc.ReplicaState, err error) {
	d.replicas = append(d.replicas, s)
	d.health.fault(s.Descriptor.Partition, kv.Errorf(kv.KindOf(err),
		"replica %d is damaged and stays stopped; "+
			"it will be replaced from its peers or, if it is the only replica, must be restored manually: %v",
		s.Replica, err))
}

// of returns the damaged replica of partition p, or nil if there is none.
func (d *damage) of(p kv.PartitionID) *mvcc.ReplicaState {
	for _, s := range d.replicas {
		if s.Descriptor.Partition == p {
			return s
		}
	}
	return nil
}

// refs lists the damaged replicas for a report to the core.
func (d *damage) refs() (refs []core.ReplicaRef) {
	for _, s := range d.replicas {
		refs = append(refs, core.ReplicaRef{Partition: s.Descriptor.Partition, Replica: s.Replica})
	}
	return refs
}

// replace destroys a damaged replica, so that a new replica can take its place.
func (d *damage) replace(s *mvcc.ReplicaState) {
	d.replicas = slices.DeleteFunc(d.replicas, func(d *mvcc.ReplicaState) bool { return d == s })
	d.tombstones.begin(s, true)
}

// handover tracks a damaged leader that has stopped and is asking its followers to take over. The
// requests go to one follower after another and are repeated for handoverTime, because they may be
// lost and are not acknowledged.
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

// tick sends the next takeover request of each handover.
func (d *damage) tick() {
	d.handovers = slices.DeleteFunc(d.handovers, func(f *handover) bool { return d.loop.now > f.until })
	for _, f := range d.handovers {
		d.sendNextTakeover(f)
	}
}
