package node

import (
	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
)

// coreOrders executes the orders that this node receives from the core or from a partition's
// leader.
type coreOrders struct {
	loop       *loop
	changes    *replicaChanges
	splits     *splits
	merges     *merges
	creations  *creations
	tombstones *tombstones
	damage     *damage
}

// receive dispatches an order by its type.
func (k *coreOrders) receive(from kv.NodeID, o *core.Order) {
	switch {
	case o.Create != nil:
		k.create(from, o.Create, 0, o.Floor)
	case o.Join != nil:
		k.create(from, o.Join.Descriptor, o.Join.Replica, 0)
	case o.Drop != nil:
		k.drop(from, o.Drop)
	case o.ChangeReplicas != nil:
		k.change(from, o.ChangeReplicas)
	case o.Split != nil:
		k.splits.begin(from, o.Split)
	case o.Freeze != nil:
		k.merges.freeze(from, o.Freeze)
	case o.Convert != nil:
		k.merges.convert(*o.Convert)
	case o.Seal != nil:
		k.seal(from, o.Seal)
	case o.Settle != nil:
		k.settle(o.Settle)
	case o.Compare != nil:
		if r := k.loop.replicas[o.Compare.Partition]; r != nil && r.leading && r.server != nil {
			r.server.ProposeDigest(o.Compare.ID)
		}
	case o.Stop != nil:
		k.damage.outvote(o.Stop)
	case o.MoveLeader != nil:
		if r := k.loop.replicas[o.MoveLeader.Partition]; r != nil && r.leading {
			to, _ := r.group.Descriptor().ReplicaOn(o.MoveLeader.To)
			if err := r.group.Transfer(to.ID); err != nil {
				k.loop.send(from, Message{OrderDone: &core.OrderDone{
					Partition: o.MoveLeader.Partition,
					Err:       err.Message,
				}})
			}
		}
	}
}

// change starts a membership change unless one is in progress. As an exception, the core may cancel
// its own change by ordering the removal of the new replica. Otherwise a node that died while
// receiving a snapshot would block all repairs of the partition.
func (k *coreOrders) change(from kv.NodeID, c *core.ReplicaChange) {
	r := k.loop.replicas[c.Partition]
	if r == nil || !r.leading || r.group.Descriptor().Generation > c.Generation {
		return
	}
	if x := r.change; x == nil || x.requester.request == 0 && x.add != 0 && x.add == c.Remove {
		r.change = nil
		k.changes.begin(r, changeRequester{node: from}, c)
	}
}

// create creates the replica that descriptor d assigns to this node. If learner is not 0, it must
// be that replica's ID, and the replica starts empty.
func (k *coreOrders) create(from kv.NodeID, d *kv.Descriptor, learner kv.ReplicaID, floor kv.Revision) {
	rep, ok := d.ReplicaOn(k.loop.id.Node)
	p := d.Partition
	if !ok || learner != 0 && rep.ID != learner {
		return
	}
	if r := k.loop.replicas[p]; r != nil {
		if r.group.Replica() == rep.ID {
			k.loop.send(from, Message{OrderDone: &core.OrderDone{Partition: p, Replica: rep.ID}})
		} else if r.group.Replica() < learner {
			// The descriptor proves that the older replica was removed. The core's order to drop it
			// may come so late that the new one would be reported as lost.
			k.drop(from, &core.DropOrder{Partition: p, Replica: r.group.Replica()})
		}
		return // the replica exists, or an older one must be dropped first
	}
	// Orders are repeated and may be late. A replica that was destroyed, or that only the log has,
	// may have voted, and must not return empty under its ID (L39, X6). In the other cases a
	// replica of the partition is still being created, replaced or destroyed, and a later order
	// will succeed.
	if rep.ID <= k.tombstones.of(p) || k.damage.awaited(p) ||
		k.tombstones.isDestroying(p) || k.creations.logOnly.of(p) != 0 {
		return
	}
	k.creations.claim(&creation{desc: d, replica: rep.ID, from: from, learner: learner != 0, floor: floor})
}

func (k *coreOrders) drop(from kv.NodeID, o *core.DropOrder) {
	r := k.loop.replicas[o.Partition]
	if r != nil && r.group.Replica() == o.Replica {
		// Do not destroy a replica that is replaying its log after a restart, because the entries
		// may include a split. The core will repeat the order.
		if !r.group.Replaying() {
			k.tombstones.destroy(r)
		}
		return
	}
	if s := k.damage.of(o.Partition); s != nil && s.Replica == o.Replica {
		k.damage.replace(s)
		return
	}
	ref := core.ReplicaRef{Partition: o.Partition, Replica: o.Replica}
	if k.creations.logOnly.of(o.Partition) == o.Replica || k.creations.isUnfinished(ref) {
		k.tombstones.begin(stubState(o.Partition, o.Replica), false)
		return
	}
	// Nothing is left to drop. That must not be confirmed while a creation may still produce the
	// replica.
	if !k.creations.isCreating(o.Partition) {
		k.loop.send(from, Message{OrderDone: &core.OrderDone{
			Partition: o.Partition,
			Replica:   o.Replica,
			Dropped:   true,
		}})
	}
}
