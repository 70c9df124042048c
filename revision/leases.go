package revision

import (
	"cmp"
	"container/heap"
	"time"

	"github.com/google/btree"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
)

// leases are those of the keyspace. The leader alone keeps their time; the log has only that they begin and end.
//
// The TTL of a lease is a lower bound. A renewal is answered under the leader's own lease, and a later leader gives every
// lease its whole TTL from its beginning on, which is after that. Only time in which this node listened counts: a pause of its own,
// in which renewals could not come through, ends nobody's lease.
type leases struct {
	leader *leader
	byID   *btree.BTreeG[*lease]
	probe  lease
	ends   expiryHeap
	time   time.Duration // that this node has listened in this term
	ticked kv.Instant

	listed int // bytes of the keys that ended leases have listed since the last tick
	// The deletions of an unlisted revision are never in the history (rule R14a).
	unapplied []*lease    // the leases that end at such revisions, in order, until those are applied
	unlisted  kv.Revision // the newest such revision that is applied
}

// lease is one lease, as decided.
type lease struct {
	id   kv.LeaseID
	ttl  time.Duration
	end  time.Duration // in the time of leases
	due  time.Duration // when it is looked at next; not after end
	at   int           // its place in leaseEnds
	keys map[string]struct{}
	size int // the sum of attachedBytes of its keys

	first, last string // of the keys that it has ever had

	imported bool // its ID does not name an owner
}

// leaseImported ends the row of a lease that came by an import.
const leaseImported = 1

const (
	// leaseTTLMin is what a shorter TTL is raised to: an election takes as long.
	leaseTTLMin = 2 * time.Second
	leaseTTLMax = 9_000_000_000 * time.Second
	// listenedMax is how much of the time between two ticks counts.
	clockStepMax = 200 * time.Millisecond
	// leasesEndedMax bounds the leases that end in one tick.
	leasesEndedMax = 200
	// leasesDueMax bounds those that are looked at in one tick. Most were renewed, and are due once in their TTL.
	leasesDueMax = 10_000
	// leaseBytesMax bounds the keys of a lease, because every replica deletes them in one batch.
	leaseBytesMax = 128 << 20
)

// attachedBytes is what a key of this length counts towards the size of its lease.
func attachedBytes(keyBytes int) int { return 32 + keyBytes - kv.KeyspacePrefixBytes }

// indexLeases prepares the leases of a new term. It runs off the event loop.
func (found *restored) indexLeases() {
	s := &found.indexed
	s.byID = btree.NewG(32, func(a, b *lease) bool { return a.id < b.id })
	for _, x := range found.leases {
		for k := range x.keys { // the order does not matter
			x.widen(k)
			x.size += attachedBytes(len(k))
		}
		s.add(x)
	}
}

func (s *leases) begin(found *restored) {
	found.indexed.leader, found.indexed.ticked = s.leader, s.leader.partition.sink.Now()
	*s = found.indexed
}

func (s *leases) len() int {
	if s.byID == nil {
		return 0
	}
	return s.byID.Len()
}

// add takes a lease over, with its whole TTL.
func (s *leases) add(x *lease) {
	x.end = s.time + x.ttl
	x.due = x.end
	s.byID.ReplaceOrInsert(x)
	heap.Push(&s.ends, x)
}

func (s *leases) get(id kv.LeaseID) *lease {
	s.probe.id = id
	x, _ := s.byID.Get(&s.probe)
	return x
}

func (s *leases) has(id kv.LeaseID) bool { return s.get(id) != nil }

// refuses checks the use of a lease against the scope of a caller, if there is one. A lease that does
// not exist passes, so that the caller learns that it has ended.
func (s *leases) validate(scope *kv.LeaseScope, id kv.LeaseID, revoke bool) *kv.Error {
	if scope == nil || scope.Owns(id) && !revoke {
		return nil
	}
	x := s.get(id)
	if x == nil {
		return nil
	}
	if !x.imported && !scope.Owns(id) {
		return kv.Errorf(kv.Denied, "the user may not use lease %d: another user's lease, or one with a chosen id, needs a grant without a prefix", id)
	}
	for k := range x.keys {
		if !scope.Covers(id, []byte(k[kv.KeyspacePrefixBytes:])) {
			return kv.Errorf(kv.Denied, "the user may not write every key that is attached to lease %d: this request needs write access to all of them", id)
		}
	}
	return nil
}

// refusesKey checks a put under a lease. s is nil while a response is rebuilt.
func (s *leases) validateAttach(scope *kv.LeaseScope, id kv.LeaseID, key kv.Key) *kv.Error {
	if err := s.validate(scope, id, false); err != nil || s == nil || id == 0 {
		return err
	}
	if x := s.get(id); x != nil && x.size >= leaseBytesMax {
		if _, attached := x.keys[string(key)]; !attached {
			return kv.LimitError("bytes of the keys of one lease", leaseBytesMax, int64(x.size+attachedBytes(len(key))), "grant another lease for further keys")
		}
	}
	return nil
}

// listen brings the time up to now: leases get their time from now on, not from the newest tick on.
func (s *leases) advanceClock() {
	now := s.leader.partition.sink.Now()
	s.time += min(time.Duration(now-s.ticked), clockStepMax)
	s.ticked = now
}

// tick lets time pass, and ends what was not renewed.
func (s *leases) tick() {
	s.advanceClock()
	s.listed = 0
	if s.leader.sequencer.large != nil { // rule R5a
		return
	}
	ended := 0
	for range leasesDueMax {
		if len(s.ends) == 0 || s.ends[0].due > s.time || ended == leasesEndedMax {
			return
		}
		switch x := s.ends[0]; {
		case x.end > s.time:
			x.due = x.end
			heap.Fix(&s.ends, 0)
		case s.tooManyToList(x) && (s.listed > 0 || len(s.unapplied) > 0): // a later tick has room
			return
		default:
			s.revoke(x, &entry{leader: s.leader})
			ended++
		}
	}
}

// changed moves a key from the lease that it had to the one that it gets. It adds the rows that say so.
func (s *leases) changed(rows []command.Row, c *change) []command.Row {
	var before kv.LeaseID
	if c.previous.value != nil {
		before = c.previous.value.Lease
	}
	if before == c.Lease {
		return rows
	}
	if x := s.get(before); x != nil {
		delete(x.keys, string(c.Key))
		x.size -= attachedBytes(len(c.Key))
		rows = append(rows, command.Row{Key: leaseKeyRow(before, c.Key)})
	}
	if x := s.get(c.Lease); x != nil {
		if x.keys == nil {
			x.keys = map[string]struct{}{}
		}
		key := string(c.Key)
		x.keys[key] = struct{}{}
		x.widen(key)
		x.size += attachedBytes(len(c.Key))
		rows = append(rows, command.Row{Key: leaseKeyRow(c.Lease, c.Key), Value: []byte{}})
	}
	return rows
}

func noLease(id kv.LeaseID) *kv.Error {
	return kv.Errorf(kv.NoLease, "lease %d has ended, or there never was one: grant another one", id)
}

// leaseEnds are leases by when they are looked at next.
type expiryHeap []*lease

func (h expiryHeap) Len() int { return len(h) }
func (h expiryHeap) Less(i, j int) bool {
	return cmp.Or(cmp.Compare(h[i].due, h[j].due), cmp.Compare(h[i].id, h[j].id)) < 0
}

func (h expiryHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].at, h[j].at = i, j
}

func (h *expiryHeap) Push(x any) {
	l := x.(*lease)
	l.at = len(*h)
	*h = append(*h, l)
}

func (h *expiryHeap) Pop() any {
	n := len(*h) - 1
	x := (*h)[n]
	(*h)[n] = nil
	*h = (*h)[:n]
	return x
}
