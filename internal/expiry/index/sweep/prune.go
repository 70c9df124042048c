package sweep

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	// pruneEntries is how many entries a Pruner examines without a reason: every pruneIdleEvery, and at
	// every call until it has seen the whole shard.
	pruneEntries   = 64
	pruneIdleEvery = 10 * time.Second
	// pruneReward is how many further entries it examines for each that it deletes. It thus keeps going
	// while a quarter of them are void.
	pruneReward = 4
	// pruneAhead leaves the entries that are nearly due to the sweep.
	pruneAhead = 10 * time.Second
	// droppedAfter is the age from which an entry may be pruned because its keyspace is unknown. A former
	// leader of the core may not know a new keyspace.
	droppedAfter = 10 * time.Second
)

// Pruner deletes the void entries of one shard before they are due (rule T12). An entry is void once its
// key has been written again or its keyspace is gone. The Pruner goes around the shard, at a speed that
// follows the new entries and the void ones that it finds.
type Pruner struct {
	Next   []byte // the index key at which to continue; nil at the start of a lap
	credit int    // entries to examine
	lapped bool
	idleAt kv.Instant
}

// Prune continues for at most the rest of a lap. added is the number of entries that were written to the
// shard since the last call.
func (p *Pruner) Prune(c Cluster, index kv.Keyspace, no uint8, added int) *kv.Error {
	t := c.Times()
	p.credit += added
	if !p.lapped || t.Clock >= p.idleAt {
		p.credit = p.credit + pruneEntries
		p.idleAt = t.Clock.Add(pruneIdleEvery)
	}
	s := &sweep{Shard: &Shard{No: no}, cluster: c, index: index, failed: map[location]bool{}, quiet: true}
	timed := kv.ExpiryDue(no, 0)
	for p.credit >= pruneEntries {
		if p.Next == nil {
			p.Next = kv.ExpiryLease(no, 0)
		}
		// A lap has two parts: the entries of leases, and the timed entries that are not nearly
		// due. end is where the current part ends, and after is where the next starts, or nil.
		end, after := kv.ExpiryDue(no, kv.ExpiryDueReserved), []byte(nil)
		if slices.Compare(p.Next, timed) < 0 {
			end, after = timed, kv.ExpiryDue(no, t.Present+kv.MakeTimestamp(pruneAhead.Milliseconds(), 0))
		}
		entries, next, err := s.page(p.Next, end, min(p.credit, pageEntries))
		if err != nil {
			return err
		}
		deleted, err := s.prune(entries)
		if err != nil {
			return err
		}
		p.credit = p.credit - len(entries) + pruneReward*deleted
		p.Next = next
		if next == nil {
			p.Next = after
		}
		if p.Next == nil {
			p.credit = 0
			p.lapped = true
		}
	}
	return nil
}

// prune deletes those of the entries that are void, and returns their number. It skips the partitions
// that do not respond.
func (s *sweep) prune(entries []kv.Expiry) (int, *kv.Error) {
	s.known = nil // the list must be newer than the entries
	var order []location
	groups := map[location][]kv.Expiry{}
	for _, e := range entries {
		at := s.location(e.Key)
		groups[at] = append(groups[at], e)
		if len(groups[at]) == 1 {
			order = append(order, at)
		}
	}
	var writes []kv.Write
	for _, at := range order {
		var void []kv.Expiry
		if at.partition != 0 && !s.failed[at] {
			var err *kv.Error
			_, void, err = compare(s.cluster, groups[at])
			s.failed[at] = err != nil
		}
		if s.failed[at] && s.known == nil {
			s.loadKeyspaces()
		}
		if s.dropped(at.keyspace) {
			void = slices.DeleteFunc(groups[at], func(e kv.Expiry) bool {
				return e.Version > subtract(s.cluster.Times().Observed, droppedAfter)
			})
		}
		for i := range void {
			writes = append(writes, s.drop(&void[i]))
		}
	}
	if len(writes) == 0 {
		return 0, nil
	}
	return len(writes), s.cluster.Commit([][]kv.Write{writes}, commitTimeout)[0]
}

// compare divides entries by whether their keys still have their versions. An entry commits together with
// its key, so a later read that finds another version proves it void for ever.
func compare(c Cluster, entries []kv.Expiry) (valid, void []kv.Expiry, _ *kv.Error) {
	var keys []kv.Key
	position := map[string]int{}
	for _, e := range entries {
		if _, ok := position[string(e.Key)]; !ok {
			position[string(e.Key)] = len(keys)
			keys = append(keys, e.Key)
		}
	}
	versions, err := c.Versions(keys)
	if err != nil {
		return nil, nil, err
	}
	for _, e := range entries {
		if versions[position[string(e.Key)]] == e.Version {
			valid = append(valid, e)
		} else {
			void = append(void, e)
		}
	}
	return valid, void, nil
}
