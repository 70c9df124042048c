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

// widen makes a lease's first and last key include another one.
func (x *lease) widen(key string) {
	if x.last = max(x.last, key); x.first == "" || key < x.first {
		x.first = key
	}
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

// revoke ends a lease and deletes its keys.
func (s *leases) revoke(x *lease, e *entry) {
	l := s.leader
	if s.endsUnlisted(x) {
		e.revision, e.attached, e.admitted = l.history.proposed+1, attachedPrefix(l.desc.Keyspace, x.id), x.size
		e.unlisted = &kv.Span{Start: kv.Key(x.first), End: kv.Key(x.last).Next()}
		s.unapplied = append(s.unapplied, x)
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

// applied follows the oldest unlisted revision into the engine.
func (s *leases) applied(revision kv.Revision) {
	s.unapplied = slices.Delete(s.unapplied, 0, 1)
	s.appliedUnlisted(revision)
}

// appliedUnlisted is also called for the revision of a large write.
func (s *leases) appliedUnlisted(revision kv.Revision) {
	s.unlisted = revision
	s.leader.history.trim(revision) // older changes may show keys that it has deleted
}

// hides reports whether keys may have a deletion that is neither in the history nor in the engine.
func (s *leases) hides(k kv.Keys) bool {
	for _, x := range s.unapplied {
		if _, attached := x.keys[string(k.Key)]; attached || len(k.End) != 0 {
			return true
		}
	}
	return s.leader.sequencer.large.hides(k)
}

// hidesFrom is hides for all keys that a transaction names.
func (s *leases) hidesFrom(t *kv.Transaction) bool {
	hidden := func(o kv.Operation) bool {
		return o.Range != nil && s.hides(o.Range.Keys) || o.Put != nil && s.hides(kv.Keys{Key: o.Put.Key}) ||
			o.Delete != nil && s.hides(o.Delete.Keys) || o.Transaction != nil && s.hidesFrom(o.Transaction)
	}
	return slices.ContainsFunc(t.Compares, func(c kv.Compare) bool { return s.hides(c.Keys) }) ||
		slices.ContainsFunc(t.Then, hidden) || slices.ContainsFunc(t.Else, hidden)
}

// outdated reports whether the next transaction may have read keys that an unlisted revision deletes.
// Once the engine shows that revision, all transactions that were read before are read again.
func (s *sequencer) outdated() bool {
	leases, next := &s.leader.leases, *s.queue.At(0)
	if next.state != ready {
		return false
	}
	if next.since >= leases.unlisted {
		return (len(leases.unapplied) > 0 || s.large != nil) && leases.hidesFrom(next.t)
	}
	for i := range s.queue.Len() {
		if x := *s.queue.At(i); x.state == ready && x.since < leases.unlisted {
			x.state, x.since, x.gather = reading, leases.unlisted, nil
			s.readAhead(x)
		}
	}
	return true
}
