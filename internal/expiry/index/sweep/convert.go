package sweep

import (
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Convert stores the lifetimes of all entries from the user key next on with their keys, and then drops the
// index (rules T32 to T34). It advances next, so that a later call continues after an error. Starting over
// is safe too, and so are several conversions at once.
//
// A partition that fails delays only its own keys, and the end. The others cannot expire before they are
// converted.
func Convert(c Cluster, index kv.Keyspace, next *[]byte) (failure *kv.Error) {
	s := &sweep{Shard: &Shard{}, cluster: final{c}, index: index, failed: map[location]bool{}}
	for shard := range uint8(kv.ExpiryShards) {
		// The rows before and after these are no entries. The locators follow them.
		at := slices.MaxFunc([][]byte{kv.ExpiryLease(shard, 0), *next}, slices.Compare)
		for end := kv.ExpiryDue(shard, kv.ExpiryDueReserved); slices.Compare(at, end) < 0; {
			entries, rest, err := s.page(at, end, pageEntries)
			if err != nil {
				return err
			}
			failure = cmp.Or(failure, s.adopt(entries))
			at = rest
			if rest == nil {
				at = end
			}
			if failure == nil {
				*next = at
			}
		}
	}
	if failure != nil {
		s.loadKeyspaces() // the next attempt must know of splits and drops
		return failure
	}
	return c.EndIndex(index)
}

// final makes the scans of a sweep wait until no more entries can be written.
type final struct{ Cluster }

func (f final) Scan(keys kv.Span, limit int) ([]kv.Row, *kv.Error) { return f.ScanFinal(keys, limit) }

// adopt stores the lifetimes of entries with their keys, except in the partitions that have failed before.
func (s *sweep) adopt(entries []kv.Expiry) (failure *kv.Error) {
	s.known = nil // the list must be newer than the entries
	var commits [][]kv.Write
	open := map[kv.PartitionID]int{} // the index of each partition's last commit
	seen := map[string]bool{}
	for i := range entries {
		e := &entries[i]
		if e.No&kv.ExpiryKept != 0 { // release 0.6.0 rounds the rest of a kept TTL down, even to 0
			e.TTL = max(e.TTL, time.Millisecond)
		}
		p := s.location(e.Key)
		switch {
		case p.partition == 0 && s.dropped(p.keyspace), p.keyspace.Revisioned(),
			!e.Lifetime().Valid(), e.Lifetime().IsZero():
			continue
		case p.partition == 0:
			failure = kv.Errorf(kv.Unavailable, "the partition of an expiring key is not known yet")
			continue
		case s.failed[p]:
			continue
		}
		n, ok := open[p.partition]
		if !ok || seen[string(e.Key)] { // a commit can write each key only once
			n = len(commits)
			open[p.partition] = n
			commits = append(commits, nil)
		}
		seen[string(e.Key)] = true
		commits[n] = append(commits[n], kv.Write{
			Kind:   kv.WritePut,
			Key:    e.Key,
			Expect: kv.Expect{Kind: kv.ExpectVersion, Version: e.Version},
			Life:   kv.LifeChange{Mode: kv.LifeAdopt, Lifetime: e.Lifetime()},
		})
	}
	for len(commits) > 0 {
		n := min(len(commits), commitsMax)
		for i, err := range s.cluster.Commit(commits[:n], commitTimeout) {
			switch writes := commits[i]; {
			case err == nil:
			case err.Kind == kv.Limit && len(writes) > 1: // the values are large
				commits = append(commits, writes[:len(writes)/2], writes[len(writes)/2:])
			default:
				s.failed[s.location(writes[0].Key)] = true
				failure = err
			}
		}
		commits = commits[n:]
	}
	return failure
}
