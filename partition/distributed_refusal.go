package partition

import (
	"bytes"
	"crypto/sha256"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/failureorder"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/lead"
)

// recheckRetryPeriod is how long a refusal retries a partition that cannot respond. It covers a
// transfer of leadership. After that, the client is told the partition, and its deadline decides.
// A partition that is merely slow, or waits for a lock, is retried for as long as the client waits.
const recheckRetryPeriod = time.Second

// refusal holds back the response to a commit over several partitions that a stored value has
// aborted. The commit may have derived the failed write from an outdated read in another partition,
// or may have a failure there that takes precedence. The refusal therefore rechecks the parts, and
// does so again whenever it finds such a failure (rules C9, C10).
type refusal struct {
	in      *coordinator
	attempt kv.Attempt
	start   kv.Timestamp
	parts   []kv.Part // including the anchor's own
	tickets []*lead.Ticket
	timing  *kv.Timing

	failure *failure // the first in precedence so far
	// local is true if the failure comes from the commit's own evaluation at this leader, which may
	// have seen a version that is not committed yet.
	local bool
	// withoutReads is true if the failure comes from a Prepare that omitted its partition's reads.
	withoutReads bool
}

// recheck is one round of a refusal. It sends Prepares under a new ID, so that no response can stem
// from an evaluation that preceded the failure. They have no term, so they cannot commit.
type recheck struct {
	*refusal
	id       kv.TxID
	of       *failure      // the failure that this round has to confirm
	requests []*kv.Request // by part; nil if the part has nothing to check
	left     int           // requests without a final response
	until    kv.Instant    // end of the recheckRetryPeriod; 0 until a partition is unavailable
}

// failureOf returns the failure that err reports for one of the checks or writes of p, or nil if err
// is not caused by a stored value.
func failureOf(p *kv.Part, err *kv.Error) *failure {
	if err.Kind != kv.Expectation && err.Kind != kv.Invalid {
		return nil
	}
	for _, m := range p.Reads { // the key may also have a write, whose failure never takes precedence
		if err.Kind == kv.Expectation && m.IsCheck() && bytes.Equal(m.Key, err.Key) && !m.Expect.Holds(err.Actual) {
			return &failure{failureorder.OfCheck(m), err}
		}
	}
	writes := p.Writes
	i := slices.IndexFunc(writes, func(w kv.Write) bool { return bytes.Equal(w.Key, err.Key) })
	if i < 0 || err.Kind == kv.Invalid && writes[i].Kind != kv.WriteAdd {
		return nil
	}
	return &failure{failureorder.Of(&writes[i], err), err}
}

func (o *distributedCommit) refuse(f *failure) { o.in.refuse(o.c, f, true) }

// refuse aborts a commit because of f, and responds once the reason is certain.
func (co *coordinator) refuse(c *commit, f *failure, local bool) {
	q := c.req
	own := kv.Part{Partition: co.id, Reads: q.Reads, Spans: q.Spans, Writes: q.Writes}
	r := &refusal{
		in:      co,
		attempt: distributedOf(c).attempt,
		start:   q.Start,
		parts:   append(slices.Clip(q.Parts), own),
		timing:  c.addTiming(f.err).Timing,
		failure: f,
		local:   local,
	}
	for t := co.commits.markAborted(c); t != nil; t = t.Duplicate {
		if t.Outcome {
			co.outcomes.respondAborted(t, nil)
			continue
		}
		t.Work = r
		r.tickets = append(r.tickets, t)
	}
	r.recheck(r.attempt.ID)
}

// recheck starts a round. previous is the ID of the last round, or of the commit.
func (r *refusal) recheck(previous kv.TxID) {
	k := &recheck{
		refusal:  r,
		id:       nextID(previous),
		of:       r.failure,
		requests: make([]*kv.Request, len(r.parts)),
	}
	for i := range r.parts {
		if q := k.prepareFor(&r.parts[i]); q != nil {
			k.requests[i] = &kv.Request{Partition: r.parts[i].Partition, Generation: r.parts[i].Generation, Prepare: q}
			k.left++
			k.retry(i)
		}
	}
	if k.left == 0 {
		r.report()
	}
}

// nextID derives an ID from another. It hashes, because clients may number their IDs consecutively.
func nextID(id kv.TxID) kv.TxID {
	sum := sha256.Sum256(id[:])
	return kv.TxID(sum[:len(id)])
}

// prepareFor returns the Prepare that validates the reads of a part, and evaluates the checks and
// writes whose failure would take precedence. It returns nil if there are none.
func (k *recheck) prepareFor(p *kv.Part) *kv.Prepare {
	q := &kv.Prepare{Attempt: k.attempt, Start: k.start}
	q.ID = k.id
	q.Term = 0
	if p.Partition != k.of.err.Partition || k.withoutReads { // otherwise it validated its reads when the write failed
		q.Reads = slices.DeleteFunc(slices.Clone(p.Reads), kv.ReadMark.IsCheck)
		q.Spans = p.Spans
	}
	for _, m := range p.Reads {
		if m.IsCheck() && failureorder.OfCheck(m).Precedes(k.of.rank) {
			q.Reads = append(q.Reads, m)
		}
	}
	for _, w := range p.Writes {
		// Only writes whose failure would take precedence are sent. The Prepare never commits, so a
		// write needs to keep only what can make it fail.
		switch {
		case w.Kind == kv.WriteAdd && failureorder.Rank{Class: failureorder.Sum, Key: w.Key}.Precedes(k.of.rank):
			q.Writes = append(q.Writes, w)
		case w.Expect.Kind == kv.ExpectNothing || !failureorder.OfExpectation(&w).Precedes(k.of.rank):
		case w.Expect.Kind == kv.ExpectBetween: // without the delta, which could overflow
			q.Writes = append(q.Writes, kv.Write{Kind: kv.WriteAdd, Key: w.Key, Expect: w.Expect})
		default: // without the value, which may be large
			q.Writes = append(q.Writes, kv.Write{Kind: kv.WriteDelete, Key: w.Key, Expect: w.Expect})
		}
	}
	if len(q.Reads)+len(q.Spans)+len(q.Writes) == 0 {
		return nil
	}
	return q
}

func (k *recheck) retry(i int) {
	if k.awaited() {
		k.in.remote.send(k.requests[i], k, i)
	}
}

// IsRecheck reports whether a Prepare belongs to a recheck, and therefore needs no locks.
func IsRecheck(q *kv.Attempt) bool { return q.Term == 0 }

// retries reports whether a request that has failed with err is sent again.
func (k *recheck) retries(err *kv.Error) bool {
	if err.Kind == kv.Timeout {
		return true
	}
	now := k.in.sink.Now()
	if k.until == 0 {
		k.until = now.Add(recheckRetryPeriod)
	}
	return retryable(err) && now < k.until
}

// handleResponse handles the response of part i. An acknowledgment proves that the part's reads
// were still valid after the failure.
func (k *recheck) handleResponse(i int, _ *kv.Response, err *kv.Error) {
	co, p := k.in, &k.parts[i]
	if err == nil { // a node of release 0.6.0 has taken locks
		co.remote.send(&kv.Request{Partition: p.Partition, Resolve: &kv.Resolve{ID: k.id}}, nil, i)
	}
	if !k.awaited() {
		return
	}
	if err != nil {
		f := failureOf(p, err)
		switch {
		case f == nil && k.retries(err):
			co.remote.retryLater(k, i)
			return
		case f == nil:
			k.respond(k.commitError(p.Partition, err))
			return
		case f.rank.Precedes(k.failure.rank):
			k.failure = f
			k.local = false
			k.withoutReads = p.Partition == k.of.err.Partition
		}
	}
	k.left--
	switch {
	case k.left > 0:
	// The round has found a failure that takes precedence, which needs a round of its own. Each new
	// failure ranks strictly before the last, so the rounds end.
	case k.failure != k.of:
		k.recheck(k.id)
	default:
		k.report()
	}
}

// commitError converts the error that a partition returned for the round into one for the commit.
func (k *recheck) commitError(from kv.PartitionID, err *kv.Error) *kv.Error {
	co := k.in
	switch {
	case retryable(err):
		e := kv.Errorf(kv.Unavailable,
			"partition %d is unavailable to check the reads and conditions of commit %v: %s",
			from, k.attempt.ID, err.Quote()).WithRemedy("; the commit wrote nothing")
		e.Partition = from
		return e
	case err.Kind == kv.WrongPartition && from == co.id:
		return co.aborted(k.attempt.ID) // so that the ID is not sent to another partition
	case err.Kind == kv.Conflict: // this message and the next name the round's ID, which no client knows
		return err.WithMessage("commit %v conflicts with another transaction in partition %d", k.attempt.ID, from).
			WithRemedy("; read again and commit with a new ID")
	case err.Kind == kv.Aborted:
		return err.WithMessage("commit %v was aborted in partition %d", k.attempt.ID, from).
			WithRemedy("; retry it with a new ID")
	}
	e := *err
	return &e
}

// awaited reports whether a request still waits for the response.
func (r *refusal) awaited() bool { return len(r.tickets) > 0 }

// report responds with the failure.
func (r *refusal) report() {
	if !r.local {
		r.respond(r.failure.err)
		return
	}
	err := r.timed(r.failure.err)
	for _, t := range r.tickets {
		r.in.commits.reveal(t, err)
	}
	r.tickets = nil
}

func (r *refusal) respond(err *kv.Error) {
	err = r.timed(err)
	for _, t := range r.tickets {
		r.in.requests.Answer(t, nil, err)
	}
	r.tickets = nil
}

// timed returns a copy of err with the timing of the commit, up to its abort.
func (r *refusal) timed(err *kv.Error) *kv.Error {
	e := *err
	e.Timing = r.timing
	return &e
}

func (r *refusal) Canceled(t *lead.Ticket) {
	r.tickets = slices.DeleteFunc(r.tickets, func(x *lead.Ticket) bool { return x == t })
}

func (r *refusal) Expired(t *lead.Ticket) {
	r.Canceled(t)
	r.in.sink.Reply(t.ID, nil, r.in.waitedTooLong())
}

func (r *refusal) Deposed(_ *lead.Ticket, leader kv.NodeID, term kv.Term) *kv.Error {
	return r.in.partition.notLeader(leader, term)
}
