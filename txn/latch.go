package txn

import "github.com/kvd-db/kvd/kv"

// Mode determines which other latches can be held together with a latch.
type Mode uint8

// The latch modes.
const (
	// Shared is the mode for reads. It is compatible with other Shared latches.
	Shared Mode = 1
	// Exclusive is the mode for writes. It conflicts with every other latch.
	Exclusive Mode = 2
	// Pipelined is like Exclusive, for a key that the transaction writes without having read it. The
	// latch is also granted behind other Pipelined latches, once their guards have requested their
	// timestamps (rule C5c). The caller must receive timestamps in the order of the requests.
	Pipelined Mode = 3
	// Add is the mode for additions that commute (rule F10). It is compatible with other Add
	// latches. A guard with such a latch must become a lock, and must neither be proposed nor
	// released early.
	Add Mode = 4
)

// shareable reports whether several guards can lock a key in this mode.
func (m Mode) shareable() bool { return m == Shared || m == Add }

func conflicts(a, b Mode) bool { return a != b || !a.shareable() }

// Latch covers one key or one span for a Guard. When the guard is proposed, each key latch that is
// not Shared becomes a pending version of its key.
type Latch struct {
	// Span is the latched range. A key latch stores its key in Start and has no End.
	Span kv.Span
	// Wide is true if the latch covers all of Span, and false if it covers only the key Span.Start.
	Wide bool
	Mode Mode
	// Write is the new value of the key. The caller sets it before Propose, unless the latch is
	// Shared.
	Write Pending

	guard    *Guard
	position position
	held     bool
	// blocks counts the conflicting latches that must be released before this one is granted, in
	// addition to those ahead of it in its key's queue. Each such conflict involves a span latch.
	blocks     int
	dependents []dependent // waiting latches whose blocks field counts this latch
	awaits     *awaitNode
}

func (l *Latch) overlaps(s kv.Span) bool {
	return s.Contains(l.Span.Start) || l.Wide && s.Overlaps(l.Span)
}

// Follows reports whether a held latch is behind writers that still wait for their timestamps. The
// version that precedes its write is then not known yet.
func (l *Latch) Follows() bool { return l.Mode == Pipelined && l.position.prev != nil }

// Preceding returns the newest version of the key, if one of the writers that a held latch has
// followed has proposed it. The version may already be applied.
func (l *Latch) Preceding() (Pending, bool) {
	if p := l.position.key.preceding; p != nil {
		return p.Write, true
	}
	return Pending{}, false
}

// mayFollow reports whether a key latch can be granted behind its predecessor in the queue.
func (l *Latch) mayFollow() bool {
	p := l.position.prev
	return p != nil && p == l.position.key.lastUndecided && p.Mode == Pipelined && l.Mode == Pipelined
}

// Pending is a version that was proposed in this term but is not applied yet. Later writers can
// build on it, because a log entry commits only if all earlier entries of its term do.
type Pending struct {
	Timestamp kv.Timestamp
	Value     []byte
	Life      kv.Lifetime // as it was written, so Start may be 0
	Tombstone bool
}

// dependent is a latch that waits for another latch. It is stale once its guard has been queued
// again, which changes the guard's order.
type dependent struct {
	latch *Latch
	order uint64
}

// position links a key latch into one of its key's lists: the queue, the shared locks or the
// pending versions. An exclusive lock is in no list until it is proposed.
type position struct {
	key        *keyState
	prev, next *Latch
}

// latchList is a doubly linked list of latches, linked through their position fields.
type latchList struct{ head, tail *Latch }

func (q *latchList) push(l *Latch) {
	l.position.prev = q.tail
	l.position.next = nil
	if q.tail == nil {
		q.head = l
	} else {
		q.tail.position.next = l
	}
	q.tail = l
}

func (q *latchList) remove(l *Latch) {
	prev, next := l.position.prev, l.position.next
	if prev == nil {
		q.head = next
	} else {
		prev.position.next = next
	}
	if next == nil {
		q.tail = prev
	} else {
		next.position.prev = prev
	}
	l.position.prev = nil
	l.position.next = nil
}

// keyState holds the latches, locks and pending versions of one key. It is removed from the tree
// when it becomes empty.
type keyState struct {
	key     kv.Key
	queue   latchList // held and waiting latches, in arrival order
	length  int       // number of latches in queue
	writers int       // number of latches in queue that are not Shared
	adders  int       // number of Add latches in queue
	pending latchList // pending versions, by ascending timestamp
	// lastUndecided is the last latch in queue whose guard has requested a timestamp. The guards
	// ahead of it have requested theirs too.
	lastUndecided *Latch
	// preceding is the last Pipelined latch that was proposed. It is set only while the key has been
	// held without interruption since, so that no other version can be newer.
	preceding *Latch
	// lock is the exclusive lock. It is not in queue, and it joins pending once it is proposed.
	lock     *Latch
	shared   latchList // Shared locks or Add locks, in the order taken; empty if lock is set
	reserved reservations
}

// count updates the queue's counters when l is added (n = 1) or removed (n = -1).
func (k *keyState) count(l *Latch, n int) {
	k.length += n
	if l.Mode != Shared {
		k.writers += n
	}
	if l.Mode == Add {
		k.adders += n
	}
}

func (k *keyState) empty() bool {
	return k.queue.head == nil && k.pending.head == nil && k.lock == nil && k.shared.head == nil &&
		len(k.reserved.latches) == 0
}

// undecided returns the last write of the key that has requested a timestamp and not received it
// yet, or nil. The writes ahead of it in the queue are in the same state. While the key is locked,
// only the lock holder can have requested a timestamp.
func (k *keyState) undecided() *Latch {
	if k.lock != nil && k.lock.guard.state == awaitingTimestamp {
		return k.lock
	}
	return k.lastUndecided
}

// pendingAt returns the newest pending version that a read at r must wait for, or nil. It skips the
// versions from ReleaseResolvedEarly, which reads treat as locks.
func (k *keyState) pendingAt(r kv.Timestamp) *Latch {
	l := k.pending.tail
	for l != nil && (l.Write.Timestamp > r || l.guard.locks != nil && l.guard.locks.resolved) {
		l = l.position.prev
	}
	return l
}

// state is the lifecycle state of a guard.
type state uint8

const (
	idle              state = iota // not queued yet, or finished
	waiting                        // queued, and waiting for some latches
	held                           // holds all its latches
	awaitingTimestamp              // holds latches or locks, and has requested a timestamp
	pending                        // proposed but not applied
	locked                         // has converted its latches into locks
	parked                         // holds no latch, and waits for another guard's locks or reservations
)

// Guard is the set of latches of one request. The request proceeds only when it holds all of them
// (rule C2). The caller owns the guard. From Acquire until the guard finishes, the caller must not
// move or modify the latches, except for their Write fields.
type Guard struct {
	Owner   any
	Latches []Latch // each key at most once, in key order
	Age     kv.Age  // orders the guards that wait; zero is the youngest
	// Attempt orders guards of equal age. It is nil if the guard's locks, if any, never wait for
	// another partition. Like Age, it must not change once NextGranted has returned the guard.
	Attempt *kv.Attempt

	state    state
	reserves bool     // the latches are listed as reservations
	waits    int32    // latches not yet held; int32 because every commit embeds a Guard
	order    uint64   // Table.sequence when the guard was last queued or proposed
	arrival  uint64   // Table.sequence at Acquire; unchanged by waits for locks
	locks    *locks   // nil if the guard holds no locks
	holder   *Guard   // the guard that this one waits for while it is parked
	waiters  []*Guard // the guards whose holder is this one, ordered by byAge
}

// Held reports whether the guard holds all its latches and is not proposed yet. It returns false
// once the latches have been converted into locks.
func (g *Guard) Held() bool {
	return g.locks == nil && (g.state == held || g.state == awaitingTimestamp)
}

// Locked reports whether the guard holds locks, which it does from Lock or Restore until Unlock or
// Applied.
func (g *Guard) Locked() bool { return g.locks != nil }

// TimestampRequested reports whether the guard has requested its commit timestamp and is not
// proposed yet. It may hold either latches or locks.
func (g *Guard) TimestampRequested() bool { return g.state == awaitingTimestamp }
