package core

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// orders sends the orders that create and drop replicas, and repeats them until they are done.
type orders struct {
	env        *leaderEnv
	state      *state
	partitions *partitionTable
	nodes      *nodeTable
	drops      *drops
	operators  *operators
	merges     *merges

	fresh    []*order // orders not sent yet
	sent     []*order // sorted by due time; completed orders are skipped
	sendLeft int      // number of orders that may still be sent in this tick
	// finishing holds the time at which keyspaceReady or forgetKeyspace was last proposed.
	finishing map[kv.KeyspaceID]kv.Instant
}

// order tracks an Order that is repeated until it is done.
type order struct {
	to      kv.NodeID
	order   Order
	replica kv.ReplicaID
	due     kv.Instant // next send time; 0 means immediately
	done    bool
}

// forgetPartition discards the leader's state for a partition whose record was deleted.
func (ord *orders) forgetPartition(p kv.PartitionID) {
	ps := ord.partitions.edit(p)
	for _, o := range ps.orders {
		o.done = true
	}
	ord.nodes.setLeader(p, ps, 0)
	ord.partitions.delete(ps)
}

// sync updates a partition's orders to match its descriptor and the phase of its keyspace. An
// existing order that is still needed keeps its retry schedule.
func (ord *orders) sync(d *kv.Descriptor) {
	wanted := ord.wanted(d, ord.partitions.peek(d.Partition))
	if len(wanted) == 0 && ord.partitions.peek(d.Partition) == &unreported {
		return
	}
	ps := ord.partitions.edit(d.Partition)
	isMember := func(r kv.ReplicaID) bool { return d.NodeOf(r) != 0 }
	ps.exist = slices.DeleteFunc(ps.exist, func(r kv.ReplicaID) bool { return !isMember(r) })
	ps.gone = slices.DeleteFunc(ps.gone, func(r kv.ReplicaID) bool { return !isMember(r) })
	old := ps.orders
	ps.orders = nil
	for _, o := range wanted {
		if i := slices.IndexFunc(old, o.same); i >= 0 {
			ps.orders = append(ps.orders, old[i])
			old = slices.Delete(old, i, i+1)
			continue
		}
		ps.orders = append(ps.orders, o)
		ord.fresh = append(ord.fresh, o)
	}
	for _, o := range old {
		o.done = true
	}
}

// same reports whether two orders ask the same node for the same action.
//
// Descriptors are compared by pointer. A stored descriptor is never modified, so a change gives a
// new pointer, and a new order replaces the one with the old descriptor.
func (o *order) same(p *order) bool {
	sameDrop := (o.order.Drop == nil) == (p.order.Drop == nil)
	sameJoin := (o.order.Join == nil) == (p.order.Join == nil)
	return o.replica == p.replica && o.to == p.to && o.order.Create == p.order.Create && sameDrop && sameJoin &&
		(o.order.Join == nil || o.order.Join.Descriptor == p.order.Join.Descriptor)
}

// wanted returns the orders for the replicas that still have to be created or dropped.
func (ord *orders) wanted(d *kv.Descriptor, ps *partitionState) []*order {
	phase := ord.state.phase(d)
	var wanted []*order
	for _, r := range d.Replicas {
		o := &order{to: r.Node, replica: r.ID}
		switch {
		case phase == phaseDropping && !slices.Contains(ps.gone, r.ID):
			o.order.Drop = &DropOrder{Partition: d.Partition, Replica: r.ID}
		case phase == phaseDropping || slices.Contains(ps.exist, r.ID):
			continue
		case ord.state.merges[d.Partition].converts(r):
			o.order.Convert = ord.state.merges[d.Partition].order()
		case phase == phaseCreating && d.Generation == 1:
			k, _ := ord.state.keyspace(d.Keyspace)
			o.order.Create = d
			o.order.Floor = k.RevisionFloor()
		case phase == phaseCreating || r.Role == kv.RoleLearner || r.ID < ord.state.splits.newborn[d.Partition]:
			// Join also covers an initial replica that was not created before the partition
			// changed, because it can no longer start from the initial configuration. The same is
			// true of a replica whose node received a snapshot instead of applying the split.
			o.order.Join = &JoinOrder{Descriptor: d, Replica: r.ID}
		default:
			continue
		}
		wanted = append(wanted, o)
	}
	return wanted
}

// send sends new orders and repeats overdue orders, up to a limit per tick. Orders for dead nodes
// stay queued, and are sent when the node is back.
func (ord *orders) send() {
	if !ord.env.ticked {
		return // the current time is unknown before the first tick
	}
	ord.sendFrom(&ord.fresh)
	ord.sendFrom(&ord.sent)
	ord.drops.sendSeals()
}

// sendFrom sends the due orders at the head of a queue.
//
// Every order returns to ord.sent with the same delay. That keeps the queue sorted without a heap,
// and the loop stops when it reaches an order that it has just sent.
func (ord *orders) sendFrom(queue *[]*order) {
	for len(*queue) > 0 && (*queue)[0].due <= ord.env.now && ord.sendLeft > 0 {
		o := (*queue)[0]
		*queue = (*queue)[1:]
		if o.done {
			continue
		}
		if ord.nodes.liveness(o.to) != kv.NodeDead {
			ord.env.sink.Order(o.to, o.order)
			ord.sendLeft--
		}
		o.due = ord.env.now.Add(ord.env.opts.OrderRetry)
		ord.sent = append(ord.sent, o)
	}
}

// OrderDone handles a node's notification that it has completed an order, or that the order has
// failed.
func (m *Machine) OrderDone(from kv.NodeID, done OrderDone) {
	if m.lead != nil {
		m.lead.orders.handleDone(from, done)
	}
}

func (ord *orders) handleDone(from kv.NodeID, done OrderDone) {
	d, ok := ord.state.partition(done.Partition)
	if !ok {
		return
	}
	ps := ord.partitions.edit(done.Partition)
	switch {
	case done.Err != "" && done.Replica == 0:
		ord.merges.orderFailed(done)
		if op := ps.operator; op != nil && op.sent.to == from {
			ord.operators.orderFailed(op, done.Err)
		}
		return
	case done.Replica == 0 && done.Dropped:
		if x := ord.drops.sealing[d.Keyspace]; x != nil {
			x.sealed[d.Partition] = true
		}
		return
	case done.Replica == 0: // the leader reports progress on a replica change
		if op := ps.operator; op != nil && op.sent.to == from {
			op.progressAt = ord.env.now
		}
		return
	case d.NodeOf(done.Replica) != from:
		return // the replica is no longer a member
	case done.Err != "" && done.Replica < ord.state.splits.newborn[done.Partition]:
		return // the node has not applied the split yet
	case done.Err != "":
		ps.failure.note(done.Err, ord.env.now)
		return
	case done.Dropped:
		ord.markGone(ps, done.Replica)
	default:
		ord.markExists(ps, done.Replica)
	}
	ps.failure.why = ""
}

func (ord *orders) markExists(ps *partitionState, r kv.ReplicaID) {
	if !slices.Contains(ps.exist, r) {
		ps.exist = append(ps.exist, r)
	}
	ps.finish(func(o *order) bool { return o.replica == r && o.order.Drop == nil })
}

func (ord *orders) markGone(ps *partitionState, r kv.ReplicaID) {
	if !slices.Contains(ps.gone, r) {
		ps.gone = append(ps.gone, r)
	}
	ps.finish(func(o *order) bool { return o.replica == r && o.order.Drop != nil })
}

func (ps *partitionState) finish(is func(*order) bool) {
	ps.orders = slices.DeleteFunc(ps.orders, func(o *order) bool {
		o.done = o.done || is(o)
		return o.done
	})
}

// finishKeyspaces advances the keyspaces that are being created or dropped. It continues sealing,
// marks a keyspace as ready once all its replicas exist, and deletes the records of a dropped
// keyspace once all its replicas are deleted. It does not wait for deletions on dead nodes. If such
// a node returns, it reports replicas that have no record, and they are dropped then.
func (ord *orders) finishKeyspaces() {
	f := ord.finishing
	ord.state.keyspaces.Ascend(func(k keyspaceRecord) bool {
		if k.Sealing {
			ord.drops.driveSealing(k)
		}
		if at, ok := f[k.ID]; k.Phase == phaseReady || ok && ord.env.now-at < proposalRetry || ord.outstanding(k) {
			return true
		}
		f[k.ID] = ord.env.now
		if k.Phase == phaseCreating {
			ord.env.propose(&keyspaceReady{Keyspace: k.ID})
		} else {
			ord.env.propose(&forgetKeyspace{Keyspace: k.ID})
		}
		return true
	})
	for _, id := range sortedKeys(f) {
		if k, ok := ord.state.keyspace(id); !ok || k.Phase == phaseReady {
			delete(f, id)
		}
	}
}

// outstanding reports whether the keyspace's current phase still waits for orders to complete.
func (ord *orders) outstanding(k keyspaceRecord) bool {
	left := false
	ord.state.partitionsOf(k.Keyspace, func(d *kv.Descriptor) bool {
		ps := ord.partitions.peek(d.Partition)
		if ps == &unreported {
			left = true
			return false
		}
		left = slices.ContainsFunc(ps.orders, func(o *order) bool {
			// A creation also waits for dead nodes, because keyspaceReady ends the orders for the
			// initial replicas. It completes when such a node returns or its replica is replaced.
			return k.Phase == phaseCreating || ord.nodes.liveness(o.to) != kv.NodeDead
		})
		return !left
	})
	return left
}
