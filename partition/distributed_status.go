package partition

import (
	"bytes"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/txn"
)

// Restoring reports whether this node is the leader but has not loaded the locks from disk yet.
func (p *Partition) Restoring() bool { return p.lead != nil && p.lead.restoring }

// Transactions returns up to max of the multi-partition transactions in progress here, oldest
// first, and the number omitted. It returns nothing unless this node is the leader.
func (p *Partition) Transactions(max int) (list []kv.TransactionStatus, more int) {
	if p.lead == nil {
		return nil, 0
	}
	l := p.lead.distributed.(*distributed)
	all := l.listed()
	slices.SortFunc(all, func(a, b listed) int {
		switch {
		case a.attempt.Age.OlderThan(b.attempt.Age):
			return -1
		case b.attempt.Age.OlderThan(a.attempt.Age):
			return 1
		}
		return bytes.Compare(a.attempt.ID[:], b.attempt.ID[:])
	})
	if len(all) > max {
		all, more = all[:max], len(all)-max
	}
	room := kv.TransactionsBytesMax
	for _, x := range all {
		s := x.status()
		l.listLocks(&s, x.guard, &room)
		list = append(list, s)
	}
	return list, more
}

// listed is an item for Partition.Transactions: a transaction as coordinated, resolved or
// participated in by this leader.
type listed struct {
	attempt *kv.Attempt
	guard   *txn.Guard // nil if it holds no locks
	status  func() kv.TransactionStatus
}

// listed returns all transactions in progress, in unspecified order.
func (ds *distributed) listed() (all []listed) {
	coordinated := map[kv.TxID]bool{} // never iterated
	add := func(c *commit) {
		if c.coordination != nil && !coordinated[c.req.ID] {
			coordinated[c.req.ID] = true
			all = append(all, listed{&distributedOf(c).attempt, &c.guard, c.status})
		}
	}
	for t := range ds.requests.All() {
		if c, ok := t.Work.(*commit); ok {
			add(c)
		}
	}
	// A commit may have no waiting requests left. It is then proposed and holds a lock, so it can
	// be found in the lock table.
	ds.table.LocksIn(ds.desc.Span, func(_ kv.Key, g *txn.Guard) bool {
		if c, ok := g.Owner.(*intent).owner.(*commit); ok {
			add(c)
		}
		return true
	})
	for p := ds.participant.first; p != nil; p = p.next {
		all = append(all, listed{&p.Attempt, &p.guard, p.status})
	}
	for _, r := range ds.recoverer.recoveries { // the caller sorts the result
		all = append(all, listed{attempt: &r.attempt, status: r.status})
	}
	for _, r := range ds.resolver.records { // the caller sorts the result
		if !coordinated[r.attempt.ID] { // a commit that is not applied yet is already listed
			all = append(all, listed{attempt: &r.attempt, status: r.status})
		}
	}
	return all
}

func statusOf(role, state string, a *kv.Attempt, since time.Duration) kv.TransactionStatus {
	return kv.TransactionStatus{
		Role:      role,
		State:     state,
		ID:        a.ID,
		Age:       a.Age,
		Anchor:    a.Partition,
		AnchorKey: slices.Clone(a.Anchor),
		Since:     max(since, 0),
	}
}

var coordinatorStates = [...]string{
	phasePreparing:         "preparing",
	phaseAwaitingTimestamp: "drawing",
	phaseValidating:        "preparing",
	phaseQueued:            "proposed",
	phaseProposed:          "proposed",
	phaseCommitted:         "committed",
	phaseEnded:             "over",
}

func (c *commit) status() kv.TransactionStatus {
	since := time.Duration(c.in.sink.Now() - c.first.Arrived)
	s := statusOf("coordinator", coordinatorStates[c.phase], &distributedOf(c).attempt, since)
	switch o := distributedOf(c); {
	case c.phase == phasePreparing:
		s.Missing = missing(o.participants, o.acks)
	case o.staging != nil && c.phase >= phaseQueued && c.phase < phaseCommitted:
		s.State = "staging"
		s.Missing = missing(o.participants, o.staging.acks)
	}
	return s
}

func missing(participants []mvcc.Participant, acks *txn.AckSet) (ids []kv.PartitionID) {
	for i := range participants {
		if !acks.Has(i) {
			ids = append(ids, participants[i].Partition)
		}
	}
	return ids
}

var participantStates = [...]string{
	preparing: "preparing",
	inMemory:  "locked in memory",
	locking:   "locking",
	locked:    "locked",
	folding:   "resolving",
	resolving: "resolving",
	unlocking: "resolving",
	resolved:  "over",
}

func (p *prepared) status() kv.TransactionStatus {
	since := time.Duration(0)
	if p.phase >= locked || p.lowerBound.at != 0 {
		since = p.in.observedSince(p.lowerBound.at)
	} else {
		for t := p.tickets; t != nil; t = t.Duplicate { // the last ticket is the oldest
			since = time.Duration(p.in.sink.Now() - t.Arrived)
		}
	}
	return statusOf("participant", participantStates[p.phase], &p.Attempt, since)
}

func (r *record) status() kv.TransactionStatus {
	s := statusOf("resolver", "resolving", &r.attempt, r.in.observedSince(r.timestamp))
	s.Missing = missing(r.participants, r.acks)
	return s
}

func (r *recovery) status() kv.TransactionStatus {
	s := statusOf("coordinator", "recovering", &r.attempt, r.in.observedSince(r.timestamp))
	s.Missing = missing(r.participants, r.acks)
	return s
}

// listLocks adds a transaction's locks to s while their keys fit into the remaining byte budget,
// room. It only counts the rest.
func (ds *distributed) listLocks(s *kv.TransactionStatus, g *txn.Guard, room *int) {
	if g == nil {
		return
	}
	ds.table.EachLock(g, func(x *txn.Latch, waiters int) {
		s.Waiters += waiters
		n := len(x.Span.Start) + len(x.Span.End)
		if s.MoreLocks > 0 || n > *room {
			s.MoreLocks++
			return
		}
		*room -= n
		s.Locks = append(s.Locks, kv.LockStatus{
			Span:      kv.Span{Start: slices.Clone(x.Span.Start), End: slices.Clone(x.Span.End)},
			Exclusive: x.Mode != txn.Shared, Waiters: waiters,
		})
	})
}
