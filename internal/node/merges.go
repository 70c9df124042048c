package node

import (
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/replication"
)

// merges is this loop's part in the merges of partitions, which the core's leader drives
// (docs/design/merges.md).
type merges struct {
	loop        *loop
	locator     *coreLocator
	splits      *splits
	leaderships *leaderships
	applies     *applies
	creations   *creations
	tombstones  *tombstones
	damage      *damage
	log         *logTruncation
	frozen      []*frozenReplica
}

// frozenReplica is a replica that has applied a freeze, and waits for the core's decision.
type frozenReplica struct {
	rep      *replica
	into     kv.PartitionID
	index    kv.LogIndex // at or after the freeze
	durable  bool        // the engine has flushed index
	reportAt kv.Instant
}

// freezeReportInterval is short, because a lost report or thaw order keeps requests waiting.
const freezeReportInterval = kv.Instant(200 * time.Millisecond)

// The time limit of a drain grows with the latency of the disks (rule L86). A transaction needs
// drainRounds commits in a row: its locks, its record, the resolution and the record's deletion.
const (
	drainRounds   = 4
	drainSlackMax = 8 * time.Second
)

// freeze handles an order to freeze or thaw a partition. The core repeats both.
func (m *merges) freeze(from kv.NodeID, o *core.FreezeOrder) {
	if o.Thaw {
		if r := m.loop.replicas[o.Partition]; r != nil && r.leading && r.applied.mergingInto == o.Into {
			_ = r.group.ProposeConf(replication.Freeze(r.group.Descriptor(), 0))
		}
		return
	}
	order := &core.SplitOrder{Partition: o.Partition, Generation: o.Generation, New: o.Into}
	if x := m.splits.admit(from, order); x != nil {
		x.freezes = true
		x.slack = kv.Instant(min(drainRounds*m.loop.groups.Slack(), drainSlackMax).Round(100 * time.Millisecond))
		m.splits.drain(x, x.rep.group.Descriptor().Span.Start)
	}
}

// mayBeFrozen reports whether a leader has applied or proposed a freeze.
func (r *replica) mayBeFrozen() bool {
	return r.applied.mergingInto != 0 || r.split != nil && r.split.freezes && r.split.phase == splitProposed
}

// freezeApplied reacts if r.applied.mergingInto has changed from was.
func (m *merges) freezeApplied(r *replica, was kv.PartitionID) {
	switch into := r.applied.mergingInto; {
	case into == was:
	case into != 0:
		r.split = nil
		m.frozen = append(m.frozen, &frozenReplica{rep: r, into: into, index: r.group.Applied()})
	case r.leading:
		r.timestamped.Reopen(nil)
	}
}

// report has the freezes flushed, and reports them until the core ends them (rules X14, X15).
func (m *merges) report() {
	l := m.loop
	m.frozen = slices.DeleteFunc(m.frozen, func(f *frozenReplica) bool {
		return f.rep.applied.mergingInto != f.into || l.replicas[f.rep.group.Partition()] != f.rep
	})
	for _, f := range m.frozen {
		// The core commits the merge once every replica has reported a term, and both groups end
		// then. A replica that lost its unflushed entries in a crash would have no leader to catch
		// up from.
		durable := f.rep.applied.flushed >= f.index
		if durable == f.durable && l.now < f.reportAt {
			continue
		}
		f.durable = durable
		f.reportAt = l.now + freezeReportInterval
		report := &core.FreezeReport{Partition: f.rep.group.Partition(), Into: f.into}
		if durable {
			report.Term = f.rep.group.Term()
		} else {
			m.log.flushEngine()
		}
		if to := m.locator.leader(); to != 0 {
			l.send(to, Message{Frozen: report})
		}
	}
}

// convert performs one step of a committed merge. The order visits the loops of the lower, the
// upper and the merged partition in turn. Every step may be repeated (rule X16).
func (m *merges) convert(o core.ConvertOrder) {
	p := o.Partition
	own, member := o.Merged.ReplicaOn(m.loop.id.Node)
	switch {
	case !member || m.creations.isStarting(p):
	case p != o.Merged.Partition:
		m.retire(o)
	// The order is a repetition: this node has, or has had, its replica of the merged partition.
	case m.creations.has(p):
	case o.Damaged:
		m.damage.add(stubState(p, own.ID), kv.Errorf(kv.Corruption,
			"it is the merge of partitions %d and %d, one of which is damaged on this node",
			o.Lower, o.Upper))
	default:
		s := (&creation{desc: o.Merged, replica: own.ID}).state()
		s.AppliedTerm = o.Term
		m.applies.add(&Apply{kind: applyMerge, state: s, convert: &o})
	}
}

// retire stops a frozen replica. Its log is kept, because a crash before the conversion revives it.
func (m *merges) retire(o core.ConvertOrder) {
	p := o.Partition
	if r := m.loop.replicas[p]; r != nil {
		o.First = o.First || p == o.Lower && r.group.Leads()
		m.leaderships.retire(r, nil)
		m.tombstones.add(p, r.group.Replica())
		m.creations.keepLog(p, r.group.View())
		m.creations.logOnly.groups[p] = &wal.GroupState{Group: p, View: r.group.View()}
	}
	o.Damaged = o.Damaged || m.damage.of(p) != nil
	m.applies.add(&Apply{kind: applyRetire, state: stubState(p, 0), convert: &o})
}

// retired passes the order on, now that no apply of the stopped replica can rewrite its state.
func (m *merges) retired(o core.ConvertOrder) {
	if o.Partition == o.Lower {
		o.Partition = o.Upper
	} else {
		o.Partition = o.Merged.Partition
	}
	m.loop.send(m.loop.id.Node, Message{Order: &core.Order{Convert: &o}})
}

// converted starts the merged replica, and releases the logs of its predecessors.
func (m *merges) converted(a *Apply) {
	m.creations.startNewReplica(&NewReplica{Partition: a.Partition(), First: a.convert.First})
	for _, old := range a.merged {
		m.loop.send(m.loop.id.Node, Message{Order: &core.Order{Drop: &old}})
	}
}

// merge durably replaces the states of two frozen replicas by a.state, and deletes no data. It does
// nothing unless the engine has both.
func (r *runner) merge(a *Apply) error {
	if err := r.commit(); err != nil {
		return err
	}
	var old [2]mvcc.ReplicaState
	for i, p := range []kv.PartitionID{a.convert.Lower, a.convert.Upper} {
		err := r.withRetry(func() (err error) {
			old[i], _, err = r.engine.ReplicaState(p)
			return err
		})
		if err != nil || old[i].MergingInto != a.Partition() {
			return err
		}
	}
	s, b := a.state, r.open()
	// With the lower values, a version that one half has collected would read as absent, and an
	// outcome that it has forgotten as aborted.
	s.GC = max(old[0].GC, old[1].GC)
	s.Horizon = max(old[0].Horizon, old[1].Horizon)
	for i := range old {
		p, id, c := old[i].Descriptor.Partition, old[i].Replica, old[i].Counters
		s.Counters = mvcc.Counters{
			Keys:    s.Counters.Keys + c.Keys,
			Bytes:   s.Counters.Bytes + c.Bytes,
			Garbage: s.Counters.Garbage + c.Garbage,
		}
		if err := deleteState(b, p, id); err != nil {
			return err
		}
		r.engine.ReleaseSpan(p)
		a.merged = append(a.merged, core.DropOrder{Partition: p, Replica: id})
	}
	r.engine.HoldSpan(a.Partition(), s.Descriptor.Span)
	if err := b.SetReplicaState(a.Partition(), s); err != nil {
		return err
	}
	r.flush = true
	return r.commit()
}

// deleteState replaces a replica's state by its tombstone, and keeps its data.
func deleteState(b *mvcc.Batch, p kv.PartitionID, id kv.ReplicaID) error {
	noKeys := kv.Span{Start: kv.Key{0}, End: kv.Key{0}}
	replicaID := binary.BigEndian.AppendUint64(nil, uint64(id))
	return cmp.Or(b.DeleteReplica(p, noKeys), b.PutSystem(tombstoneKey(p), replicaID))
}

// partitionMerged is the What of the response to a lookup by key whose partition was merged.
const partitionMerged = "merged partition"

// followMerge continues a request for a partition of which the core has no record, and reports
// whether it has handled e. A second lookup, by key, tells a merge from a drop. A merged partition
// had no locks left, which decides the response to a Resolve or a Stage. followAnchor redirects a
// query (rule X18).
func (c *outboundRequests) followMerge(x *outboundRequest, e *kv.Error) bool {
	if !x.find || e.Kind != kv.WrongPartition {
		return false
	}
	switch q := x.req; {
	// The lookup by ID has found nothing, so ask the same node who owns a key of the transaction.
	case x.moved == nil && len(e.Descriptors) == 0:
		if q.Outcome != nil {
			x.moved = q.Outcome.Anchor
		} else {
			x.moved = x.rep.timestamped.CalledKey(x.token)
			if x.moved == nil {
				return false
			}
		}
		c.remove(x)
		c.dispatch(x, x.node, true)
	// The partition exists, or an outcome query has found its key's owner. next follows both.
	case x.moved == nil || q.Outcome != nil && len(e.Descriptors) > 0:
		return false
	// The lookup by key does not prove a merge, so the partition gets the error as it is.
	case e.What != partitionMerged:
		c.end(x, nil, e)
	case q.Resolve != nil:
		c.end(x, &kv.Response{}, nil)
	default:
		c.end(x, nil, outboundError(kv.Aborted, q.Partition, "it was merged, and held no locks by then"))
	}
	return true
}
