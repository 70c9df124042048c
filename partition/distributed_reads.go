package partition

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// lockedReads are the reads that have to do with locks of transactions over several partitions.
type lockedReads struct {
	*services
	reads       *reads
	remote      *remoteRequests
	participant *participant
}

// conflicts are the locks of other transactions that a read meets, and what their anchors say (rule D8). They
// are asked after the read has awaited what is under way here, and before the engine is looked at: a
// transaction that prepares later than that draws later than the read's timestamp.
type conflicts struct {
	locks []lockConflict // by key
	asked map[*prepared]int
	left  int // questions without an answer, or locks that are not applied
}

type lockConflict struct {
	key kv.Key
	p   *prepared
}

// readLocked serves a read once it is known what the locks in its way come to.
func (lr *lockedReads) readLocked(r *read, id RequestID) (waits bool) {
	if r.task.Scan != nil {
		lr.table.LocksIn(r.task.Scan.Span, func(key kv.Key, g *txn.Guard) bool {
			noteLock(r, key, g)
			return true
		})
	} else {
		for _, key := range r.keys {
			if g := lr.table.LockOn(key); g != nil {
				noteLock(r, key, g)
			}
		}
	}
	if r.conflicts == nil {
		return false
	}
	if r.ticket.Work == nil {
		lr.requests.Add(&r.ticket, id, r)
	}
	for i := range conflictsOf(r).locks { // in order of the keys
		lr.askFor(r, conflictsOf(r).locks[i].p)
	}
	if conflictsOf(r).left == 0 {
		lr.serveRead(r)
	}
	return true
}

// noteLock notes a lock that may matter. Those of the coordinators here were awaited if need be (rule
// D3), and what was acknowledged after the read's timestamp was drawn commits above it. So does what is unclaimed, if ever.
func noteLock(r *read, key kv.Key, g *txn.Guard) {
	p, remote := g.Owner.(*intent).owner.(*prepared)
	if !remote || p.arrived.unclaimed || r.at != txn.Strong && p.since.at >= r.at && !p.finalOutcome.known || p.staged.ignored(p, r.at) {
		return
	}
	if r.conflicts == nil {
		r.conflicts = &conflicts{asked: map[*prepared]int{}}
	}
	conflictsOf(r).locks = append(conflictsOf(r).locks, lockConflict{key, p})
}

// askFor asks the anchor of a transaction, once for a read (rule D8).
func (lr *lockedReads) askFor(r *read, p *prepared) {
	if _, done := conflictsOf(r).asked[p]; done || p.finalOutcome.known || p.staged.durable {
		return
	}
	n := len(conflictsOf(r).asked)
	conflictsOf(r).asked[p] = n
	conflictsOf(r).left++
	lockQuery{lr, r, p}.ask(n)
}

// lockQuestion is a read's question about one transaction.
type lockQuery struct {
	in *lockedReads
	r  *read
	p  *prepared
}

func (q lockQuery) ask(i int) {
	at := q.r.at
	if at == txn.Strong {
		at = 0
	}
	q.in.remote.ask(q.in.participant.outcomeRequest(q.p, kv.AskRead, at), q, i)
}

func (q lockQuery) waits() bool { return q.in.requests.Has(&q.r.ticket) }

func (q lockQuery) answered(i int, resp *kv.Response, err *kv.Error) {
	if !q.waits() {
		return // canceled
	}
	if q.p.staged.inMemory {
		if !q.answeredStaged(i, resp, err) {
			return
		}
	} else if f, ok := finalOutcomeOf(resp, err); ok && q.p.phase == locked {
		q.in.participant.recordOutcome(q.p, f)
	} else if err != nil && q.p.phase == locked && !q.p.finalOutcome.known {
		q.in.remote.retryLater(q, i)
		return
	}
	q.in.lockAnswered(q.r)
}

// lockAnswered counts what a read has waited for.
func (lr *lockedReads) lockAnswered(r *read) {
	if !lr.requests.Has(&r.ticket) {
		return // canceled
	}
	conflictsOf(r).left--
	if conflictsOf(r).left == 0 {
		lr.serveRead(r)
	}
}

func (q lockQuery) retry(i int) {
	if q.waits() {
		q.ask(i)
	}
}

// serveRead has the read made, with the locks whose transactions it must see.
func (lr *lockedReads) serveRead(r *read) {
	lr.awaitLocks(r)
	if conflictsOf(r).left > 0 {
		return
	}
	for _, k := range conflictsOf(r).locks {
		if c := k.seen(r); c != 0 {
			r.task.Candidates = append(r.task.Candidates, view.Candidate{Key: k.key, ID: k.p.ID, Timestamp: c})
		}
	}
	lr.reads.serve(r, r.ticket.ID)
}

// seen is when the holder of a lock committed, if the read must see that; else 0.
func (k lockConflict) seen(r *read) kv.Timestamp {
	c := k.p.finalOutcome.commit
	if k.p.staged.durable {
		c = k.p.staged.at
	}
	if c > r.at {
		return 0
	}
	return c
}

// awaitLocks waits for what the read must see of locks that are in the log and not yet in the engine, from where
// it will be read (docs/adr/0025).
func (lr *lockedReads) awaitLocks(r *read) {
	for _, k := range conflictsOf(r).locks {
		if k.p.phase == unlocking { // reads are cheaper without it
			lr.sink.Hasten(lr.partition)
		}
		if k.p.unapplied && k.seen(r) != 0 {
			k.p.readers = append(k.p.readers, r)
			conflictsOf(r).left++
		}
	}
	if conflictsOf(r).left > 0 {
		lr.sink.Hasten(lr.partition)
	}
}

// leave takes a read that nobody waits for off the lists of those who wait for locks.
func (m *conflicts) leave(r *read) {
	for _, k := range m.locks {
		k.p.readers = slices.DeleteFunc(k.p.readers, func(x *read) bool { return x == r })
	}
}

func conflictsOf(r *read) *conflicts { return r.conflicts.(*conflicts) }

func (lr *lockedReads) cancelRead(r *read) { conflictsOf(r).leave(r) }
