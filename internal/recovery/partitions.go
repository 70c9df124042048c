package recovery

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// bestFirst orders replicas so that, among those that contain a key, the first has the most recent
// history of that key. A key only moves to a partition with a higher ID, and its history moves with
// it. Replicas of one partition are ordered as in a Raft election.
//
// A forked copy comes last whatever its position, because its terms and indexes cannot be compared
// with those of the others. Among equal logs, an undamaged replica comes first.
func bestFirst(a, b storedReplica) int {
	switch {
	case a.forked && !b.forked:
		return 1
	case b.forked && !a.forked:
		return -1
	}
	return cmp.Or(
		cmp.Compare(b.End.Partition, a.End.Partition), cmp.Compare(b.End.Term, a.End.Term),
		cmp.Compare(b.End.Index, a.End.Index),
		cmp.Compare(len(a.Damage), len(b.Damage)),
	)
}

// piece is a key range that becomes one partition of the recovered cluster.
type piece struct {
	id     kv.PartitionID // 0 if the partition that last served the range is unknown
	span   kv.Span
	source storedReplica // zero if no replica survives
}

// partitions assigns an ID and an action to every key range.
func (p *planner) partitions() {
	pieces := p.pieces()
	exists := map[kv.PartitionID]bool{}
	for _, x := range pieces {
		exists[x.id] = true
	}
	for i := range pieces {
		x := &pieces[i]
		switch s := x.source; {
		case x.id != 0:
		case s.Replica != nil && !exists[s.Descriptor.Partition] &&
			bytes.Equal(s.Descriptor.Span.Start, x.span.Start) && !p.superseded(s.Descriptor.Partition, x.span):
			x.id = s.Descriptor.Partition // a split that may not have committed is now treated as committed
		default:
			x.id = p.plan.Core.NextPartition
			p.plan.Core.NextPartition++
		}
		exists[x.id] = true
	}
	recorded := map[kv.PartitionID]kv.Generation{}
	for i := range p.records {
		recorded[p.records[i].Partition] = p.records[i].Generation
	}
	for _, x := range pieces {
		action := Regroup
		switch {
		case x.source.Replica == nil:
			action = Empty
		// If the core has recorded a newer descriptor than the best survivor has, the group has
		// gone on without the survivors, and their majority is one of an outdated configuration.
		case !p.hasMajority(x) || recorded[x.id] > x.source.Descriptor.Generation:
			action = Salvage
		}
		p.plan.Partitions = append(p.plan.Partitions, p.partition(x, action))
	}
	// Keep is decided last, because hasOrphans needs the complete list of partitions.
	for i, x := range pieces {
		// The system partition is always rebuilt, because its state is rewritten.
		if part := &p.plan.Partitions[i]; part.Action == Regroup && x.id != kv.SystemPartition &&
			p.quiescent(x.source) && !p.hasOrphans(x.id, exists) {
			part.Action = Keep
			part.Descriptor = x.source.Descriptor
		}
	}
}

// known returns the descriptors of the partitions that have certainly existed.
func (p *planner) known() []kv.Descriptor {
	known := slices.Clone(p.records)
	for _, r := range p.replicas {
		if !r.Tentative() {
			known = append(known, r.Descriptor)
		}
	}
	return known
}

// superseded reports whether a partition with a higher ID has had keys of the span. The span then
// needs a new ID, because nodes and clients rely on the ID of a key's owner only growing.
func (p *planner) superseded(id kv.PartitionID, span kv.Span) bool {
	return slices.ContainsFunc(p.known(), func(d kv.Descriptor) bool {
		return d.Partition > id && d.Span.Overlaps(span)
	})
}

// pieces assigns each key to the best replica that contains it. A new piece starts wherever that
// replica changes or a known partition starts.
func (p *planner) pieces() (pieces []piece) {
	bounds := p.bounds()
	starts := p.starts(bounds)
	index := func(k kv.Key) int {
		i, _ := slices.BinarySearch(bounds, string(k))
		return i
	}
	best := make([]storedReplica, len(bounds)) // best[i] covers bounds[i] up to bounds[i+1]
	// Go from the worst replica to the best, so that each overwrites the worse ones on its span. A
	// replica that still waits for its first snapshot (index 0) has no data to offer.
	for _, r := range slices.Backward(p.replicas) {
		// An intact majority has every commit, and a damaged replica may have diverged from it.
		if r.Damage != "" && p.hasMajority(piece{id: r.Descriptor.Partition, span: r.Descriptor.Span, source: r}) {
			continue
		}
		for i, end := index(r.Descriptor.Span.Start), index(r.Descriptor.Span.End); i < end && r.End.Index != 0; i++ {
			best[i] = r
		}
	}
	for _, k := range withSystem(p.plan.Core.Keyspaces) {
		first, end := index(k.Span().Start), index(k.Span().End)
		for i := first; i < end; i++ {
			if id := starts[bounds[i]]; i == first || id != 0 || best[i] != best[i-1] {
				pieces = append(pieces, piece{id: id, source: best[i], span: kv.Span{Start: kv.Key(bounds[i])}})
			}
			pieces[len(pieces)-1].span.End = kv.Key(bounds[i+1])
		}
	}
	return pieces
}

// starts returns the partitions that are known to exist, indexed by start key. A partition's start
// key never changes, so it was merged if a partition with a higher ID has had that key.
func (p *planner) starts(bounds []string) map[string]kv.PartitionID {
	known := p.known()
	slices.SortFunc(known, func(a, b kv.Descriptor) int { return cmp.Compare(a.Partition, b.Partition) })
	starts := map[string]kv.PartitionID{string(kv.SystemSpan().Start): kv.SystemPartition}
	for _, d := range known {
		for i, _ := slices.BinarySearch(bounds, string(d.Span.Start)); bounds[i] < string(d.Span.End); i++ {
			delete(starts, bounds[i])
		}
		starts[string(d.Span.Start)] = d.Partition
	}
	return starts
}

// bounds returns the start and end keys of all spans, sorted and without duplicates.
func (p *planner) bounds() (bounds []string) {
	add := func(s kv.Span) { bounds = append(bounds, string(s.Start), string(s.End)) }
	for _, k := range withSystem(p.plan.Core.Keyspaces) {
		add(k.Span())
	}
	for i := range p.records {
		add(p.records[i].Span)
	}
	for _, r := range p.replicas {
		add(r.Descriptor.Span)
	}
	slices.Sort(bounds)
	return slices.Compact(bounds)
}

// hasMajority reports whether every commit must have involved an undamaged survivor. If so, the
// best replica has all committed entries.
func (p *planner) hasMajority(x piece) bool {
	// If the piece is not exactly the source's partition, another group may have served some of its
	// keys, and the source's voters prove nothing about that group's commits.
	if d := &x.source.Descriptor; d.Partition != x.id || !sameSpan(d.Span, x.span) || len(x.source.Voters) == 0 {
		return false
	}
	// Any two majorities of one set of voters overlap. It is not known which of the sets was in
	// effect, so the survivors must be a majority of each.
	for _, voters := range x.source.Voters {
		intact := 0
		for _, r := range p.byPartition[x.id] {
			if r.Damage == "" && r.End.Index != 0 && slices.Contains(voters, r.ID) {
				intact++
			}
		}
		if intact <= len(voters)/2 {
			return false
		}
	}
	return true
}

// quiescent reports whether a group that has a majority can be left unchanged. Every surviving
// member must have the newest descriptor, because a member that has yet to apply a split would
// create a replica that is not in the plan.
func (p *planner) quiescent(best storedReplica) bool {
	d := &best.Descriptor
	for _, member := range d.Replicas {
		if _, survives := p.plan.Survivor(member.Node); survives &&
			!slices.ContainsFunc(p.byPartition[d.Partition], func(r storedReplica) bool {
				return r.ID == member.ID && r.Descriptor.Generation == d.Generation && !r.Changing
			}) {
			return false
		}
	}
	return !best.Changing
}

// hasOrphans reports whether a transaction in a partition may wait forever, unless a new group ends
// it. Every replica counts, because the one with the longest log need not win the next election.
func (p *planner) hasOrphans(id kv.PartitionID, exists map[kv.PartitionID]bool) bool {
	return slices.ContainsFunc(p.byPartition[id], func(r storedReplica) bool {
		return slices.ContainsFunc(r.Awaits, func(awaited kv.PartitionID) bool { return !exists[awaited] }) ||
			slices.ContainsFunc(r.Anchors, func(a Anchor) bool { return !p.plan.Reaches(a) })
	})
}

func (p *planner) partition(x piece, action Action) Partition {
	part := Partition{Action: action}
	store := p.stores[len(p.plan.Partitions)%len(p.stores)] // assign empty partitions round-robin
	if s := x.source; s.Replica != nil {
		store = s.store
		part.Source = s.Descriptor.Partition
		part.Newest = s.Newest
		part.Damage = s.Damage
	}
	part.Descriptor = kv.Descriptor{
		Partition: x.id, Keyspace: x.span.Start.Keyspace(), Span: x.span, Generation: p.generation,
		Replicas: []kv.Replica{{ID: p.replica, Node: store.Node.ID, Role: kv.RoleVoter}}, NextReplica: p.replica + 1,
	}
	if action.Loses() && part.Descriptor.Keyspace.Revisioned() {
		part.Revision, _ = p.plan.JumpTarget(&part)
	}
	return part
}

func sameSpan(a, b kv.Span) bool { return bytes.Equal(a.Start, b.Start) && bytes.Equal(a.End, b.End) }
