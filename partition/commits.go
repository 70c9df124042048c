package partition

import (
	"encoding/binary"
	"slices"

	"github.com/kvd-db/kvd/invariant"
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

// phase is the progress of a commit. It only increases, unless a validation starts over.
type phase uint8

const (
	phasePreparing  phase = iota // waiting for latches, the engine or participants
	phaseDrawing                 // waiting for its timestamp
	phaseValidating              // has its timestamp, and waits for the partitions that it has only read
	phaseQueued                  // has its timestamp; its command waits to be put into a log entry
	phaseProposed                // in this term's log, which alone decides the outcome
	phaseCommitted               // response sent; not yet applied
	phaseOver
)

// commit is the state of a running commit, from the time its ID is recorded for duplicate detection
// until it is applied or aborted.
type commit struct {
	intent
	in             *commits
	results        *results
	phase          phase
	timestamp      kv.Timestamp
	token          uint64       // identifies the timestamp request in phaseDrawing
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
	// response to it requires the leader lease.
	unwritten bool
	// unfolded is true while sums is incomplete, because the commit has taken add locks (rule F16).
	unfolded bool
	timing   *kv.Timing // nil unless timing was requested
}

func newCommit(in *commits, q *kv.Commit) *commit {
	c := &commit{in: in}
	c.owner, c.req = c, q
	return c
}

// rank returns the age of a commit (rule F7). A plain write ranks by its arrival, but all partitions of
// a transaction must derive the same age.
func (cs *commits) rank(q *kv.Commit) kv.Age {
	switch {
	case !q.Age.IsZero():
		return q.Age
	case len(q.Parts) > 0:
		return ageAt(q.AsOf, q.ID)
	}
	return ageAt(cs.sink.Heard()+1, kv.TxID{})
}

func ageAt(t kv.Timestamp, id kv.TxID) (age kv.Age) {
	binary.BigEndian.PutUint64(age[:], uint64(t))
	binary.BigEndian.PutUint64(age[8:], binary.BigEndian.Uint64(id[:])^binary.BigEndian.Uint64(id[8:]))
	return age
}

// awaitsSums reports whether the commit lies in one partition and waits for its add locks to be folded.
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
	if cs.outcomes.ownTerm(q.Term) {
		if e := cs.seen.Look(q.ID); e.Status != txn.Unknown {
			cs.outcomes.answerSeen(id, q, e)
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
	c.timer, c.locks, c.guard.Age = t, len(q.Parts) > 0, cs.rank(q)
	if err := c.declare(cs.opts.EncodeAheadBytes); err != nil {
		cs.sink.Reply(id, nil, err)
		return
	}
	if cs.admitted > 0 && cs.admitted+c.declared.bytes > cs.opts.CommitBytesMax {
		cs.sink.Reply(id, nil, cs.overloaded("bytes of unapplied commits", cs.opts.CommitBytesMax))
		return
	}
	if cs.seen.Full(cs.sink.Heard()) {
		cs.sink.Reply(id, nil, cs.overloaded("recent transaction IDs", cs.opts.SeenIDsMax))
		return
	}
	if !c.declared.blind && cs.distributed.contended(c) {
		cs.enter(c, id)
		cs.distributed.prepareOwnPart(c)
		return
	}
	if !cs.table.Acquire(&c.guard) {
		cs.sink.Reply(id, nil, cs.overloaded("commits waiting for the same key", cs.opts.WaitersPerKeyMax))
		return
	}
	cs.enter(c, id)
	if len(q.Parts) > 0 {
		c.coordination = cs.distributed.coordinate(c)
		c.coordination.begin()
	}
}

func (cs *commits) enter(c *commit, id RequestID) {
	cs.seen.Start(c.req.ID, c.req.AsOf, c)
	cs.admitted += c.declared.bytes
	cs.requests.Add(&c.first, id, c)
	c.tickets = &c.first
}

// wanted reports whether the commit's ID is still marked as running in the set of seen IDs.
// Checking for an abort mark would not be enough, because that mark may have been evicted (rule
// I7).
func (c *commit) wanted() bool {
	if c.in.running(c) {
		return true
	}
	c.in.over(c)
	return false
}

func (c *commit) transaction() kv.TxID { return c.req.ID }

// blocked makes the commit take add locks instead of its own, if it can. A commit with reads here keeps
// its place, because a younger writer could invalidate them in between.
func (c *commit) blocked() bool {
	if len(c.req.Reads)+len(c.req.Spans) > 0 || !c.in.distributed.contended(c) {
		return false
	}
	c.in.distributed.prepareOwnPart(c)
	return true
}

func (c *commit) unblocked() {}

func (c *commit) refuse(err *kv.Error) { c.in.abort(c, err) }

// refuseOnValue aborts a commit because of a key's value. The error reveals that value, so it is
// served like a strong read of the key: after the version is applied, and under the lease.
func (c *commit) refuseOnValue(key kv.Key, err *kv.Error) {
	err.Partition = c.in.id
	err = c.addTiming(err)
	known := &view.Result{Err: err}
	keys := []kv.Key{key}
	for t := c.in.kill(c); t != nil; {
		next := t.Copy
		c.in.requests.Remove(t)
		if t.Outcome {
			c.in.outcomes.answerAborted(t, err)
		} else {
			r := &read{in: c.in.reads, keys: keys, at: txn.Strong, task: view.Task{Known: known}}
			c.in.reads.await(r, t.ID)
		}
		t = next
	}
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
		c.coordination.handOn()
	}
}

// ready requests the commit timestamp. A commit over several partitions first converts its latches
// into locks and waits for the participants (rule H2).
func (c *commit) ready() {
	if c.coordination != nil {
		c.coordination.ready()
		return
	}
	if sums := c.sums(); sums != nil {
		c.results = &results{sums: sums}
	}
	c.in.ask(c)
}

func (cs *commits) running(c *commit) bool {
	e := cs.seen.Look(c.req.ID)
	return e.Status == txn.Running && e.Owner == c
}

// ask requests the commit timestamp. The commit must hold all its latches and have validated its
// reads (rule B2). From now on, reads wait for the commit (rule B3).
func (cs *commits) ask(c *commit) {
	cs.table.Asked(&c.guard)
	c.phase = phaseDrawing
	c.timer.Begin(cs.sink.Now())
	c.token = cs.timestamps.draw(c)
}

func (c *commit) drawn(ts kv.Timestamp) {
	c.in.drawn(c, ts)
}

// drawn proposes a commit once it has received its timestamp.
func (cs *commits) drawn(c *commit, ts kv.Timestamp) {
	if q := c.req; ts <= q.Start || ts <= q.AsOf {
		cs.abort(c, cs.futureTimestamp(max(q.Start, q.AsOf)))
		return
	}
	if ts <= c.evaluation.newest {
		invariant.Violated("a commit timestamp must be above all versions under its latches (rule B4): %d, %d", ts, c.evaluation.newest)
	}
	c.timestamp = ts
	c.timer.End(cs.sink.Now(), view.Drawing)
	if len(c.req.Writes) == 0 && c.coordination == nil {
		cs.validated(c)
		return
	}
	c.fillLatches()
	cs.table.Propose(&c.guard, ts)
	c.phase = phaseQueued
	if c.coordination != nil && c.coordination.drawn() {
		return
	}
	cs.proposals.Add(c)
}

// validated finishes a commit that writes nothing. Its reads were still valid at its timestamp,
// provided that this node was the leader then, so the response requires the lease.
func (cs *commits) validated(c *commit) {
	cs.table.Drop(&c.guard)
	cs.over(c)
	c.results = &results{unwritten: true}
	cs.seen.Finish(c.req.ID, c.req.AsOf, c.timestamp, c.results)
	cs.answerAll(c)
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
	c.timer.End(c.in.sink.Now(), view.Agreeing)
	if !c.awaitsSums() {
		c.in.answerAll(c)
	}
	c.in.answerOutcomeWaiters(c)
	c.in.feeds.committed(&c.guard, c.timestamp)
	if c.coordination == nil {
		return true
	}
	return c.coordination.committed()
}

func (cs *commits) answerOutcomeWaiters(c *commit) {
	for t := c.outcomeWaiters; t != nil; t = t.Copy {
		cs.outcomes.answerCommitted(t, c.timestamp, nil)
	}
	c.outcomeWaiters = nil
}

// Applied finishes the commit once its versions are in the engine.
func (c *commit) Applied() {
	c.in.feeds.applied(&c.guard, c.timestamp)
	c.in.table.Applied(&c.guard)
	c.in.over(c)
	var owner any
	if c.results != nil {
		owner = c.results
	}
	c.in.seen.Finish(c.req.ID, c.req.AsOf, c.timestamp, owner)
	c.in.answerOutcomeWaiters(c)
}

// answerAll sends a success response to every request that waits for the commit.
func (cs *commits) answerAll(c *commit) {
	var told results
	if c.results != nil {
		told = *c.results
	}
	// Keep the timing for later duplicates only if the client requested it, because results are
	// retained for a long time.
	if told.timing = c.timer.Timing(); c.timer != nil && !c.timer.Unasked {
		c.results = new(told)
	}
	for t := c.tickets; t != nil; t = t.Copy {
		cs.outcomes.answerCommitted(t, c.timestamp, &told)
	}
	c.tickets = nil
}

// abort aborts a commit that is not proposed. It first marks the ID as aborted, then releases the
// latches, and only then responds to the waiting requests (rule C3).
func (cs *commits) abort(c *commit, err *kv.Error) {
	err = c.addTiming(err)
	ts := cs.kill(c)
	for t := ts; t != nil; t = t.Copy {
		cs.outcomes.answerAborted(t, err)
	}
	for t := c.outcomeWaiters; t != nil; t = t.Copy {
		cs.outcomes.answerAborted(t, err)
	}
	c.outcomeWaiters = nil
}

// kill marks the commit's ID as aborted and releases its latches or locks. It returns the list of
// tickets that still need a response.
func (cs *commits) kill(c *commit) *lead.Ticket {
	invariant.Check(c.phase < phaseQueued, "a proposed commit must not be aborted outside the log: %v", c.req.ID)
	cs.seen.Abort(c.req.ID, c.req.AsOf)
	ts := c.tickets
	c.tickets = nil
	if c.phase == phaseDrawing {
		cs.timestamps.take(c.token)
	}
	if c.phase == phaseValidating {
		cs.retract(c)
	}
	cs.over(c)
	c.task = nil
	cs.releaseGuard(&c.guard)
	if c.coordination != nil {
		c.coordination.killed()
	}
	return ts
}

// retract removes the pending versions and the locks of a commit that has a timestamp, but is not queued.
func (cs *commits) retract(c *commit) {
	cs.table.Withdraw(&c.guard)
	cs.timestamps.release(c.timestamp)
}

func (cs *commits) over(c *commit) {
	c.phase = phaseOver
	cs.admitted -= c.declared.bytes
}

// await makes request id wait for the outcome of a running commit. If more than Options.CopiesMax
// requests wait, the oldest fails as ambiguous.
func (cs *commits) await(c *commit, t *lead.Ticket, id RequestID) {
	cs.requests.Add(t, id, c)
	copies := 1
	end := &c.tickets
	for *end != nil {
		end = &(*end).Copy
		copies++
	}
	*end = t
	if copies > cs.opts.CopiesMax {
		oldest := c.tickets
		c.tickets = oldest.Copy
		cs.requests.Answer(oldest, nil, cs.ambiguous(c, "too many retries of it are waiting"))
	}
}

func (cs *commits) ambiguous(c *commit, why string) *kv.Error {
	e := kv.Errorf(kv.Ambiguous, "commit %v may or may not have happened because %s; query its outcome", c.req.ID, why)
	e.Partition, e.ID = cs.id, c.req.ID
	return e
}

// leave removes a ticket from the commit's wait lists.
func (c *commit) leave(t *lead.Ticket) {
	for _, list := range []**lead.Ticket{&c.tickets, &c.outcomeWaiters} {
		for p := list; *p != nil; p = &(*p).Copy {
			if *p == t {
				*p = t.Copy
				return
			}
		}
	}
}

func (c *commit) Canceled(t *lead.Ticket) {
	c.leave(t)
	if c.tickets == nil && c.phase < phaseQueued {
		c.in.abort(c, c.in.aborted(c.req.ID))
	}
}

func (c *commit) Expired(t *lead.Ticket) {
	c.leave(t)
	switch {
	case c.phase >= phaseQueued && t.Outcome:
		c.in.sink.Reply(t.ID, nil, c.in.waitedTooLong())
		return
	case c.phase >= phaseQueued:
		c.in.sink.Reply(t.ID, nil, c.in.ambiguous(c, "its log entry was not committed in time"))
		return
	}
	err := kv.Errorf(kv.Aborted, "commit %v waited too long in partition %d; retry it with a new ID", c.req.ID, c.in.id)
	err.Partition = c.in.id
	err = c.addTiming(err)
	c.in.outcomes.answerAborted(t, err)
	c.in.abort(c, err)
}

func (c *commit) Deposed(t *lead.Ticket, leader kv.NodeID, term kv.Term) *kv.Error {
	if c.phase >= phaseProposed && !t.Outcome {
		return c.in.ambiguous(c, "the leader that proposed it was replaced")
	}
	return c.in.partition.notLeader(leader, term)
}

// wounded returns the error for a commit that was aborted in favor of an older transaction. by is
// the ID of that transaction, or zero if it is unknown.
func (cs *commits) wounded(c *commit, by kv.TxID) *kv.Error {
	if c.req.Age.IsZero() && c.req.Start == 0 { // a plain write does not expect a conflict, and is sent again
		return cs.aborted(c.req.ID)
	}
	e := kv.Errorf(kv.Conflict, "transaction %v was aborted because an older transaction is waiting for its locks; retry it with a new ID", c.req.ID)
	e.Partition, e.Key, e.ID = cs.id, c.coordination.anchor(), by
	return e
}
