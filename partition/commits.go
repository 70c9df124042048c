package partition

import (
	"github.com/kvd-db/kvd/invariant"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// commits are the commits that run.
type commits struct {
	*services
	outcomes *outcomes
	reads    *reads // by which a refused commit tells what a key holds
	feeds    *feeds
}

// phase of a commit. It only goes up.
type phase uint8

const (
	phasePreparing phase = iota // waits for its latches, for the engine, for its participants
	phaseDrawing                // waits for its timestamp
	phaseQueued                 // a pending version; not yet handed to the log
	phaseProposed               // in the log of this term: the log alone decides
	phaseCommitted              // answered; not yet applied
	phaseOver
)

// commit is a commit that is running: from its mark in the seen set until it is applied
// or aborted.
type commit struct {
	intent
	in             *commits
	results        *results
	phase          phase
	timestamp      kv.Timestamp
	token          uint64       // phaseDrawing
	tickets        *lead.Ticket // who waits for the answer, in order of arrival
	outcomeWaiters *lead.Ticket // who waits for the fate (rule E4)
	first          lead.Ticket  // memory for the usual one
	coordination   coordination // of a commit over several partitions; else nil
}

// results is what a commit answers beside its timestamp; it outlives the commit in the seen set.
type results struct {
	sums []int64 // of the WriteAdds, in order
	// unwritten says that the commit wrote nothing: each answer needs the lease.
	unwritten bool
	timing    *kv.Timing // nil: nobody asked for it
}

func newCommit(in *commits, q *kv.Commit) *commit {
	c := &commit{in: in}
	c.owner, c.req = c, q
	return c
}

// admit is rule C1. Within the term and the window the seen set alone decides (rule
// I8); otherwise what has happened is looked up before anything is refused.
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
	if q.Term == 0 && req.Generation > cs.desc.Generation { // only who has applied the cut knows all from before it (rule X9)
		cs.sink.Reply(id, nil, cs.partition.notLeader(0, 0))
		return
	}
	k := &lookup{in: cs.outcomes, id: q.ID, term: q.Term, asOf: q.AsOf, commit: q}
	if len(q.Writes) > 0 {
		k.anchor = q.Writes[0].Key
	}
	cs.outcomes.lookUp(k, id)
}

// start runs a commit whose id was never seen. Nothing is marked if it is refused.
func (cs *commits) start(id RequestID, q *kv.Commit, t *view.Timer) {
	if cs.gate.seal != unsealed {
		cs.sink.Reply(id, nil, cs.sealed())
		return
	}
	c := newCommit(cs, q)
	c.timer = t
	if len(q.Parts) > 0 {
		c.coordination, c.locks = cs.distributed.coordinate(c), true
	}
	if err := c.declare(cs.opts.EncodeAheadBytes); err != nil {
		cs.sink.Reply(id, nil, err)
		return
	}
	if cs.admitted > 0 && cs.admitted+c.declared.bytes > cs.opts.CommitBytesMax {
		cs.sink.Reply(id, nil, cs.overloaded("bytes of commits that are not applied", cs.opts.CommitBytesMax))
		return
	}
	if cs.seen.Full(cs.sink.Heard()) {
		cs.sink.Reply(id, nil, cs.overloaded("commits of the last moments", cs.opts.SeenIDsMax))
		return
	}
	if !cs.table.Acquire(&c.guard) {
		cs.sink.Reply(id, nil, cs.overloaded("commits that wait for the same key", cs.opts.WaitersPerKeyMax))
		return
	}
	cs.enter(c, id)
	if len(q.Parts) > 0 {
		c.coordination.begin()
	}
}

func (cs *commits) enter(c *commit, id RequestID) {
	cs.seen.Start(c.req.ID, c.req.AsOf, c)
	cs.admitted += c.declared.bytes
	cs.requests.Add(&c.first, id, c)
	c.tickets = &c.first
}

// wanted reports whether the id is still marked running: the mark of a killed commit may have left
// the window (rule I7).
func (c *commit) wanted() bool {
	if c.in.running(c) {
		return true
	}
	c.in.over(c)
	return false
}

func (c *commit) transaction() (kv.TxID, kv.Age) { return c.req.ID, c.req.Age }

func (c *commit) refuse(err *kv.Error) { c.in.abort(c, err) }

// refuseBy aborts a commit because of what a key holds. The answer reveals that, so it is given
// like a strong read of the key: once the version is applied, and under the lease.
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

// awaited: an older one wounds it.
func (c *commit) awaited(waiter *intent) {
	id, age := waiter.owner.transaction()
	if age.OlderThan(c.req.Age) && c.phase == phasePreparing {
		c.in.abort(c, c.in.wounded(c, id))
	} else if c.phase == phaseCommitted {
		c.in.sink.Hasten(c.in.partition)
	}
}

// ready asks for the timestamp, or waits for the other participants, holding locks (rule H2).
func (c *commit) ready() {
	if c.coordination != nil {
		c.coordination.ready()
		return
	}
	for i := range c.req.Writes {
		if c.req.Writes[i].Kind != kv.WriteAdd {
			continue
		}
		if c.results == nil {
			c.results = &results{}
		}
		c.results.sums = append(c.results.sums, c.declared.values[i].Sum)
	}
	c.in.ask(c)
}

func (cs *commits) running(c *commit) bool {
	e := cs.seen.Look(c.req.ID)
	return e.Status == txn.Running && e.Owner == c
}

// ask asks for the commit timestamp: all latches are held, and what was read is valid
// (rule B2). From here on reads await the commit (rule B3).
func (cs *commits) ask(c *commit) {
	cs.table.Asked(&c.guard)
	c.phase = phaseDrawing
	c.timer.Begin(cs.sink.Now())
	c.token = cs.timestamps.draw(c)
}

func (c *commit) drawn(ts kv.Timestamp) {
	c.in.drawn(c, ts)
}

// drawn proposes a commit at its timestamp.
func (cs *commits) drawn(c *commit, ts kv.Timestamp) {
	if q := c.req; ts <= q.Start || ts <= q.AsOf {
		cs.abort(c, cs.futureTimestamp(max(q.Start, q.AsOf)))
		return
	}
	if ts <= c.declared.newest {
		invariant.Violated("a timestamp is above all versions under its latches (rule B4): %d, %d", ts, c.declared.newest)
	}
	c.timestamp = ts
	c.timer.End(cs.sink.Now(), view.Drawing)
	if len(c.req.Writes) == 0 {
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

// validated ends a commit that wrote nothing: what it read was still valid at its timestamp,
// provided that this node led then; so its answer needs the lease.
func (cs *commits) validated(c *commit) {
	cs.table.Drop(&c.guard)
	cs.over(c)
	c.results = &results{unwritten: true}
	cs.seen.Finish(c.req.ID, c.req.AsOf, c.timestamp, c.results)
	cs.answerAll(c)
}

func (c *commit) Taken() { c.phase = phaseProposed }

// Committed answers the client: reads await what is not applied (rule C6).
// Whoever reads what was written waits until it is applied, and comes soon. So a commit in one partition is applied now. One
// over several has taken several times as long, and beside that the wait is short: it is applied when somebody waits, for
// what it wrote or for its locks.
func (c *commit) Committed() bool {
	c.phase = phaseCommitted
	c.timer.End(c.in.sink.Now(), view.Agreeing)
	c.in.answerAll(c)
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

// Applied: the commit's versions are in the engine.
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

// answerAll answers everybody who waits for a commit that has happened.
func (cs *commits) answerAll(c *commit) {
	var told results
	if c.results != nil {
		told = *c.results
	}
	if told.timing = c.timer.Timing(); c.timer != nil && !c.timer.Unasked { // later copies are told the same; it stays for long
		c.results = new(told)
	}
	for t := c.tickets; t != nil; t = t.Copy {
		cs.outcomes.answerCommitted(t, c.timestamp, &told)
	}
	c.tickets = nil
}

// abort ends a commit that is not proposed: its id is marked first (rule C3), then its latches
// go, then everybody is told.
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

// kill marks the id of a commit as aborted and gives up its latches; it returns those who wait.
func (cs *commits) kill(c *commit) *lead.Ticket {
	invariant.Check(c.phase < phaseQueued, "what is proposed is decided by the log alone: %v", c.req.ID)
	cs.seen.Abort(c.req.ID, c.req.AsOf)
	ts := c.tickets
	c.tickets = nil
	if c.phase == phaseDrawing {
		cs.timestamps.take(c.token)
	}
	cs.over(c)
	c.task = nil
	cs.release(&c.guard)
	if c.coordination != nil {
		c.coordination.killed()
	}
	return ts
}

// release gives up whatever a guard that is not proposed has.
func (cs *commits) release(g *txn.Guard) {
	if g.Locked() {
		cs.table.Unlock(g)
		return
	}
	cs.table.Drop(g)
}

func (cs *commits) over(c *commit) {
	c.phase = phaseOver
	cs.admitted -= c.declared.bytes
}

// await makes a ticket wait for the fate of a running commit.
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
		cs.requests.Answer(oldest, nil, cs.ambiguous(c, "too many copies of it wait"))
	}
}

func (cs *commits) ambiguous(c *commit, why string) *kv.Error {
	e := kv.Errorf(kv.Ambiguous, "commit %v may or may not have happened, because %s: ask for its outcome", c.req.ID, why)
	e.Partition, e.ID = cs.id, c.req.ID
	return e
}

// leave takes a ticket off the commit's list.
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
		c.in.sink.Reply(t.ID, nil, c.in.ambiguous(c, "its entry was not committed in time"))
		return
	}
	err := kv.Errorf(kv.Aborted, "commit %v waited too long in partition %d: run it again under a new id", c.req.ID, c.in.id)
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

// wounded says that a commit gave way; by is the transaction that waits, zero if that is not known.
func (cs *commits) wounded(c *commit, by kv.TxID) *kv.Error {
	e := kv.Errorf(kv.Conflict, "transaction %v gave way to an older one that waits for its locks: run it again under a new id", c.req.ID)
	e.Partition, e.Key, e.ID = cs.id, c.req.Writes[0].Key, by
	return e
}
