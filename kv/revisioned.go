package kv

import (
	"math"
	"time"
)

// A revisioned keyspace numbers its changes one by one, as etcd does: with revisions. It has one partition, whose leader decides one
// transaction after the other. An empty one is at revision 1.

// RevisionBelowAll can be asked for, and is refused as one that is compacted. etcd's clients have negative revisions for that.
const RevisionBelowAll = Revision(math.MaxUint64)

// LeaseID names a lease of a revisioned keyspace; 0 = none.
type LeaseID int64

// Revised is a question to the partition of a revisioned keyspace. Exactly one of its parts is set.
type Revised struct {
	Range       *Range
	Transaction *Transaction
	Compact     *Compact
	Changes     *Changes
	Lease       *LeaseRequest
	Digest      *RevisionDigest
	State       *StateQuery
	Import      *Import
	Receipt     *ReceiptQuery
	Jump        *Jump
	// ID, of a write that TakesID, makes it leave a receipt.
	ID WriteID
	// Scope, of a Transaction or a Lease, restricts the leases that it may use. nil: all.
	Scope *LeaseScope
	// Local, of a Range or a Digest: any replica may answer, at what it has applied.
	Local bool
}

// Writes reports whether the request may change something.
func (q *Revised) Writes() bool {
	return q.Transaction != nil || q.Compact != nil || q.Import != nil || q.Jump != nil ||
		q.Lease != nil && (q.Lease.Grant != nil || q.Lease.Revoke != 0)
}

// Keys are one key; with End all keys from Key to End, without End itself. They are full keys.
type Keys struct{ Key, End Key }

// Span is the same as a span.
func (k Keys) Span() Span {
	if len(k.End) == 0 {
		return Span{Start: k.Key, End: k.Key.Next()}
	}
	return Span{Start: k.Key, End: k.End}
}

// SortTarget is by what a Range sorts.
type SortTarget uint8

// The targets. Numbers cross the wire.
const (
	SortKey            SortTarget = 0
	SortVersion        SortTarget = 1
	SortCreateRevision SortTarget = 2
	SortModRevision    SortTarget = 3
	SortValue          SortTarget = 4
)

// Range reads keys at one revision.
type Range struct {
	Keys
	Revision   Revision // 0 = the newest
	Limit      int64    // at most so many; 0 = all
	KeysOnly   bool
	CountOnly  bool
	Sort       SortTarget
	Descending bool
	// Only keys whose newest change, or whose creation, lies between two revisions, both included; 0 = any.
	ModMin, ModMax, CreateMin, CreateMax Revision
	// Bytes ends a page early, in the order of keys: the answer's Resume says where to go on, at the answer's revision. 0 =
	// ScanPageBytesMax. A range that is sorted otherwise has one page, whatever its length.
	Bytes int
	// Uncounted: the answer need not count what lies beyond the page.
	Uncounted bool
}

// CompareTarget is what of a key is compared.
type CompareTarget uint8

// The targets. Numbers cross the wire.
const (
	CompareVersion        CompareTarget = 0
	CompareCreateRevision CompareTarget = 1
	CompareModRevision    CompareTarget = 2
	CompareValue          CompareTarget = 3
	CompareLease          CompareTarget = 4
)

// CompareResult is how what is there must compare to what is given.
type CompareResult uint8

// The results. Numbers cross the wire.
const (
	CompareEqual    CompareResult = 0
	CompareGreater  CompareResult = 1
	CompareLess     CompareResult = 2
	CompareNotEqual CompareResult = 3
)

// Compare is a condition of a Transaction. It holds if it does for all keys that there are. A single key that is absent counts as one
// with zeros, but has no value: no CompareValue holds for it.
type Compare struct {
	Keys
	Target CompareTarget
	Result CompareResult
	Number int64  // all targets but CompareValue
	Value  []byte // CompareValue
}

// Transaction compares and then does one of two lists of operations, all at one revision.
type Transaction struct {
	Compares []Compare
	Then     []Operation // if all comparisons hold
	Else     []Operation
}

// Operation is one step of a Transaction. It sees what the steps before it have done. Exactly one part is set.
type Operation struct {
	Range       *Range // its Revision may be an old one
	Put         *RevisionPut
	Delete      *RevisionDelete
	Transaction *Transaction // its comparisons see the state before the outermost transaction
}

// RevisionPut writes a key.
type RevisionPut struct {
	Key       Key
	Value     []byte
	Lease     LeaseID // the key goes when this lease ends
	Previous  bool    // the answer has what was there
	KeepValue bool    // only the lease changes; the key must exist
	KeepLease bool    // only the value changes; the key must exist
}

// RevisionDelete deletes keys.
type RevisionDelete struct {
	Keys
	Previous bool // the answer has what was there
}

// Compact lets all versions go that were overwritten before a revision: reads below it are refused from then on.
type Compact struct{ Revision Revision }

// Changes asks for what has changed after a revision, in order. Nothing is left out, and what belongs to one revision is never parted,
// except as Bounded and Piece say.
type Changes struct {
	Keys
	After    Revision
	Previous bool // each change has what was there before, unless that is compacted
	Bytes    int  // at most so many bytes of keys and values, but one revision at least; 0 = ScanPageBytesMax
	// Wait for a change, if there is none yet: then the answer has none. Who waits is told what is compacted already, too, while the leader
	// has it in memory.
	Wait time.Duration
	// Before, if set, ends the changes before the first revision that was decided when this timestamp was known to be drawn. So all
	// that was acknowledged before the draw is among them. Nothing is waited for; at the end the answer's Revision is After.
	Before Timestamp
	// Bounded keeps the response within Bytes, unless it is a single change. Previous values count,
	// and ChangeOverheadBytes for each change. If the next revision is too large for that, the
	// response only names it: see RevisedAnswer.Omitted. It needs VersionPieces.
	Bounded bool
	// Piece asks for revision After+1 alone, in the order of keys, as far as it fits a Bounded
	// response. Result.Resume is the key at which the next piece starts. The response's Revision is
	// After if the node does not have that revision yet. It never waits, and needs VersionPieces.
	Piece bool
}

// ChangeOverheadBytes is about the memory that a change takes besides its keys and values.
const ChangeOverheadBytes = 256

// LeaseRequest is about leases. Exactly one part is set.
type LeaseRequest struct {
	Grant  *LeaseGrant
	Revoke LeaseID   // its keys are deleted, at one revision
	Renew  []LeaseID // each gets its whole time again
	Look   *LeaseLook
	List   bool
}

// LeaseGrant makes a lease.
type LeaseGrant struct {
	ID  LeaseID // 0: the leader chooses one
	TTL time.Duration
}

// LeaseLook asks how long a lease has.
type LeaseLook struct {
	ID   LeaseID
	Keys bool // which keys it has as well
}

// RevisionDigest asks for a digest of all keys at a revision; 0 = the newest.
type RevisionDigest struct{ Revision Revision }

// StateQuery asks how the keyspace is.
type StateQuery struct {
	// Announce, if set, is where a node serves etcd's clients of this keyspace; from then on States name it.
	Announce *Endpoint
	// Pause holds transactions back until a query with Resume comes, for PauseMax at most. If both answers have one revision, the
	// keyspace was at that all the time between them: so a backup draws a timestamp that belongs to a revision.
	Pause, Resume bool
	// Gaps asks for KeyspaceState.Gaps, which older clients cannot decode. See StateWithGaps.
	Gaps bool
	// Hold suspends automatic compaction for CompactionHold. It needs VersionUpkeep.
	Hold bool
}

// PauseMax is how long a StateQuery holds transactions back at most.
const PauseMax = 500 * time.Millisecond

// Import brings the history of another store into a keyspace in which nothing was ever written, page by page. From the first page on until the
// last one is applied the keyspace refuses everything else.
type Import struct {
	ID    uint64 // of the import, which all its pages have: those of another one are refused
	First bool   // the page is the first one: nothing begins with another one, since the keyspace may have been made anew meanwhile
	// Changes are those of a page; those of one key come in the order of their revisions, and those of one revision in one page. If a revision has
	// more than a page can take, the order within it is lost. Previous is not used.
	Changes []Change
	Leases  []LeaseState // TTL and Keys count
	// Newest, in the last page only, is the revision of the keyspace from then on. Reads below Compacted are refused; 0: none are.
	Newest, Compacted Revision
	// Gaps, in the last page only, contain no change. They need VersionGaps.
	Gaps RevisionGaps
}

// Endpoint is where a node serves etcd's clients.
type Endpoint struct {
	Node NodeID
	URL  string
}

// KeyValue is a key of a revisioned keyspace, as of a revision.
type KeyValue struct {
	Key            Key
	Value          []byte
	CreateRevision Revision // when it came into being
	ModRevision    Revision // of its newest change
	Version        int64    // how many changes it has had since it came into being
	Lease          LeaseID
}

// Change is one change of one key.
type Change struct {
	KeyValue           // of a deletion only Key and ModRevision
	Deleted  bool      // else it was put
	Previous *KeyValue // what was there, if that was asked for; nil: nothing, or it is compacted
	Position int       // in a Piece: its place in the order in which the transaction made its changes
}

// RevisedAnswer answers a Revised.
type RevisedAnswer struct {
	// Revision is that of the state that was read, of what was written, or up to which Changes are complete.
	Revision  Revision
	Compacted Revision // Changes, State, Digest: reads below it are refused; 0 = nothing was compacted yet

	Result    Result   // Range
	Succeeded bool     // Transaction: the comparisons held
	Results   []Result // Transaction: one for each operation that was done
	Changes   []Change
	Leases    []LeaseState // for each lease that was asked for
	Digest    uint64
	State     *KeyspaceState

	// Omitted, for Bounded Changes, says that the changes of Revision are left out and must be read
	// in pieces. It contains all their keys. There are no earlier changes, and Changes is empty.
	Omitted *Span
}

// Result is what one operation came to.
type Result struct {
	Rows        []KeyValue // Range: what was found; RevisionPut, RevisionDelete: what was there, if that was asked for
	Count       int64      // Range: all keys, whatever the limit and the filters; RevisionDelete: those deleted
	More        bool       // Range: there is more than the limit allows
	Resume      Key        // Range: the page ends here, since it is full; nil: it is complete
	Transaction *TransactionResult
}

// TransactionResult is what a Transaction within another one came to.
type TransactionResult struct {
	Succeeded bool
	Results   []Result
}

// LeaseState is how long a lease has.
type LeaseState struct {
	ID   LeaseID
	TTL  time.Duration // that it was granted; 0: there is no such lease
	Left time.Duration
	Keys []Key
}

// KeyspaceState is how a revisioned keyspace is.
type KeyspaceState struct {
	Leader    NodeID
	Index     LogIndex // applied by the leader
	Bytes     int64    // stored, an estimate; old versions count
	Live      int64    // bytes of the newest versions, an estimate
	Keys      int64    // an estimate
	Endpoints []Endpoint
	Importing bool         // an Import has begun and not ended
	Gaps      RevisionGaps // those that end above the compaction, if the query asked for them
}

// WriteBytes is how many bytes of keys and values a transaction may write.
func (t *Transaction) WriteBytes() (n int) {
	for _, branch := range [...][]Operation{t.Then, t.Else} {
		for i := range branch {
			switch o := &branch[i]; {
			case o.Put != nil:
				n += len(o.Put.Key) + len(o.Put.Value)
			case o.Delete != nil:
				n += len(o.Delete.Key)
			case o.Transaction != nil:
				n += o.Transaction.WriteBytes()
			}
		}
	}
	return n
}
