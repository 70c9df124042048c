package revision

import (
	"cmp"
	"container/heap"
	"time"

	"github.com/google/btree"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
)

// leases tracks the client leases of the keyspace. Only the leader keeps their remaining time. The
// log records just the grant and the end of each lease.
//
// The TTL is a lower bound. A renewal is acknowledged only under the leader's own lease, and a new
// leader, which starts later, resets every lease to its full TTL. The lease clock advances only
// while this node is running, so a process pause that blocks renewals expires no lease.
type leases struct {
	leader *leader
	byID   *btree.BTreeG[*lease]
	probe  lease
	ends   expiryHeap
	time   time.Duration // the lease clock: running time in this term, excluding pauses
	ticked kv.Instant

	listed int // bytes of ended leases' keys put into log entries since the last tick
	// The entry of an unlisted revision names only the lease that ends, not the keys that it
	// deletes. Those deletions never enter the history (rule R14a).
	unapplied []*lease    // leases whose unlisted revision is not yet applied, in order
	unlisted  kv.Revision // newest applied revision whose changes bypassed the history
}

// lease is the state of one lease, including proposed changes.
type lease struct {
	id   kv.LeaseID
	ttl  time.Duration
	end  time.Duration // expiry time on the lease clock
	due  time.Duration // time of the next expiry check; never after end
	at   int           // index in the expiryHeap
	keys map[string]struct{}
	size int // the sum of attachedBytes of its keys

	first, last string // the lowest and highest keys ever attached

	imported bool // came from an import, so the ID does not encode an owner
}

// leaseImported is the last byte of the row of an imported lease.
const leaseImported = 1

const (
	// leaseTTLMin is the minimum TTL. Shorter TTLs are raised to it, because an election can take
	// that long.
	leaseTTLMin = 2 * time.Second
	leaseTTLMax = 9_000_000_000 * time.Second
	// clockStepMax is the most that the lease clock advances between two ticks.
	clockStepMax = 200 * time.Millisecond
	// leasesEndedMax bounds the number of leases that expire in one tick.
	leasesEndedMax = 200
	// leasesDueMax bounds the number of expiry checks in one tick. Most checks find a renewed
	// lease, which is checked once per TTL.
	leasesDueMax = 10_000
	// leaseBytesMax bounds the total size of a lease's keys, because every replica deletes them in
	// one batch.
	leaseBytesMax = 128 << 20
)

// attachedBytes returns the amount that a key of the given length adds to the size of its lease.
func attachedBytes(keyBytes int) int { return 32 + keyBytes - kv.KeyspacePrefixBytes }

// indexLeases builds the lease index for a new term. It runs off the event loop.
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
	found.indexed.leader = s.leader
	found.indexed.ticked = s.leader.partition.sink.Now()
	*s = found.indexed
}

func (s *leases) len() int {
	if s.byID == nil {
		return 0
	}
	return s.byID.Len()
}

// add inserts a lease and starts its full TTL.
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

// validate checks that the caller's scope permits it to use or revoke a lease. A nil scope permits
// everything. A nonexistent lease passes, so that the caller learns that the lease has ended.
func (s *leases) validate(scope *kv.LeaseScope, id kv.LeaseID, revoke bool) *kv.Error {
	if scope == nil || scope.Owns(id) && !revoke {
		return nil
	}
	x := s.get(id)
	if x == nil {
		return nil
	}
	if !x.imported && !scope.Shared && !scope.Owns(id) {
		return kv.Errorf(kv.Denied,
			"the user may not use lease %s: using another user's lease, or a lease with a chosen ID, requires a grant without a prefix", kv.DescribeLease(id))
	}
	// All keys lie between first and last, so a scope that covers that range needs no check of
	// each.
	if len(x.keys) == 0 ||
		scope.CoversBetween([]byte(x.first[kv.KeyspacePrefixBytes:]), []byte(x.last[kv.KeyspacePrefixBytes:])) {
		return nil
	}
	for k := range x.keys {
		if !scope.Covers(id, []byte(k[kv.KeyspacePrefixBytes:])) {
			return kv.Errorf(kv.Denied,
				"the user may not write every key that is attached to lease %s, and this request requires write access to all of them", kv.DescribeLease(id))
		}
	}
	return nil
}

// validateAttach checks that the caller may attach a key to a lease, and that the lease is not
// full. s is nil while a response is rebuilt.
func (s *leases) validateAttach(scope *kv.LeaseScope, id kv.LeaseID, key kv.Key) *kv.Error {
	if err := s.validate(scope, id, false); err != nil || s == nil || id == 0 {
		return err
	}
	if x := s.get(id); x != nil && x.size >= leaseBytesMax {
		if _, attached := x.keys[string(key)]; !attached {
			return kv.LimitError("bytes of keys attached to one lease",
				leaseBytesMax, int64(x.size+attachedBytes(len(key))), "attach further keys to another lease")
		}
	}
	return nil
}

// advanceClock advances the lease clock to the present. Lease requests call it too, so that a TTL
// starts at the request and not at the previous tick.
func (s *leases) advanceClock() {
	now := s.leader.partition.sink.Now()
	s.time += min(time.Duration(now-s.ticked), clockStepMax)
	s.ticked = now
}

// tick advances the lease clock and revokes the expired leases.
func (s *leases) tick() {
	s.advanceClock()
	s.listed = 0
	if s.leader.sequencer.large != nil { // expiries wait for a large write (rule R5a)
		return
	}
	ended := 0
	for range leasesDueMax {
		if len(s.ends) == 0 || s.ends[0].due > s.time || ended == leasesEndedMax {
			return
		}
		switch x := s.ends[0]; {
		// The lease was renewed. A renewal only sets end, and leaves the heap to be corrected here.
		case x.end > s.time:
			x.due = x.end
			heap.Fix(&s.ends, 0)
		case s.tooManyToList(x) && (s.listed > 0 || len(s.unapplied) > 0): // too many keys to delete in this tick
			return
		default:
			s.revoke(x, &entry{leader: s.leader})
			ended++
		}
	}
}

// changed moves a changed key from its previous lease to its new lease, and appends the
// corresponding row updates to rows.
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
	return kv.Errorf(kv.NoLease, "lease %s has ended or never existed; grant a new lease", kv.DescribeLease(id))
}

// expiryHeap orders leases by the time of their next expiry check.
type expiryHeap []*lease

func (h expiryHeap) Len() int { return len(h) }
func (h expiryHeap) Less(i, j int) bool {
	return cmp.Or(cmp.Compare(h[i].due, h[j].due), cmp.Compare(h[i].id, h[j].id)) < 0
}

func (h expiryHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].at = i
	h[j].at = j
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
