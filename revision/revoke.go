package revision

import (
	"container/heap"
	"maps"
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
)

// A lease ends in one of two ways. The leader lists the deletions of a few keys, like those of a
// transaction (rule R14). That costs the event loop microseconds per key, so for many keys it only
// names the lease, and each replica finds the keys in its rows (rule R14a).

// listedBytesMax bounds the keys that ended leases list between two ticks: a few thousand.
const listedBytesMax = 256 << 10

// versioned is a Sink that knows the version of the cluster. With any other, all keys are listed.
type versioned interface{ Version() kv.Version }

// listedMax is listedBytesMax, or less if the partition may keep only few changes in memory.
func (s *leases) listedMax() int {
	return min(listedBytesMax, s.leader.partition.opts.RecentBytesMax/16)
}

// attachedPrefix begins the rows that name the keys of a lease.
func attachedPrefix(k kv.KeyspaceID, id kv.LeaseID) kv.Key {
	return leaseKeyRow(id, kv.MakeKey(k, nil))
}

// tooManyToList reports whether the keys of a lease exceed what is left of this tick's allowance.
func (s *leases) tooManyToList(x *lease) bool {
	return x.size > 0 && s.listed+x.size > s.listedMax()
}

// endsUnlisted reports whether the replicas are to find the keys of a lease that ends now. One
// transaction can take a lease beyond leaseBytesMax; only imports and older releases go further.
func (s *leases) endsUnlisted(x *lease) bool {
	v, ok := s.leader.partition.sink.(versioned)
	return s.tooManyToList(x) && x.size <= leaseBytesMax+entryBytesMax && ok && v.Version() >= kv.VersionRevoke
}

// hidesChanges reports whether some deletions are neither in the history nor in the engine.
func (s *leases) hidesChanges() bool { return s.leader.history.applied < s.unlisted }

// revoke ends a lease and deletes its keys.
func (s *leases) revoke(x *lease, e *entry) {
	l := s.leader
	if s.endsUnlisted(x) {
		e.revision, e.attached, e.admitted = l.history.proposed+1, attachedPrefix(l.desc.Keyspace, x.id), x.size
		s.unlisted = e.revision
		l.sequencer.admitted += x.size
	} else {
		s.list(x, e)
	}
	e.rows = append(e.rows, command.Row{Key: leaseRow(l.desc.Keyspace, x.id)})
	l.sequencer.propose(e)
	s.byID.Delete(x)
	heap.Remove(&s.ends, x.at)
}

// list adds the deletions of a lease's keys to an entry. Those that do not fit are proposed first,
// at revisions of their own.
func (s *leases) list(x *lease, e *entry) {
	s.listed += x.size
	keys := slices.Sorted(maps.Keys(x.keys))
	for keys = s.deleteSome(x, e, keys); len(keys) > 0; keys = s.deleteSome(x, e, keys) {
		s.leader.sequencer.propose(&entry{leader: s.leader, revision: e.revision, changes: e.changes})
		e.revision, e.changes = 0, nil
	}
}

// deleteSome has an entry delete keys of a lease that ends, and returns those for which it has no room.
func (s *leases) deleteSome(x *lease, e *entry, keys []string) []string {
	if len(keys) > 0 {
		e.revision = s.leader.history.proposed + 1
	}
	bytes := 0
	for i, k := range keys {
		key := kv.Key(k)
		c := change{
			KeyValue: kv.KeyValue{Key: key, ModRevision: e.revision}, deleted: true,
			previous: previous{value: &kv.KeyValue{Key: key, Lease: x.id}},
		}
		if bytes += c.bytesWritten(); bytes > entryBytesMax {
			return keys[i:]
		}
		e.changes = append(e.changes, c)
	}
	return nil
}

// outdated reports whether the next transaction may have read keys that an unlisted revision deletes.
// It then has to wait until the engine shows that revision, and is read again with all others like it.
func (s *sequencer) outdated() bool {
	leases := &s.leader.leases
	if (*s.queue.At(0)).since >= leases.unlisted {
		return false
	}
	if !leases.hidesChanges() {
		for i := range s.queue.Len() {
			if x := *s.queue.At(i); x.state == ready && x.since < leases.unlisted {
				x.state, x.since, x.gather = reading, leases.unlisted, nil
				s.readAhead(x)
			}
		}
	}
	return (*s.queue.At(0)).state != forgotten
}
