package partition

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// lockedReads serves reads that encounter the locks of transactions over several partitions.
type lockedReads struct {
	*services
	reads       *reads
	remote      *remoteRequests
	participant *participant
}

// conflicts tracks the locks that a read has encountered and its queries to their anchors (rule
// D8). The queries are sent after the read has waited for local in-flight writes and before it
// reads the engine. A transaction that prepares after that point receives a timestamp above the
// read's.
type conflicts struct {
	locks   []lockConflict // in the order of the read's keys
	queried map[*prepared]int
	left    int // number of outcome queries and unapplied locks that the read waits for
}

type lockConflict struct {
	key kv.Key
	p   *prepared
	// unresolved is true if the read cannot take a version from the lock. An add lock has no value until it
	// is folded, and an append is locked under another key.
	unresolved bool
}

// readLocked reports whether locks affect the read. If so, it takes over the read and serves it
// once the anchors have responded.
func (lr *lockedReads) readLocked(r *read, id RequestID) (waits bool) {
	note := func(key kv.Key, g *txn.Guard) bool {
		noteLock(r, r.at, key, g)
		return true
	}
	if r.task.Scan != nil {
		lr.table.LocksIn(r.task.Scan.Span, note)
	}
	for _, key := range r.keys {
		lr.table.LocksOn(key, note)
	}
	for _, tail := range r.tails {
		lr.table.LocksIn(tail.Span, func(key kv.Key, g *txn.Guard) bool {
			if key.IsPlaceholder() {
				noteLock(r, min(r.at, tail.Upto), key, g)
			}
			return true
		})
	}
	if r.conflicts == nil {
		return false
	}
	if r.ticket.Work == nil {
		lr.requests.Add(&r.ticket, id, r)
	}
	for i := range conflictsOf(r).locks {
		lr.queryOutcome(r, conflictsOf(r).locks[i].p)
	}
	if conflictsOf(r).left == 0 {
		lr.serveRead(r)
	}
	return true
}

// noteLock adds a lock to the read's conflicts if the read may have to see its value. It skips the
// locks of local coordinators, which the read has already waited for if necessary (rule D3). It
// also skips locks that can only commit above at: those acknowledged after that timestamp was
// allocated, and those logged with a higher commit timestamp.
func noteLock(r *read, at kv.Timestamp, key kv.Key, g *txn.Guard) {
	p, remote := g.Owner.(*intent).owner.(*prepared)
	if !remote {
		return
	}
	acknowledgedLater := at != txn.Strong && p.lowerBound.at >= at && !p.finalOutcome.known
	if acknowledgedLater || p.staged.ignored(p, at) {
		return
	}
	if r.conflicts == nil {
		r.conflicts = &conflicts{queried: map[*prepared]int{}}
	}
	conflictsOf(r).locks = append(conflictsOf(r).locks, lockConflict{key, p, p.adds(key) || key.IsPlaceholder()})
}

// queryOutcome queries a transaction's anchor for the outcome, once per read (rule D8).
func (lr *lockedReads) queryOutcome(r *read, p *prepared) {
	if _, done := conflictsOf(r).queried[p]; done || p.finalOutcome.known || p.staged.durable {
		return
	}
	n := len(conflictsOf(r).queried)
	conflictsOf(r).queried[p] = n
	conflictsOf(r).left++
	if len(p.additions) > 0 {
		p.probe.next = append(p.probe.next, r)
		prober{p}.start()
		return
	}
	lockQuery{lr, r, p}.send(n)
}

// lockQuery is a read's query for the outcome of one transaction.
type lockQuery struct {
	in *lockedReads
	r  *read
	p  *prepared
}

func (q lockQuery) send(i int) {
	at := q.r.at
	if at == txn.Strong {
		at = 0
	}
	q.in.remote.send(q.in.participant.outcomeRequest(q.p, kv.AskRead, at), q, i)
}

func (q lockQuery) waits() bool { return q.in.requests.Has(&q.r.ticket) }

func (q lockQuery) handleResponse(i int, resp *kv.Response, err *kv.Error) {
	if !q.waits() {
		return // the read was canceled
	}
	if q.p.staged.inMemory {
		if !q.handleStagedResponse(i, resp, err) {
			return
		}
	} else if f, ok := finalOutcomeOf(resp, err); ok && q.p.phase == locked {
		q.in.participant.recordOutcome(q.p, f)
	} else if err != nil && q.p.phase == locked && !q.p.finalOutcome.known {
		q.in.remote.retryLater(q, i)
		return
	}
	q.in.waitEnded(q.r)
}

// waitEnded records that a query or lock that the read waited for has completed, and serves the
// read after the last one.
func (lr *lockedReads) waitEnded(r *read) {
	if !lr.requests.Has(&r.ticket) {
		return // the read was canceled
	}
	conflictsOf(r).left--
	if conflictsOf(r).left == 0 {
		lr.serveRead(r)
	}
}

func (q lockQuery) retry(i int) {
	if q.waits() {
		q.send(i)
	}
}

// serveRead executes the read, passing along the locks whose values it must see. It first waits for
// those locks to be applied.
func (lr *lockedReads) serveRead(r *read) {
	lr.awaitLocks(r)
	if conflictsOf(r).left > 0 {
		return
	}
	var committed []view.Candidate
	for _, k := range conflictsOf(r).locks {
		if c := k.seen(r); c != 0 && !k.unresolved {
			committed = append(committed, view.Candidate{Key: k.key, ID: k.p.ID, Timestamp: c})
		}
	}
	r.task.SetCandidates(committed)
	lr.reads.serve(r, r.ticket.ID)
}

// seen returns the lock holder's commit timestamp if the read must see its write, and 0 otherwise.
func (k lockConflict) seen(r *read) kv.Timestamp {
	c := k.p.finalOutcome.commit
	// The anchor has reported that a parallel commit is committed, but its locks must not be
	// resolved yet, so finalOutcome is still unset (rule P6).
	if k.p.staged.durable {
		c = k.p.staged.at
	}
	if c > r.at {
		return 0
	}
	return c
}

// awaitLocks makes the read wait for locks that it must see and that are committed but not applied.
// The read takes their values from the engine (rule D10). For an add lock or an append, it waits
// until the resolution is applied (rules F14, W8).
func (lr *lockedReads) awaitLocks(r *read) {
	var newest kv.Timestamp
	var unfolded *prepared // usually the last to be folded; the read then checks again
	for _, k := range conflictsOf(r).locks {
		if k.p.phase == unlocking { // reads are cheaper once the lock is removed
			lr.sink.ApplyNow(lr.partition)
		}
		if k.unresolved {
			if c := k.seen(r); c > newest && k.p.phase != resolved {
				newest, unfolded = c, k.p
			}
			continue
		}
		// The read waits once for all locks of a part, because leave searches the list for each lock.
		if n := len(k.p.readers); n > 0 && k.p.readers[n-1] == r {
			continue
		}
		if k.p.unapplied && k.seen(r) != 0 {
			k.p.readers = append(k.p.readers, r)
			conflictsOf(r).left++
		}
	}
	if unfolded != nil {
		unfolded.readers = append(unfolded.readers, r)
		conflictsOf(r).left++
		lr.participant.folds.expedite(newest)
		lr.proposals.FlushDeferred()
	}
	if conflictsOf(r).left > 0 {
		lr.sink.ApplyNow(lr.partition)
	}
}

// leave removes a canceled read from the wait lists of its locks.
func (m *conflicts) leave(r *read) {
	for _, k := range m.locks {
		k.p.readers = slices.DeleteFunc(k.p.readers, func(x *read) bool { return x == r })
	}
}

func conflictsOf(r *read) *conflicts { return r.conflicts.(*conflicts) }

func (lr *lockedReads) cancelRead(r *read) { conflictsOf(r).leave(r) }
