package partition

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// staging is the coordinator's state for the second round of a parallel commit. All parts are
// written to their logs concurrently, and the transaction is committed as soon as all of them are
// durable (rules P2, P5).
type staging struct {
	acks *txn.AckSet // participants whose part is durable
	own  bool        // whether the record and the anchor's own part are durable
	// begun is the time at which the commit received its timestamp.
	begun kv.Instant
	// decided is true once the decision entry is queued. Later responses are ignored (rule P8).
	decided bool
	// logged is true once a COMMITTED decision is committed in the log. Only then is the outcome
	// reported to callers that would resolve locks (rule P6).
	logged bool
}

// stageAll starts the second round of a parallel commit. It proposes the anchor's own locks with
// the commit timestamp, and asks every participant to log its locks likewise.
func (co *coordinator) stageAll(c *commit) {
	co.undecided[c.req.ID] = c.timestamp
	distributedOf(c).staging.begun = co.sink.Now()
	co.proposals.Add(&stageEntry{c})
	for i := range distributedOf(c).participants {
		stagePart{c}.retry(i)
	}
}

// stageEntry is the command that writes the STAGING record and the anchor's own part.
type stageEntry struct{ c *commit }

func (e *stageEntry) EncodedLen() int {
	return stageLen(&e.c.intent, &distributedOf(e.c).attempt, distributedOf(e.c).participants)
}

func (e *stageEntry) Append(dst []byte) []byte {
	return e.tail(command.AppendWrites(e.head(dst), e.c.req.Writes, e.c.evaluation.values, true))
}

func (e *stageEntry) Entry(size int) []byte { return e.c.intent.entry(e, size) }

func (e *stageEntry) head(dst []byte) []byte {
	o := distributedOf(e.c)
	return appendStageHeader(dst, &e.c.intent, &o.attempt, e.c.timestamp, o.participants)
}

func (e *stageEntry) tail(dst []byte) []byte { return appendStageTail(dst, &e.c.intent) }

func (e *stageEntry) Taken() { e.c.phase = max(e.c.phase, phaseProposed) }

func (e *stageEntry) Committed() bool {
	distributedOf(e.c).staging.own = true
	if e.c.phase < phaseCommitted { // otherwise the timing was already reported
		e.c.timer.End(distributedOf(e.c).in.sink.Now(), view.AwaitingConsensus)
	}
	distributedOf(e.c).in.commitIfAllStaged(e.c)
	// Waiting requests need only the later commit or abort decision, so this entry need not be
	// applied immediately.
	return false
}

func (e *stageEntry) Applied() {}

// stagePart sends the Stage requests of a parallel commit and handles their responses.
type stagePart struct{ c *commit }

func (s stagePart) retry(i int) {
	o := distributedOf(s.c)
	if o.staging.decided || o.staging.acks.Has(i) {
		return
	}
	distributedOf(s.c).in.remote.send(stageRequest(&o.attempt, s.c.timestamp, o.participants[i], false), s, i)
}

func stageRequest(a *kv.Attempt, c kv.Timestamp, to mvcc.Participant, recover bool) *kv.Request {
	return &kv.Request{
		Partition: to.Partition,
		Stage:     &kv.Stage{ID: a.ID, AsOf: a.AsOf, Commit: c, Term: to.Term, Recover: recover},
	}
}

// handleResponse handles a participant's response to a Stage. Success means that its part is
// durable. kv.Aborted means that it will never be, which aborts the transaction (rules P5, P8).
func (s stagePart) handleResponse(i int, resp *kv.Response, err *kv.Error) {
	o := distributedOf(s.c).staging
	switch {
	case o.decided:
	case err == nil:
		distributedOf(s.c).in.timeStaged(s.c, i, resp)
		o.acks.Answered(i)
		distributedOf(s.c).in.commitIfAllStaged(s.c)
	case err.Kind == kv.Aborted:
		distributedOf(s.c).in.unstage(s.c)
	default:
		distributedOf(s.c).in.remote.retryLater(s, i)
	}
}

// commitIfAllStaged commits the transaction if all its parts are durable. The client and waiting
// reads receive the outcome immediately. Callers that would resolve locks must wait until the
// decision is in the log (rules P5, P6).
func (co *coordinator) commitIfAllStaged(c *commit) {
	s := distributedOf(c).staging
	if s.decided || !s.acks.All() || !s.own {
		return
	}
	s.decided = true
	c.phase = phaseCommitted
	co.commits.respondToAll(c)
	co.notifyCommitted(c, func(t *lead.Ticket) bool { return t.Reads })
	co.proposals.Add(&decision{
		in:           co,
		by:           distributedOf(c),
		attempt:      &distributedOf(c).attempt,
		commit:       c.timestamp,
		participants: distributedOf(c).participants,
		guard:        &c.guard,
	})
	distributedOf(c).releaseEarly()
}

// notifyCommitted responds "committed" to the waiting outcome queries for which the filter returns
// true.
func (co *coordinator) notifyCommitted(c *commit, which func(*lead.Ticket) bool) {
	for p := &c.outcomeWaiters; *p != nil; {
		t := *p
		if !which(t) {
			p = &t.Duplicate
			continue
		}
		*p = t.Duplicate
		co.outcomes.respondCommitted(t, c.timestamp, nil)
	}
}

// unstage aborts a parallel commit whose parts may already be in the logs, by proposing an abort
// decision to the anchor's log. The abort is not reported until that entry is applied (rule P8).
func (co *coordinator) unstage(c *commit) {
	distributedOf(c).staging.decided = true
	co.proposals.Add(&decision{in: co, by: distributedOf(c), attempt: &distributedOf(c).attempt, guard: &c.guard})
}

// decision is the command that ends a parallel commit at the anchor. It changes the STAGING record
// to COMMITTED, or deletes it.
type decision struct {
	in           *coordinator
	by           decider
	attempt      *kv.Attempt
	commit       kv.Timestamp // commit timestamp, or 0 to abort
	participants []mvcc.Participant
	guard        *txn.Guard // locks of the anchor's own part
}

// decider is the proposer of a decision: the original coordinator, or a later leader's recovery.
type decider interface {
	// committed is called when a COMMITTED decision is committed in the log. It reports whether a
	// request is waiting for the entry to be applied.
	committed() (waits bool)
	// decided is called when the decision is applied.
	decided(committed bool)
}

func (d *decision) EncodedLen() int {
	return command.RecordHeaderLen(d.attempt, d.participants) + lockKeysLen(d.guard)
}

func (d *decision) Append(dst []byte) []byte {
	dst = command.AppendRecordHeader(dst, command.KindDecide, d.attempt, d.commit, d.participants)
	return appendGuardKeys(dst, d.guard)
}

func (d *decision) Taken() {}

// Committed allows the participants of a committed transaction to resolve their locks. From now on,
// no later leader has to ask them whether their parts were staged (rule P6).
func (d *decision) Committed() bool { return d.commit == 0 || d.by.committed() }

func (d *decision) Applied() {
	delete(d.in.undecided, d.attempt.ID)
	d.by.decided(d.commit != 0)
}

// withdraw cleans up a staged commit after its abort decision is applied.
func (co *coordinator) withdraw(c *commit, err *kv.Error) {
	err = c.addTiming(err)
	co.seen.Abort(c.req.ID, c.req.AsOf)
	co.table.Withdraw(&c.guard)
	co.commits.end(c)
	for _, list := range []**lead.Ticket{&c.tickets, &c.outcomeWaiters} {
		for t := *list; t != nil; t = t.Duplicate {
			co.outcomes.respondAborted(t, err)
		}
		*list = nil
	}
	co.abortParticipants(c)
}

// outcomeOfStaging handles an outcome query for a parallel commit that is in its second round. No
// query can abort such a commit, and a caller that could resolve locks receives no response until
// the decision is in the log (rules P6, P8).
func (co *coordinator) outcomeOfStaging(t *lead.Ticket, q *kv.OutcomeOf, c *commit) {
	reads := q.Ask == kv.AskRead
	switch {
	case reads && q.At != 0 && q.At < c.timestamp:
		co.outcomes.respondUndecided(t)
	case c.phase == phaseCommitted && (reads || q.Ask == kv.AskFinal || distributedOf(c).staging.logged):
		co.outcomes.respondCommitted(t, c.timestamp, nil)
	case q.Ask == kv.AskFinal:
		co.commits.await(c, t, t.ID)
	default:
		t.Reads = reads
		co.requests.Add(t, t.ID, c)
		t.Duplicate = c.outcomeWaiters
		c.outcomeWaiters = t
	}
}

func lockKeysLen(g *txn.Guard) int {
	n := command.UvarintLen(uint64(len(g.Latches)))
	for i := range g.Latches {
		n += 1 + command.BytesLen(g.Latches[i].Span.Start)
	}
	return n
}

// appendGuardKeys encodes the strength and key of each of the guard's locks.
func appendGuardKeys(dst []byte, g *txn.Guard) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(g.Latches)))
	for i := range g.Latches {
		strength, key := lockOf(&g.Latches[i])
		dst = command.AppendBytes(append(dst, byte(strength)), key)
	}
	return dst
}
