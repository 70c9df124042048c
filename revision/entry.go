package revision

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/lead"
)

// entry is a decision on its way through the log.
type entry struct {
	leader    *leader
	id        kv.WriteID   // zero: it leaves no receipt
	oldest    kv.Revision  // of a transaction: the oldest revision that it may have read
	revision  kv.Revision  // 0: it uses none
	gc        kv.Timestamp // the new GC threshold; 0: as it is
	compacted kv.Revision  // what is compacted then; 0: as it is
	changes   []change
	versions  []command.Version
	rows      []command.Row
	attached  kv.Key      // the prefix of the rows that name the keys to delete, in place of changes
	large     *largeWrite // has the changes encoded, in place of changes
	unlisted  *kv.Span    // contains the changed keys, with attached or large
	admitted  int         // bytes

	ticket  *lead.Ticket // nil: nobody asked
	answer  *kv.RevisedAnswer
	decided kv.Instant
}

// entryBytesMax bounds what one decision writes. A longer message no other node takes: the partition would wait for it for ever.
const entryBytesMax = kv.CommitBytesMax + 16<<20

// bytesWritten is how much a change has in the log at most, with the rows of its leases.
func (c *change) bytesWritten() int {
	const around = 32 // of the key's prefix in a row, lengths and the head
	n := around + len(c.Key) + len(c.Value)
	var before kv.LeaseID
	if c.previous.value != nil {
		before = c.previous.value.Lease
	}
	if before != c.Lease {
		for _, l := range [...]kv.LeaseID{before, c.Lease} {
			if l != 0 {
				n += around + len(c.Key)
			}
		}
	}
	return n
}

// EncodedLen implements lead.Proposal.
func (e *entry) EncodedLen() int {
	if e.attached != nil {
		return len(e.Append(nil))
	}
	if e.large != nil {
		return e.large.encoded.Len(e.rows)
	}
	return command.ReviseLen(e.versions, e.rows)
}

// Append implements lead.Proposal.
func (e *entry) Append(dst []byte) []byte {
	if e.attached != nil {
		return command.AppendRevoke(dst, e.revision, e.attached, e.rows)
	}
	if e.large != nil {
		return e.large.encoded.Append(dst, e.revision, e.rows)
	}
	return command.AppendRevise(dst, e.revision, e.gc, e.versions, e.rows)
}

// Taken implements lead.Proposal.
func (e *entry) Taken() {
	if e.versions, e.rows = nil, nil; e.large != nil {
		e.large.encoded = nil
	}
}

// Committed implements lead.Proposal.
func (e *entry) Committed() (waits bool) {
	l := e.leader
	l.sequencer.settled++
	if e.revision != 0 {
		l.history.committed = e.revision
		l.feed.add(e.revision, e.changes, e.unlisted)
	}
	if e.compacted != 0 {
		l.history.compacted = e.compacted
	}
	if e.ticket != nil && l.requests.Has(e.ticket) {
		l.requests.Answer(e.ticket, e.response(), nil)
	}
	return len(l.reads.waiting) > 0 || e.attached != nil || l.sequencer.large != nil
}

// response is the answer. Until it is decided, a write waits for the engine: for its own reads, and for those of the writes before it.
func (e *entry) response() *kv.Response {
	r, p := e.leader.response(e.answer), e.leader.partition
	if p.opts.TimeAll {
		r.Timing = &kv.Timing{Node: p.opts.Node, Spent: kv.Spent{
			Storage: time.Duration(e.decided - e.ticket.Arrived), Consensus: time.Duration(p.sink.Now() - e.decided),
		}}
	}
	return r
}

// Applied implements lead.Proposal.
func (e *entry) Applied() {
	if e.revision != 0 {
		e.leader.history.applied = e.revision
	}
	if e.attached != nil {
		e.leader.leases.applied(e.revision)
	}
	if e.large != nil {
		e.large.phase = largeApplied
		e.leader.leases.appliedUnlisted(e.revision)
	}
	e.leader.sequencer.admitted -= e.admitted
}
