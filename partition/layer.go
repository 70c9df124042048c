package partition

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/lead"
)

// distributedLayer is what the leader of a partition has to do with transactions of which a part lies in others: the files
// distributed*.go implement it, and no other file knows more of them.
type distributedLayer interface {
	admit(id RequestID, req *kv.Request) bool // false: it is none of theirs
	coordinate(c *commit) coordination
	restore() // what is locked, when leadership begins
	tick()
	answered(token uint64, resp *kv.Response, err *kv.Error) (known bool) // the answer to a call
	readLocked(r *read, id RequestID) (waits bool)                        // a read meets locks
	cancelRead(r *read)                                                   // nobody waits for it any more
	outcome(id RequestID, q *kv.OutcomeOf) bool                           // false: nothing is known of it here
	join(id kv.TxID, t *lead.Ticket) bool                                 // false: nobody is finding out what became of it
	anchoredIn(s kv.Span) string                                          // names a transaction whose record lies there; "": there is none
	lockedBelow(g kv.Timestamp) bool
	markInMemoryLocks(closing uint64) int // locks in memory for which a closing waits
	len() int
}

// coordination is what a commit over several partitions does otherwise than one that lies in this one alone.
type coordination interface {
	begin()                  // it is entered, and waits for its latches
	ready()                  // its own part is latched, valid and evaluated
	drawn() (own bool)       // it has its timestamp; own: and is proposed by the protocol itself
	committed() (waits bool) // its entry is in the log
	killed()                 // it was aborted before it was proposed
	asked(t *lead.Ticket, q *kv.OutcomeOf) (own bool)
	encodedLen() int // of what precedes its versions in the log
	append(dst []byte) []byte
	headerBytes() (bytes int, locks bool) // as of an intentOwner
	waits() bool                          // for the others
}
