package revision

import (
	"container/heap"
	"maps"
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
)

// The keys of a lease that ends are deleted in one of two ways. If there are few, the leader lists
// the deletions in the entry, as for a transaction (rule R14). Listing costs the event loop
// microseconds per key, so for many keys the entry names only the lease, and each replica finds the
// keys in the lease's rows (rule R14a). Such a revision is called unlisted.

// listedBytesMax bounds the total size of ended leases' keys that the leader lists individually in
// log entries between two ticks. It allows a few thousand keys.
const listedBytesMax = 256 << 10

// listedMax returns listedBytesMax, or less if Options.RecentBytesMax is small.
func (s *leases) listedMax() int {
	return min(listedBytesMax, s.leader.partition.opts.RecentBytesMax/16)
}

// attachedPrefix returns the key prefix of the rows that list a lease's keys.
func attachedPrefix(k kv.KeyspaceID, id kv.LeaseID) kv.Key {
	return leaseKeyRow(id, kv.MakeKey(k, nil))
}

// widen extends the range from x.first to x.last to include key.
func (x *lease) widen(key string) {
	x.last = max(x.last, key)
	if x.first == "" || key < x.first {
		x.first = key
	}
}

// tooManyToList reports whether listing a lease's keys in a log entry would exceed what remains of
// listedMax in this tick.
func (s *leases) tooManyToList(x *lease) bool {
	return x.size > 0 && s.listed+x.size > s.listedMax()
}

// endsUnlisted reports whether the entry that ends a lease now should name only the lease, instead
// of listing its keys. One transaction can grow a lease beyond leaseBytesMax by up to
// entryBytesMax. Still larger leases come only from imports and older releases, and their keys are
// listed.
func (s *leases) endsUnlisted(x *lease) bool {
	return s.tooManyToList(x) && x.size <= leaseBytesMax+entryBytesMax
}

// revoke ends a lease and deletes its keys.
func (s *leases) revoke(x *lease, e *entry) {
	l := s.leader
	if s.endsUnlisted(x) {
		e.revision = l.history.proposed + 1
		e.attached = attachedPrefix(l.desc.Keyspace, x.id)
		e.admitted = x.size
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

// list adds the deletions of a lease's keys to an entry. If they exceed entryBytesMax, the excess
// is proposed first, in entries with their own revisions.
func (s *leases) list(x *lease, e *entry) {
	s.listed += x.size
	keys := slices.Sorted(maps.Keys(x.keys))
	keys = s.deleteSome(x, e, keys)
	for len(keys) > 0 {
		s.leader.sequencer.propose(&entry{leader: s.leader, revision: e.revision, changes: e.changes})
		e.revision = 0
		e.changes = nil
		keys = s.deleteSome(x, e, keys)
	}
}

// deleteSome adds deletions of a lease's keys to an entry, and returns the keys that would exceed
// entryBytesMax.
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
		bytes += c.bytesWritten()
		if bytes > entryBytesMax {
			return keys[i:]
		}
		e.changes = append(e.changes, c)
	}
	return nil
}

// applied records that the oldest pending revoke command, which names a lease without listing its
// keys, has been applied.
func (s *leases) applied(revision kv.Revision) {
	s.unapplied = slices.Delete(s.unapplied, 0, 1)
	s.appliedUnlisted(revision)
}

// appliedUnlisted records that a revision whose changes bypassed the in-memory history has been
// applied: a revoke command or a large write.
//
// The history overrides the engine. An older put that stayed in it would therefore bring back a key
// that this revision has deleted. Trimming takes those changes from the transactions that are still
// queued, which is why sequencer.outdated makes them read again.
func (s *leases) appliedUnlisted(revision kv.Revision) {
	s.unlisted = revision
	s.leader.history.trim(revision) // older changes may contain keys that this revision deleted
}

// hides reports whether any of the keys may have a change that is neither in the history nor in the
// engine, because it belongs to an unapplied revoke command or large write.
func (s *leases) hides(k kv.Keys) bool {
	for _, x := range s.unapplied {
		if _, attached := x.keys[string(k.Key)]; attached || len(k.End) != 0 {
			return true
		}
	}
	return s.leader.sequencer.large.hides(k)
}

// hidesFrom reports whether a transaction refers to keys that may have a change in neither the
// history nor the engine (see hides).
func (s *leases) hidesFrom(t *kv.Transaction) bool {
	hidden := func(o kv.Operation) bool {
		return o.Range != nil && s.hides(o.Range.Keys) || o.Put != nil && s.hides(kv.Keys{Key: o.Put.Key}) ||
			o.Delete != nil && s.hides(o.Delete.Keys) || o.Transaction != nil && s.hidesFrom(o.Transaction)
	}
	return slices.ContainsFunc(t.Compares, func(c kv.Compare) bool { return s.hides(c.Keys) }) ||
		slices.ContainsFunc(t.Then, hidden) || slices.ContainsFunc(t.Else, hidden)
}

// outdated reports whether the next transaction must wait, because its read-ahead may have missed
// the changes of a revoke command or large write, which bypass the history. Once that revision is
// applied, outdated repeats the read-ahead of every queued transaction that was read before it.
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
			x.state = reading
			x.since = leases.unlisted
			x.gather = nil
			s.readAhead(x)
		}
	}
	return true
}
