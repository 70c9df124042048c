package kv

import "bytes"

// Age is the priority of a transaction in wound-wait deadlock prevention: an older transaction
// aborts (wounds) a younger one that holds a lock it needs, and a younger one waits. An age is
// fixed at the first attempt, and is kept across retries. Copies of one request may share it, so
// leaders break ties by the Attempt (rule A7).
//
// It consists of 8 bytes of time, big-endian, and 8 random bytes, so a smaller age is older. The
// zero Age compares as the youngest. A leader gives a commit without an age that of a new transaction.
type Age [16]byte

// IsZero reports whether the age is unset.
func (a Age) IsZero() bool { return a == Age{} }

// OlderThan reports whether a is older than b, and so has priority over it.
func (a Age) OlderThan(b Age) bool {
	return !a.IsZero() && (b.IsZero() || bytes.Compare(a[:], b[:]) < 0)
}

// Part holds the reads and writes of a Commit in one partition other than the anchor's.
type Part struct {
	Partition  PartitionID
	Generation Generation // newest generation of the partition's descriptor that the client knows
	Reads      []ReadMark
	Spans      []Span
	Writes     []Write
}

// Attempt identifies one commit attempt of a transaction, and the anchor partition that decides its
// outcome (rule A1).
type Attempt struct {
	ID        TxID
	Term      Term        // only the anchor's leader of this term can commit the attempt (rule A2)
	AsOf      Timestamp   // newest timestamp that the client had seen; see Commit.AsOf
	Age       Age         // the transaction's priority in lock conflicts
	Partition PartitionID // the anchor partition
	Anchor    Key         // the key of the commit's first write
}

// Prepare asks a participant to validate and lock the keys that a transaction reads and writes in
// its partition (rule H3). The response is sent once the locks are committed to the log. An error
// means that the participant rejects the transaction.
type Prepare struct {
	Attempt
	// InMemory marks the first round of a parallel commit (rule P1). The locks are then held only
	// in the leader's memory, and Response.Term is the term in which they are held.
	InMemory bool
	Start    Timestamp // the timestamp of the reads; 0 if the whole transaction has none
	Reads    []ReadMark
	Spans    []Span
	Writes   []Write
}

// Resolve notifies a participant of a transaction's outcome. It affects only that transaction's
// locks, and is repeated until the participant confirms it (rules F5, F6 and H7). The response is
// sent once the removal of the locks is committed.
type Resolve struct {
	ID     TxID
	Commit Timestamp // the commit timestamp; 0 if the transaction aborted
}

// Stage is the second round of a parallel commit (rules P2 to P5). The participant appends the
// writes that it has locked in memory to its log, at the commit timestamp. The response is sent
// once that entry is committed. An Aborted error means that it never will be; any other error
// leaves the result unknown.
type Stage struct {
	ID     TxID
	AsOf   Timestamp // newest timestamp that the client had seen; see Commit.AsOf
	Commit Timestamp // the commit timestamp
	Term   Term      // the term in which the participant took its locks
	// Recover means that the anchor has a new leader, which only asks whether the participant has
	// staged its writes (rule P9). Writes that have not been proposed to the log by now never will
	// be.
	Recover bool
}

// AskKind is the purpose of an OutcomeOf query. It determines what happens to a commit that is
// still undecided (docs/design/transactions.md, rules E).
type AskKind uint8

// The kinds of outcome query.
const (
	// AskFinal is sent by a client that lost the response to its commit. A commit that has not been
	// proposed yet is aborted, so that the outcome is final (rule I1).
	AskFinal AskKind = 0
	// AskWound is sent for an older transaction that is waiting for the commit's locks. It has the
	// same effect as AskFinal.
	AskWound AskKind = 1
	// AskQuery is sent for a younger transaction that is waiting for the commit's locks. It aborts
	// nothing, and returns OutcomeUnknown for an undecided commit.
	AskQuery AskKind = 2
	// AskRead is sent for a read at OutcomeOf.At that encountered a lock. OutcomeUnknown then means
	// that the commit timestamp is, or will be, above At.
	AskRead AskKind = 3
)
