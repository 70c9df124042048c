package sweep

import (
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Convert stores the lifetimes of all entries from each shard's user key in next on with their keys, and then
// drops the index (rules T32 to T34). It advances next, so that a later call continues after an error. Starting
// over is safe too, and so are several conversions at once.
//
// Keys cannot expire before they are converted. The shards are in the order of time, so they take turns, and a
// shard or partition that fails delays only its own keys, and the end.
func Convert(c Cluster, index kv.Keyspace, next *[kv.ExpiryShards][]byte) (failure *kv.Error) {
	s := &sweep{Shard: &Shard{}, cluster: final{c}, index: index, failed: map[location]bool{}}
	at := *next
	for more := true; more; {
		more = false
		for shard := range uint8(kv.ExpiryShards) {
			// The rows before and after these are no entries. The locators follow them.
			start := slices.MaxFunc([][]byte{kv.ExpiryLease(shard, 0), at[shard]}, slices.Compare)
			end := kv.ExpiryDue(shard, kv.ExpiryDueReserved)
			if slices.Compare(start, end) >= 0 {
				continue
			}
			entries, rest, err := s.page(start, end, pageEntries)
			failure = cmp.Or(failure, err, s.adopt(entries))
			at[shard] = end
			if rest != nil {
				at[shard] = rest
				more = true
			}
			if failure == nil {
				next[shard] = at[shard]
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
