package revision

import (
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/lead"
)

// entry is a log command whose effects the leader has computed. It tracks the command from its
// proposal until it is applied.
type entry struct {
	leader    *leader
	id        kv.WriteID   // ID under which the write's outcome is stored; zero if it is not
	oldest    kv.Revision  // for a transaction, the oldest revision that it may have read
	revision  kv.Revision  // 0 if the entry consumes no revision
	gc        kv.Timestamp // the new GC threshold; 0 if unchanged
	compacted kv.Revision  // the new compacted revision; 0 if unchanged
	changes   []change
	versions  []command.Version
	rows      []command.Row
	attached  kv.Key      // instead of changes: prefix of the rows that list a revoked lease's keys
	large     *largeWrite // instead of changes: a large write with its changes already encoded
	unlisted  *kv.Span    // covers the changed keys if attached or large is set
	admitted  int         // bytes counted in sequencer.admitted

	ticket *lead.Ticket // nil if no request waits for the entry
	answer *kv.RevisedAnswer
	room   entryRoom
}

// entryBytesMax bounds the size of one entry. Other nodes would reject a larger message, and the
// partition would wait forever for it to be committed.
const entryBytesMax = kv.CommitBytesMax + 16<<20

// bytesWritten returns an upper bound on the size of a change in the log, including its lease rows.
func (c *change) bytesWritten() int {
	const around = 32 // overhead per item: row prefix, lengths and value head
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

// EncodedLen returns the size in bytes of the entry's command.
func (e *entry) EncodedLen() int {
	if e.attached != nil {
		return len(e.Append(nil))
	}
	if e.large != nil {
		return e.large.encoded.Len(e.rows)
	}
	return command.ReviseLen(e.versions, e.rows)
}

// Append encodes the entry as a revise command, or as a revoke command if attached is set.
func (e *entry) Append(dst []byte) []byte {
	if e.attached != nil {
		return command.AppendRevoke(dst, e.revision, e.attached, e.rows)
	}
	if e.large != nil {
		return e.large.encoded.Append(dst, e.revision, e.rows)
	}
	return command.AppendRevise(dst, e.revision, e.gc, e.versions, e.rows)
}

// Taken frees the versions and rows once they have been copied into a log entry.
func (e *entry) Taken() {
	e.versions = nil
	e.rows = nil
	if e.large != nil {
		e.large.encoded = nil
	}
}

// Committed advances the committed revision, passes the changes to the feed and responds to the
// client. It reports whether the entry should be applied immediately.
func (e *entry) Committed() (waits bool) {
	l := e.leader
	l.sequencer.settled++
	if e.revision != 0 {
		if invariant.Expensive {
			invariant.Check(l.history.committed < e.revision && e.revision <= l.history.proposed,
				"revision %d is committed out of order: %d is committed and %d proposed",
				e.revision, l.history.committed, l.history.proposed)
		}
		l.history.committed = e.revision
		l.feed.add(e.revision, e.changes, e.unlisted)
		l.counts.add(e)
	}
	if e.compacted != 0 {
		l.history.compacted = e.compacted
	}
	if e.ticket != nil && l.requests.Has(e.ticket) {
		l.requests.Answer(e.ticket, e.response(), nil)
	}
	return len(l.reads.waiting) > 0 || e.attached != nil || l.sequencer.large != nil
}

// response builds the client's response. The time from arrival to proposal is reported as storage
// time, because a write spends it waiting for its own engine reads and those of earlier writes.
func (e *entry) response() *kv.Response {
	room := e.room.reply
	r, p := &room.response, e.leader.partition
	r.Revisioned = e.answer
	r.Term = e.leader.term
	if p.opts.TimeAll {
		r.Timing = &room.timing
		*r.Timing = kv.Timing{Node: p.opts.Node, Spent: kv.Spent{
			Storage:   time.Duration(room.decided - e.ticket.Arrived),
			Consensus: time.Duration(p.sink.Now() - room.decided),
		}}
	}
	return r
}

// Applied advances the applied revision and stops counting the entry's bytes as in flight.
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
