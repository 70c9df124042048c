package sweep

import "github.com/kvd-db/kvd/kv"

// place is where a key lies; partition 0: it is not known.
type location struct {
	keyspace  kv.KeyspaceID
	partition kv.PartitionID
}

// group is entries whose keys lie in one partition.
type group struct {
	location
	entries []kv.Expiry
}

func (g *group) deletions() []kv.Write {
	writes := make([]kv.Write, len(g.entries))
	for i, e := range g.entries {
		writes[i] = kv.Write{Kind: kv.WriteDelete, Key: e.Key, Expect: kv.Expect{Kind: kv.ExpectVersion, Version: e.Version}}
	}
	return writes
}

// group parts entries by partition, and leaves out what cannot be removed now. void are those about keys that are gone with their keyspace,
// and all but the newest of several about one key.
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

// place finds a key. If nobody knows where it lies, all keyspaces are asked for, once in a sweep.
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

// dropped reports whether there is no such keyspace any more. Only the core's leader can say that: a node may not have heard of a new one.
func (s *sweep) dropped(id kv.KeyspaceID) bool { return s.known != nil && !s.known[id] }
