package sweep

import "github.com/kvd-db/kvd/kv"

// location is the keyspace and partition of a key. The partition is 0 if it is unknown.
type location struct {
	keyspace  kv.KeyspaceID
	partition kv.PartitionID
}

// group is a set of entries whose keys are in the same partition.
type group struct {
	location
	entries []kv.Expiry
}

func (g *group) deletions() []kv.Write {
	writes := make([]kv.Write, len(g.entries))
	for i, e := range g.entries {
		writes[i] = kv.Write{
			Kind: kv.WriteDelete, Key: e.Key, Expect: kv.Expect{Kind: kv.ExpectVersion, Version: e.Version},
		}
	}
	return writes
}

// group groups the due entries by partition and postpones those whose keys cannot be deleted now.
// It separately returns the obsolete entries: those whose keyspace was dropped, and those
// superseded by a newer entry for the same key.
func (s *sweep) group(due []kv.Expiry) (groups []group, obsolete []kv.Expiry) {
	newest := map[string]int{}
	for i, e := range due {
		if before, ok := newest[string(e.Key)]; !ok || e.Version > due[before].Version {
			newest[string(e.Key)] = i
		}
	}
	at := map[location]int{}
	for i, e := range due {
		p := s.location(e.Key)
		switch {
		case newest[string(e.Key)] != i, p.partition == 0 && s.dropped(p.keyspace):
			obsolete = append(obsolete, e)
			continue
		case s.failed[p], p.partition == 0:
			s.postpone(group{p, []kv.Expiry{e}})
			continue
		}
		n, ok := at[p]
		if !ok {
			n = len(groups)
			at[p] = n
			groups = append(groups, group{location: p})
		}
		groups[n].entries = append(groups[n].entries, e)
	}
	return groups, obsolete
}

// location returns the location of k. If it is unknown, location loads all keyspaces, unless this
// sweep has already done so, and tries again.
func (s *sweep) location(k kv.Key) location {
	p := s.cluster.Partition(k)
	if p == 0 && s.known == nil {
		s.loadKeyspaces()
		p = s.cluster.Partition(k)
	}
	return location{k.Keyspace(), p}
}

func (s *sweep) loadKeyspaces() {
	all, err := s.cluster.Keyspaces()
	if err != nil {
		return
	}
	s.known = map[kv.KeyspaceID]bool{}
	for _, k := range all {
		s.known[k.ID] = true
	}
}

// dropped reports whether the keyspace no longer exists. It relies on the list from the core's
// leader, because the local node may not know about a new keyspace yet.
func (s *sweep) dropped(id kv.KeyspaceID) bool { return s.known != nil && !s.known[id] }
