package partition

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/lead"
)

// distributedLayer is the leader's interface to transactions over several partitions. The files
// distributed*.go implement it, and no other file depends on their internals.
type distributedLayer interface {
	// admit handles a Prepare, Stage or Resolve. It returns false for any other request.
	admit(id RequestID, req *kv.Request) bool
	coordinate(c *commit) coordination
	// contended reports whether a preparing commit should take add locks, and prepareOwnPart makes
	// it do so. The commit then has no latches of its own.
	contended(c *commit) bool
	prepareOwnPart(c *commit)
	// fold resolves the committed add locks whose turn has come.
	fold()
	// restore loads the locks and records when leadership begins.
	restore()
	tick()
	// handleResponse delivers the response to a call to another partition.
	handleResponse(token uint64, resp *kv.Response, err *kv.Error) (known bool)
	// readLocked takes over a read if it encounters locks, and reports whether it did.
	readLocked(r *read, id RequestID) (waits bool)
	// cancelRead stops tracking a canceled read.
	cancelRead(r *read)
	// queried is called before an outcome query is handled, and may abort the transaction.
	queried(q *kv.OutcomeOf)
	// outcome handles an outcome query. It returns false if the transaction has no record here.
	outcome(id RequestID, q *kv.OutcomeOf) bool
	// join makes request t wait for the outcome of a parallel commit that an earlier leader left
	// undecided, or responds to it from a record. It returns false if transaction id has neither.
	join(id kv.TxID, t *lead.Ticket) bool
	// anchoredIn returns a description of one transaction whose record is in the span, or "" if
	// there is none.
	anchoredIn(s kv.Span) string
	// calledKey implements Partition.CalledKey.
	calledKey(token uint64) kv.Key
	blocks(id kv.TxID) bool
	lockedBelow(g kv.Timestamp) bool
	// markInMemoryLocks makes the given advance of the closed timestamp wait for the transactions
	// whose locks exist only in memory, and returns their number.
	markInMemoryLocks(closing uint64) int
	len() int
}

// coordination holds the hooks that make a commit over several partitions differ from a
// single-partition commit.
type coordination interface {
	anchor() kv.Key
	// begin is called when the commit is admitted and waits for its latches.
	begin()
	// ready is called when the local part is latched, validated and evaluated.
	ready()
	// timestampReceived is called when the commit receives its timestamp. It reports whether it has
	// proposed the commit itself.
	timestampReceived() (handled bool)
	// releaseEarly is called when a writer waits for the locks of the proposed commit.
	releaseEarly()
	// committed is called when the entry is committed. It reports whether a request is waiting for
	// the entry to be applied.
	committed() (waits bool)
	// refuse aborts the commit because a write of the local part has failed.
	refuse(f *failure)
	// aborted is called when the commit is aborted before it is proposed.
	aborted()
	// handleOutcomeQuery is called for a query about the proposed commit. It reports whether it has
	// taken over the query.
	handleOutcomeQuery(t *lead.Ticket, q *kv.OutcomeOf) (handled bool)
	// encodedLen returns the length of the header that precedes the versions in the log.
	encodedLen() int
	append(dst []byte) []byte
	// headerBytes is like intentOwner.headerBytes.
	headerBytes() (bytes int, locks bool)
	// waits reports whether the local part is locked, so that the commit waits only for the
	// participants.
	waits() bool
}
