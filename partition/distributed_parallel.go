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

// staging is the second round of a parallel commit, as the coordinator sees it: all parts are on their
// way to their logs at once, and the transaction is committed as soon as all are there (rules P2, P5).
type staging struct {
	acks *txn.AckSet // participants whose part is durable
	own  bool        // the record is, with the own part
	// begun is when the timestamp was drawn.
	begun kv.Instant
	// decided: the entry that ends it is on its way. Nothing is counted any more (rule P8).
	decided bool
	// logged: and it says COMMITTED, and is in the log. Whoever would resolve is told (rule P6).
	logged bool
}

// stageAll has all parts staged, the own one among them.
func (co *coordinator) stageAll(c *commit) {
	co.undecided[c.req.ID] = c.timestamp
	distributedOf(c).staging.begun = co.sink.Now()
	co.proposals.Add(&stageEntry{c})
	for i := range distributedOf(c).participants {
		stagePart{c}.retry(i)
	}
}

// stageEntry is the command with the record STAGING and the anchor's own part.
type stageEntry struct{ c *commit }

func (e *stageEntry) EncodedLen() int {
	return stageLen(&e.c.intent, &distributedOf(e.c).attempt, distributedOf(e.c).participants)
}

func (e *stageEntry) Append(dst []byte) []byte {
	return e.tail(command.AppendWrites(e.head(dst), e.c.req.Writes, e.c.declared.values, true))
}

func (e *stageEntry) Entry(size int) []byte { return e.c.intent.entry(e, size) }

func (e *stageEntry) head(dst []byte) []byte {
	return appendStageHeader(dst, &e.c.intent, &distributedOf(e.c).attempt, e.c.timestamp, distributedOf(e.c).participants)
}

func (e *stageEntry) tail(dst []byte) []byte { return appendStageTail(dst, &e.c.intent) }

func (e *stageEntry) Taken() { e.c.phase = max(e.c.phase, phaseProposed) }

func (e *stageEntry) Committed() bool {
	distributedOf(e.c).staging.own = true
	if e.c.phase < phaseCommitted { // else its timing was told
		e.c.timer.End(distributedOf(e.c).in.sink.Now(), view.Agreeing)
	}
	distributedOf(e.c).in.commitIfAllStaged(e.c)
	return false // what waits for it waits for the decision
}

func (e *stageEntry) Applied() {}

// stagePart asks a participant to stage its part.
type stagePart struct{ c *commit }

func (s stagePart) retry(i int) {
	o := distributedOf(s.c)
	if o.staging.decided || o.staging.acks.Has(i) {
		return
	}
	distributedOf(s.c).in.remote.ask(stageRequest(&o.attempt, s.c.timestamp, o.participants[i], false), s, i)
}

func stageRequest(a *kv.Attempt, c kv.Timestamp, to mvcc.Participant, recover bool) *kv.Request {
	return &kv.Request{Partition: to.Partition, Stage: &kv.Stage{ID: a.ID, AsOf: a.AsOf, Commit: c, Term: to.Term, Recover: recover}}
}

// answered counts a part that is durable; "never" ends the transaction (rules P5, P8).
func (s stagePart) answered(i int, resp *kv.Response, err *kv.Error) {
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

// count commits a transaction of which all parts are durable: the client and reads are told at once, whoever would
// resolve is not before the log says so (rules P5, P6).
func (co *coordinator) commitIfAllStaged(c *commit) {
	s := distributedOf(c).staging
	if s.decided || !s.acks.All() || !s.own {
		return
	}
	s.decided = true
	c.phase = phaseCommitted
	co.commits.answerAll(c)
	co.notifyCommitted(c, func(t *lead.Ticket) bool { return t.Reads })
	co.proposals.Add(&decision{in: co, by: distributedOf(c), attempt: &distributedOf(c).attempt, commit: c.timestamp, participants: distributedOf(c).participants, guard: &c.guard})
}

// tellAskers tells those who ask that a transaction is committed.
func (co *coordinator) notifyCommitted(c *commit, which func(*lead.Ticket) bool) {
	for p := &c.outcomeWaiters; *p != nil; {
		t := *p
		if !which(t) {
			p = &t.Copy
			continue
		}
		*p = t.Copy
		co.outcomes.answerCommitted(t, c.timestamp, nil)
	}
}

// unstage aborts what may be staged by an entry of the anchor's log; nobody is told before it is applied (rule P8).
func (co *coordinator) unstage(c *commit) {
	distributedOf(c).staging.decided = true
	co.proposals.Add(&decision{in: co, by: distributedOf(c), attempt: &distributedOf(c).attempt, guard: &c.guard})
}

// decision is the command that ends a staging at the anchor: STAGING becomes COMMITTED, or goes.
type decision struct {
	in           *coordinator
	by           decider
	attempt      *kv.Attempt
	commit       kv.Timestamp // c; 0: aborted
	participants []mvcc.Participant
	guard        *txn.Guard // of the own part
}

// decider is whose staging it is: the coordinator's, or that of a later leader.
type decider interface {
	// committed: the log says COMMITTED. It reports whether somebody waits until that is applied.
	committed() (waits bool)
	// decided: the decision is applied.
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

// Committed: whatever becomes of this leader, no later one has to ask the participants. So they may resolve (rule P6).
func (d *decision) Committed() bool { return d.commit == 0 || d.by.committed() }

func (d *decision) Applied() {
	delete(d.in.undecided, d.attempt.ID)
	d.by.decided(d.commit != 0)
}

// withdraw ends a staged commit that the log has aborted.
func (co *coordinator) withdraw(c *commit, err *kv.Error) {
	err = c.addTiming(err)
	co.seen.Abort(c.req.ID, c.req.AsOf)
	co.table.Withdraw(&c.guard)
	co.commits.over(c)
	for _, list := range []**lead.Ticket{&c.tickets, &c.outcomeWaiters} {
		for t := *list; t != nil; t = t.Copy {
			co.outcomes.answerAborted(t, err)
		}
		*list = nil
	}
	co.abortParticipants(c)
}

// outcomeOfStaging answers for a commit whose parts are on their way, or there. Nobody kills it, and nobody who could
// resolve is told before it is decided in the log (rules P6, P8).
func (co *coordinator) outcomeOfStaging(t *lead.Ticket, q *kv.OutcomeOf, c *commit) {
	reads := q.Ask == kv.AskRead
	switch {
	case reads && q.At != 0 && q.At < c.timestamp:
		co.outcomes.answerUndecided(t)
	case c.phase == phaseCommitted && (reads || q.Ask == kv.AskFinal || distributedOf(c).staging.logged):
		co.outcomes.answerCommitted(t, c.timestamp, nil)
	case q.Ask == kv.AskFinal:
		co.commits.await(c, t, t.ID)
	default:
		t.Reads = reads
		co.requests.Add(t, t.ID, c)
		t.Copy, c.outcomeWaiters = c.outcomeWaiters, t
	}
}

func lockKeysLen(g *txn.Guard) int {
	n := command.UvarintLen(uint64(len(g.Latches)))
	for i := range g.Latches {
		n += 1 + command.BytesLen(g.Latches[i].Span.Start)
	}
	return n
}

// appendGuardKeys encodes which locks a guard has.
func appendGuardKeys(dst []byte, g *txn.Guard) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(g.Latches)))
	for i := range g.Latches {
		strength, key := lockOf(&g.Latches[i])
		dst = command.AppendBytes(append(dst, byte(strength)), key)
	}
	return dst
}
