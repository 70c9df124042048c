package partition

import (
	"encoding/binary"
	"slices"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// commits takes a leader's commit requests from admission until they are applied or aborted.
type commits struct {
	*services
	outcomes *outcomes
	reads    *reads // serves rejections that reveal a key's value
	feeds    *feeds
}

// phase is the progress of a commit. It only increases, unless the commit starts over (rules C5c, K7).
type phase uint8

const (
	phasePreparing         phase = iota // waiting for latches, the engine or participants
	phaseAwaitingTimestamp              // waiting for its timestamp
	phaseValidating                     // has its timestamp, and waits for the partitions that it has only read
	phaseQueued                         // has its timestamp; its command waits to be put into a log entry
	phaseProposed                       // in this term's log, which alone decides the outcome
	phaseCommitted                      // response sent; not yet applied
	phaseEnded
)

// commit is the state of a running commit, from the time its ID is recorded for duplicate detection
// until it is applied or aborted.
type commit struct {
	intent
	in             *commits
	results        *results
	phase          phase
	timestamp      kv.Timestamp
	token          uint64       // identifies the timestamp request in phaseAwaitingTimestamp
	tickets        *lead.Ticket // requests waiting for the response, in arrival order
	outcomeWaiters *lead.Ticket // outcome queries waiting for the decision (rule E4)
	first          lead.Ticket  // storage for the first ticket, to save an allocation
	coordination   coordination // nil unless the commit spans several partitions
}

// results holds the contents of a commit's response other than the timestamp. The seen set keeps it
// after the commit ends, to respond to duplicates.
type results struct {
	sums []int64 // results of the WriteAdds, in order
	// unwritten is true if the commit wrote nothing. No log entry then proves leadership, so every
	// response to it needs a confirmation, as a read does (rule D5).
	unwritten bool
	// unfolded is true while sums is incomplete, because the commit has taken add locks (rule F16).
	unfolded bool
	timing   *kv.Timing // nil unless timing was requested
}

func newCommit(in *commits, q *kv.Commit) *commit {
	c := &commit{in: in}
	c.owner = c
	c.req = q
	return c
}

// ageOf returns the age of a commit (rule F7). The age of a plain write is its arrival, but all
// partitions of a transaction must derive the same age.
func (cs *commits) ageOf(q *kv.Commit) kv.Age {
	switch {
	case !q.Age.IsZero():
		return q.Age
	case len(q.Parts) > 0:
		return ageAt(q.AsOf, q.ID)
	}
	return ageAt(cs.sink.Observed()+1, kv.TxID{})
}

func ageAt(t kv.Timestamp, id kv.TxID) (age kv.Age) {
	binary.BigEndian.PutUint64(age[:], uint64(t))
	// Only half of the ID fits. Both halves are mixed in, because clients may vary just one of
	// them.
	binary.BigEndian.PutUint64(age[8:], binary.BigEndian.Uint64(id[:])^binary.BigEndian.Uint64(id[8:]))
	return age
}

// awaitsSums reports whether the commit lies in one partition and waits for its add locks to be
// folded.
func (c *commit) awaitsSums() bool { return c.results != nil && c.results.unfolded }

// admit handles an arriving commit, which may be a duplicate (rule C1). If the commit belongs to
// this term and is recent enough for the set of seen IDs to cover it, that set alone decides (rule
// I8). Otherwise its outcome is looked up before it can be rejected.
func (cs *commits) admit(id RequestID, req *kv.Request) {
	q := req.Commit
	if err := cs.limits().CheckCommit(q); err != nil {
		cs.sink.Reply(id, nil, err)
		return
	}
	if q.Adopts() {
		cs.adopt(id, q)
		return
	}
	if cs.outcomes.ownTerm(q.Term) {
		if e := cs.seen.Look(q.ID); e.Status != txn.Unknown {
			cs.outcomes.respondToDuplicate(id, q, e)
			return
		}
		if !cs.outcomes.beforeWindow(q.AsOf) {
			cs.start(id, q, cs.waitTimer(req.Trace))
			return
		}
	}
	// Only a leader that has applied the split entry knows all outcomes from before the split (rule
	// X9).
	if q.Term == 0 && req.Generation > cs.desc.Generation {
		cs.sink.Reply(id, nil, cs.partition.notLeader(0, 0))
		return
	}
	k := &lookup{in: cs.outcomes, id: q.ID, term: q.Term, asOf: q.AsOf, commit: q}
	if len(q.Writes) > 0 {
		k.anchor = q.Writes[0].Key
	}
	cs.outcomes.lookUp(k, id)
}

// start runs a commit with a new ID. If start rejects the commit, it does not record the ID, so the
// client can send it again.
func (cs *commits) start(id RequestID, q *kv.Commit, t *view.Timer) {
	if cs.seal != unsealed {
		cs.sink.Reply(id, nil, cs.sealed())
		return
	}
	c := newCommit(cs, q)
	c.timer = t
	c.locks = len(q.Parts) > 0
	c.guard.Age = cs.ageOf(q)
	if err := cs.declare(&c.intent); err != nil {
		cs.sink.Reply(id, nil, err)
		return
	}
	// A commit that runs alone is always admitted, or one above the limit could never run.
	if cs.admittedBytes > 0 && cs.admittedBytes+c.declared.bytes > cs.opts.CommitBytesMax {
		cs.sink.Reply(id, nil, cs.overloaded("bytes of unapplied commits", cs.opts.CommitBytesMax))
		return
	}
	if cs.seen.Full(cs.sink.Observed()) {
		cs.sink.Reply(id, nil, cs.overloaded("recent transaction IDs", cs.opts.SeenIDsMax))
		return
	}
	if !c.declared.blind && cs.distributed.contended(c) {
		cs.register(c, id)
		cs.distributed.prepareOwnPart(c)
		return
	}
	if !cs.table.Acquire(&c.guard) {
		cs.sink.Reply(id, nil, cs.hotKey())
		return
	}
	cs.register(c, id)
	if len(q.Parts) > 0 {
		c.coordination = cs.distributed.coordinate(c)
		c.coordination.begin()
	}
}

func (cs *commits) register(c *commit, id RequestID) {
	cs.seen.Start(c.req.ID, c.req.AsOf, c)
	cs.admittedBytes += c.declared.bytes
	cs.requests.Add(&c.first, id, c)
	c.tickets = &c.first
}

// active reports whether the commit's ID is still marked as running in the set of seen IDs.
// Checking for an abort mark would not be enough, because that mark may have been evicted (rule
// I7).
func (c *commit) active() bool {
	if c.in.running(c) {
		return true
	}
	c.in.end(c)
	return false
}

func (c *commit) transaction() kv.TxID { return c.req.ID }

// blocked makes the commit take add locks instead of its own, if it can. A commit with reads here
// keeps its place, because a younger writer could invalidate them in between.
func (c *commit) blocked() bool {
	if len(c.req.Reads)+len(c.req.Spans) > 0 || !c.in.distributed.contended(c) {
		return false
	}
	c.in.distributed.prepareOwnPart(c)
	return true
}

func (c *commit) unblocked() {}

func (c *commit) yields() {}

func (c *commit) reject(err *kv.Error) { c.in.abort(c, err) }

// rejectOnValue aborts a commit because of a key's value.
func (c *commit) rejectOnValue(f *failure) {
	f.err.Partition = c.in.id
	if c.coordination != nil {
		c.coordination.refuse(f)
		return
	}
	err := c.addTiming(f.err)
	for t := c.in.markAborted(c); t != nil; t = t.Duplicate {
		if t.Outcome {
			c.in.outcomes.respondAborted(t, err)
		} else {
			c.in.reveal(t, err)
		}
	}
	c.in.respondAbortedToOutcomeWaiters(c, err)
}

// reveal responds with an error that reveals a key's value. It is served like a strong read of the
// key: after the version is applied, and with the leadership confirmed. The value may come from a
// pending version, which a leader change could still discard.
func (cs *commits) reveal(t *lead.Ticket, err *kv.Error) {
	cs.requests.Remove(t)
	r := &read{in: cs.reads, keys: []kv.Key{err.Key}, at: txn.Strong, task: view.Task{Known: &view.Result{Err: err}}}
	cs.reads.await(r, t.ID)
}

// awaited is called when waiter starts waiting for the commit's locks. It aborts the commit if it
// is still preparing and the waiter is older (wound-wait), unless both can take add locks. If the
// commit is proposed, the waiter may be able to pass.
func (c *commit) awaited(waiter *intent) {
	adds := func(l txn.Latch) bool { return l.Mode == txn.Add }
	if c.phase == phasePreparing && slices.ContainsFunc(waiter.guard.Latches, adds) && c.blocked() {
		return
	}
	if waiter.guard.OlderThan(&c.guard) && c.phase == phasePreparing {
		c.in.abort(c, c.in.wounded(c, waiter.owner.transaction()))
	} else if c.phase >= phaseQueued {
		c.coordination.releaseEarly()
	}
}

// ready requests the commit timestamp. A commit over several partitions first converts its latches
// into locks and waits for the participants (rule H2).
func (c *commit) ready() {
	if c.coordination != nil {
		c.coordination.ready()
		return
	}
	c.in.requestTimestamp(c)
}

func (cs *commits) running(c *commit) bool {
	e := cs.seen.Look(c.req.ID)
	return e.Status == txn.Running && e.Owner == c
}

// requestTimestamp requests the commit timestamp. The commit must hold all its latches and have
// validated its reads (rule B2). From now on, reads wait for the commit (rule B3).
func (cs *commits) requestTimestamp(c *commit) {
	cs.table.NoteTimestampRequest(&c.guard)
	c.phase = phaseAwaitingTimestamp
	c.timer.Begin(cs.sink.Now())
	c.token = cs.timestamps.request(c)
}

func (c *commit) timestampReceived(ts kv.Timestamp) {
	if c.evaluation.provisional && !c.evaluateFinally() {
		return
	}
	if c.coordination == nil {
		if sums := c.sums(); sums != nil {
			c.results = &results{sums: sums}
		}
	}
	c.in.propose(c, ts)
}

// propose proposes a commit once it has received its timestamp.
func (cs *commits) propose(c *commit, ts kv.Timestamp) {
	// ts was allocated after the commit arrived, so it exceeds every timestamp that the client can
	// have observed. Otherwise the client's timestamp is not from this oracle, and the commit would
	// be ordered before its own reads, or below the AsOf above which its outcome is searched.
	if q := c.req; ts <= q.Start || ts <= q.AsOf {
		cs.abort(c, cs.futureTimestamp(max(q.Start, q.AsOf)))
		return
	}
	if ts <= c.evaluation.newest {
		invariant.Violated("a commit timestamp must be above all versions under its latches (rule B4): %d, %d",
			ts, c.evaluation.newest)
	}
	c.timestamp = ts
	c.timer.End(cs.sink.Now(), view.AwaitingTimestamp)
	if len(c.req.Writes) == 0 && c.coordination == nil {
		cs.validated(c)
		return
	}
	c.fillLatches()
	cs.table.Propose(&c.guard, ts)
	c.phase = phaseQueued
	if c.coordination != nil && c.coordination.timestampReceived() {
		return
	}
	cs.proposals.Add(c)
}

// validated finishes a commit that writes nothing. Its reads were still valid at its timestamp,
// provided that this node was the leader then, so the response needs a confirmation (rule D5).
func (cs *commits) validated(c *commit) {
	cs.table.Drop(&c.guard)
	cs.end(c)
	c.results = &results{unwritten: true}
	cs.seen.Finish(c.req.ID, c.req.AsOf, c.timestamp, c.results)
	cs.respondToAll(c)
}

func (c *commit) Taken() { c.phase = phaseProposed }

// Committed responds to the client before the entry is applied, which is safe because reads wait
// for unapplied writes (rule C6). It reports whether the entry should be applied immediately.
//
// A read of the written keys often follows soon and must wait for the apply, so a single-partition
// commit is always applied immediately. A commit over several partitions has already taken several
// times longer, which makes that wait comparatively small. It is applied immediately only if a
// request is waiting for its writes or locks.
func (c *commit) Committed() bool {
	c.phase = phaseCommitted
	c.timer.End(c.in.sink.Now(), view.AwaitingConsensus)
	if !c.awaitsSums() {
		c.in.respondToAll(c)
	}
	c.in.respondToOutcomeWaiters(c)
	c.in.feeds.committed(&c.guard, c.timestamp)
	if c.coordination == nil {
		return true
	}
	return c.coordination.committed()
}

// Applied finishes the commit once its versions are in the engine.
func (c *commit) Applied() {
	c.in.feeds.applied(&c.guard, c.timestamp)
	c.in.table.Applied(&c.guard)
	c.in.end(c)
	var owner any
	if c.results != nil {
		owner = c.results
	}
	c.in.seen.Finish(c.req.ID, c.req.AsOf, c.timestamp, owner)
	c.in.respondToOutcomeWaiters(c)
}

// abort aborts a commit that is not proposed. It first marks the ID as aborted, then releases the
// latches, and only then responds to the waiting requests (rule C3).
func (cs *commits) abort(c *commit, err *kv.Error) {
	err = c.addTiming(err)
	for t := cs.markAborted(c); t != nil; t = t.Duplicate {
		cs.outcomes.respondAborted(t, err)
	}
	cs.respondAbortedToOutcomeWaiters(c, err)
}

// markAborted marks the commit's ID as aborted and releases its latches or locks. It returns the
// list of tickets that still need a response.
func (cs *commits) markAborted(c *commit) *lead.Ticket {
	invariant.Check(c.phase < phaseQueued, "a proposed commit must not be aborted outside the log: %v", c.req.ID)
	cs.seen.Abort(c.req.ID, c.req.AsOf)
	tickets := c.tickets
	c.tickets = nil
	if c.phase == phaseAwaitingTimestamp {
		cs.timestamps.take(c.token)
	}
	if c.phase == phaseValidating {
		cs.retract(c)
	}
	cs.end(c)
	c.task = nil
	cs.releaseGuard(&c.guard)
	if c.coordination != nil {
		c.coordination.aborted()
	}
	return tickets
}

// retract removes the pending versions and the locks of a commit that has a timestamp, but is not
// queued.
func (cs *commits) retract(c *commit) {
	cs.table.Withdraw(&c.guard)
	cs.timestamps.release(c.timestamp)
}

func (cs *commits) end(c *commit) {
	c.phase = phaseEnded
	cs.admittedBytes -= c.declared.bytes
	c.releaseBases()
}

// wounded returns the error for a commit that was aborted in favor of an older transaction. by is
// the ID of that transaction, or zero if it is unknown.
func (cs *commits) wounded(c *commit, by kv.TxID) *kv.Error {
	if c.req.Age.IsZero() && c.req.Start == 0 { // a plain write does not expect a conflict, and is sent again
		return cs.aborted(c.req.ID)
	}
	e := kv.Errorf(kv.Conflict,
		"transaction %v was aborted because an older transaction is waiting for its locks", c.req.ID).
		WithRemedy("; retry it with a new ID")
	e.Partition = cs.id
	e.Key = c.coordination.anchor()
	e.ID = by
	return e
}
