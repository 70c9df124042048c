package partition

import (
	"bytes"
	"encoding/binary"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/txn"
)

// distributedCommit is the coordinator's state for one commit over several partitions. Until the
// commit is proposed, this state exists only in memory (section H of docs/design/transactions.md).
type distributedCommit struct {
	c            *commit
	in           *coordinator
	attempt      kv.Attempt
	participants []mvcc.Participant // in the order of Commit.Parts
	acks         *txn.AckSet        // participants that acknowledged the Prepare
	locked       bool               // whether the anchor's own part is locked
	ownPart      bool               // whether the anchor's own part is the last of the participants (rule F15)
	staging      *staging           // nil unless this is a parallel commit
	refused      *kv.Error          // from a Prepare that found no room, until a Prepare is resent
	awaited      bool               // whether a participant has reported a waiter for its locks
}

// distributedOf returns the coordinator's state for c, which must span several partitions.
func distributedOf(c *commit) *distributedCommit {
	if v, ok := c.coordination.(*validation); ok {
		return v.distributedCommit
	}
	return c.coordination.(*distributedCommit)
}

// extent returns the smallest span that covers all reads and writes of a part.
func extent(p *kv.Part) (s kv.Span) {
	first := true
	grow := func(x kv.Span) {
		if first || bytes.Compare(x.Start, s.Start) < 0 {
			s.Start = x.Start
		}
		if first || len(s.End) != 0 && (len(x.End) == 0 || bytes.Compare(x.End, s.End) > 0) {
			s.End = x.End
		}
		first = false
	}
	for _, m := range p.Reads {
		grow(kv.Span{Start: m.Key, End: m.Key.Next()})
	}
	for _, x := range p.Spans {
		grow(x)
	}
	for i := range p.Writes {
		grow(kv.Span{Start: p.Writes[i].Key, End: p.Writes[i].Key.Next()})
	}
	return s
}

func (o *distributedCommit) anchor() kv.Key { return o.attempt.Anchor }

func (o *distributedCommit) begin() {
	for i := range o.c.req.Parts {
		o.in.prepareAt(o.c, i)
	}
}

func (o *distributedCommit) ready() { o.in.lockOwnPart(o.c) }

func (o *distributedCommit) timestampReceived() bool {
	if o.staging == nil {
		o.releaseEarly() // the waiters resume only after the caller has queued the record
		return false
	}
	o.in.stageAll(o.c)
	return true
}

// releaseEarly lets the waiting writers pass the locks of a proposed commit (rule F8). A parallel
// commit can still abort until all its parts are durable, and keeps its locks until then.
func (o *distributedCommit) releaseEarly() {
	if o.c.guard.Waiters() > 0 && (o.staging == nil || o.c.phase == phaseCommitted) {
		o.in.table.ReleaseEarly(&o.c.guard)
	}
}

func (o *distributedCommit) committed() bool {
	if o.staging != nil {
		o.staging.logged = true
		o.in.commits.respondToOutcomeWaiters(o.c)
		o.in.commits.feeds.committed(&o.c.guard, o.c.timestamp)
	}
	o.in.resolver.add(o.record(o.c))
	return o.c.guard.Awaited()
}

func (o *distributedCommit) aborted() { o.in.abortParticipants(o.c) }

func (o *distributedCommit) handleOutcomeQuery(t *lead.Ticket, q *kv.OutcomeOf) bool {
	if o.staging == nil {
		return false
	}
	o.in.outcomeOfStaging(t, q, o.c)
	return true
}

func (o *distributedCommit) waits() bool { return o.locked }

func (o *distributedCommit) encodedLen() int {
	return command.RecordHeaderLen(&o.attempt, o.participants)
}

func (o *distributedCommit) append(dst []byte) []byte {
	return command.AppendRecordHeader(dst, command.KindRecord, &o.attempt, o.c.timestamp, o.participants)
}

func (o *distributedCommit) headerBytes() (bytes int, locks bool) {
	// Reserve space for the participants' terms, which may not be known yet.
	terms := binary.MaxVarintLen64 * len(o.participants)
	return command.RecordHeaderLen(&o.attempt, o.participants) + terms, o.staging != nil
}

// handleResponse handles a participant's response to a Prepare. Responses are ignored once the
// commit has left the preparing phase (rule H4).
func (o *distributedCommit) handleResponse(i int, resp *kv.Response, err *kv.Error) {
	c := o.c
	o.in.timePart(c, i, resp, err)
	if err == nil && o.staging != nil && !o.acks.Has(i) {
		o.participants[i].Term = resp.Term
	}
	switch {
	case c.phase != phasePreparing:
	case err == nil && o.acks.Answered(i):
		o.in.prepared(c)
	case err == nil:
	case err.What == noRoom, err.What == kv.WaitersLimit:
		o.refused = err
		o.in.remote.retryLater(o, i)
		o.giveWay()
	case retryable(err):
		o.in.remote.retryLater(o, i)
	case err.Kind == kv.WrongPartition && o.participants[i].Partition == o.in.id:
		o.in.commits.abort(c, o.in.aborted(c.req.ID)) // so that the ID is not sent to another partition
	case c.phase < phaseQueued:
		o.rejectedBy(i, err)
	}
}

// queried notes that a writer waits for a preparing transaction in another partition.
func (ds *distributed) queried(q *kv.OutcomeOf) {
	if q.Ask != kv.AskQuery || q.Term != ds.term {
		return
	}
	if c, ok := ds.seen.Look(q.ID).Owner.(*commit); ok && c.coordination != nil && c.phase == phasePreparing {
		distributedOf(c).awaited = true
		distributedOf(c).giveWay()
	}
}

// giveWay aborts a preparing commit that waits for room while others wait for its locks. Those
// waiters may be what fills the queue, and wound-wait does not see such a cycle (rule H13).
func (o *distributedCommit) giveWay() {
	if o.refused == nil || !o.awaited && o.c.guard.Waiters() == 0 {
		return
	}
	e := kv.Errorf(kv.Unavailable, "commit %v was aborted to release its locks: %s", o.attempt.ID, o.refused.Quote()).
		WithRemedy("; it wrote nothing; try again later")
	e.Partition = o.refused.Partition
	NoRoom(e).What = o.refused.What // a hot key does not become an overload
	o.in.commits.abort(o.c, e)
}

// rejectedBy aborts the commit because participant i has rejected its Prepare.
func (o *distributedCommit) rejectedBy(i int, err *kv.Error) {
	if f := failureOf(&o.c.req.Parts[i], err); f != nil {
		o.in.refuse(o.c, f, false)
		return
	}
	o.in.commits.abort(o.c, err)
}

// retry resends the Prepare to participant i, unless it is no longer needed.
func (o *distributedCommit) retry(i int) {
	c := o.c
	if c.phase < phaseQueued && !o.acks.Has(i) {
		o.refused = nil
		o.in.prepareAt(c, i)
	}
}

func (o *distributedCommit) record(c *commit) *record {
	return &record{
		in:           o.in.resolver,
		attempt:      o.attempt,
		timestamp:    c.timestamp,
		participants: o.participants,
		acks:         txn.NewAckSet(len(o.participants)),
	}
}

// decided finishes a parallel commit at the coordinator, once the decision is applied.
func (o *distributedCommit) decided(committed bool) {
	c := o.c
	if committed {
		c.Applied()
		return
	}
	o.in.withdraw(c, o.in.aborted(c.req.ID))
}
