package sim

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// placedFor is how long placement must stay complete to count as settled.
const placedFor = 3 * s

// placed waits for splits, moves and repairs to finish, and reports a violation on a timeout. Every
// partition must then have the replicas that the core's map lists, and the engines must contain no
// other data.
func (w *World) placed() {
	if !w.splits() {
		return
	}
	end := w.now + repairMax
	for since := w.now; w.phase.broken == nil && w.now < since+placedFor; w.run(w.now + 500*ms) {
		what := w.misplaced()
		switch {
		case what == "" || w.lostMachine():
		case w.now > end:
			w.violate("placement", "", "%d s after the end of all faults %s", repairMax/s, what)
		default:
			since = w.now
		}
	}
	for _, m := range w.machines {
		if p := m.alive(); p != nil && w.phase.broken == nil {
			p.noStrayRows()
		}
	}
}

// misplaced describes an incomplete partition or a deviation from the core's map, or returns "".
func (w *World) misplaced() string {
	a := w.coreSays(&kv.AdminRequest{Topology: &kv.TopologyQuery{}})
	if a == nil {
		return "the core does not answer"
	}
	t := a.Topology
	w.coveredOnce(t)
	held := map[kv.NodeID]int{}
	for _, x := range t.Partitions {
		d := x.Descriptor
		if n := len(d.Replicas); x.Leader == 0 ||
			n != min(replicasOf(w.cfg), len(w.machines)) && d.Partition != kv.SystemPartition {
			return fmt.Sprintf("partition %d has the leader %d and the replicas %v", d.Partition, x.Leader, d.Replicas)
		}
		for _, r := range d.Replicas {
			held[r.Node]++
			if r.Role != kv.RoleVoter || !w.machine(r.Node).holds(d, r.ID) {
				return fmt.Sprintf("node %d has no complete, voting replica %d of partition %d", r.Node, r.ID, d.Partition)
			}
		}
	}
	for _, n := range t.Nodes {
		if p := w.machine(n.ID).alive(); p != nil && !n.Replaced {
			if all, err := p.applier.engine.Replicas(); err == nil && len(all) != held[n.ID] {
				return fmt.Sprintf("node %d has %d replicas, but the map lists %d", n.ID, len(all), held[n.ID])
			}
		}
	}
	return ""
}

// holds reports whether the machine runs an initialized replica that matches the descriptor.
func (m *machine) holds(d *kv.Descriptor, id kv.ReplicaID) bool {
	p := m.alive()
	if p == nil {
		return false
	}
	term, _, _ := p.lease(d.Partition)
	st, ok, _ := p.applier.engine.ReplicaState(d.Partition)
	return ok && term > 0 && st.Replica == id && st.Applied > 0 && st.MergingInto == 0 &&
		st.Descriptor.Generation == d.Generation && bytes.Equal(st.Descriptor.Span.End, d.Span.End)
}

// coveredOnce checks that the partitions cover each keyspace without gaps or overlaps.
func (w *World) coveredOnce(t *kv.Topology) {
	for _, k := range t.Keyspaces {
		next := k.Span().Start
		for _, x := range t.Partitions {
			if d := x.Descriptor; d.Keyspace == k.ID {
				if !bytes.Equal(d.Span.Start, next) {
					w.violate("spans cover", "", "partition %d begins at %q, the one before it ends at %q",
						d.Partition, d.Span.Start, next)
				}
				next = d.Span.End
			}
		}
		if !bytes.Equal(next, k.Span().End) {
			w.violate("spans cover", "", "no partition has the keys of keyspace %q from %q on", k.Name, next)
		}
	}
}

// noStrayRows checks that the replicas in an engine do not overlap, and that no data lies between
// them.
func (p *process) noStrayRows() {
	all, err := p.applier.engine.Replicas()
	if err != nil {
		return // other checks detect corruption
	}
	slices.SortFunc(all, func(a, b mvcc.ReplicaState) int {
		return bytes.Compare(a.Descriptor.Span.Start, b.Descriptor.Span.Start)
	})
	gap := kv.Span{Start: kv.Key{0}}
	for i := range all {
		d := &all[i].Descriptor
		if d.Partition == kv.SystemPartition {
			continue
		}
		gap.End = d.Span.Start
		if bytes.Compare(gap.End, gap.Start) < 0 {
			p.w.violate("rows have replicas", "", "on node %d partition %d overlaps the one before it",
				p.m.id, d.Partition)
		}
		p.emptyIn(gap)
		gap = kv.Span{Start: d.Span.End}
	}
	p.emptyIn(gap)
}

func (p *process) emptyIn(gap kv.Span) {
	r, err := p.applier.engine.NewReader()
	if err != nil {
		return
	}
	defer r.Close()
	stray := func(what string, k kv.Key) error {
		p.w.violate("rows have replicas", "", "node %d has %s at %q, and no replica there", p.m.id, what, k)
		return errStop
	}
	if k, _, ok, _ := r.NewestIn(gap, 0); ok {
		_ = stray("a version", k)
	}
	// The only possible errors are errStop and corruption.
	_ = r.Locks(gap, func(l *mvcc.Lock) error { return stray("a lock", l.Key) })
	_ = r.Records(gap, func(x *mvcc.Record) error { return stray("a record", x.Anchor) })
}
