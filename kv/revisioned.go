package kv

import (
	"math"
	"time"
)

// A revisioned keyspace numbers its changes consecutively with revisions, as etcd does. It has a
// single partition, whose leader executes transactions one at a time. An empty keyspace is at
// revision 1.

// RevisionBelowAll stands for a revision older than all others. A request for it is rejected as
// compacted. etcd clients express this with a negative revision.
const RevisionBelowAll = Revision(math.MaxUint64)

// LeaseID identifies a client lease in a revisioned keyspace. The keys attached to a lease are
// deleted when it expires or is revoked. 0 means no lease.
type LeaseID int64

// RevisionedRequest is a request to a revisioned keyspace, which has one partition and numbers its
// changes with revisions, as etcd does. Exactly one of the fields from Range to Jump is set.
type RevisionedRequest struct {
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
	// ID makes a write leave a receipt, from which its outcome can be queried later. It is allowed
	// only if TakesID is true.
	ID WriteID
	// Scope restricts the leases that a Transaction or Lease request may use. nil allows all
	// leases.
	Scope *LeaseScope
	// Local lets any replica serve a Range or Digest from the state that it has applied, which may
	// be stale. A follower serves Changes from that state too, and does not wait.
	Local bool
}

// Writes reports whether the request may change the keyspace. It is true for every Transaction,
// even one that only reads, and false for lease renewals.
func (q *RevisionedRequest) Writes() bool {
	return q.Transaction != nil || q.Compact != nil || q.Import != nil || q.Jump != nil ||
		q.Lease != nil && (q.Lease.Grant != nil || q.Lease.Revoke != 0)
}

// Keys selects the single key Key or, if End is set, the range [Key, End). Both are full keys.
type Keys struct{ Key, End Key }

// Span returns the selected keys as a Span.
func (k Keys) Span() Span {
	if len(k.End) == 0 {
		return Span{Start: k.Key, End: k.Key.Next()}
	}
	return Span{Start: k.Key, End: k.End}
}

// SortTarget is the field by which a Range sorts its result.
type SortTarget uint8

// The sort targets. The numbers are sent over the network and must not change.
const (
	SortKey            SortTarget = 0
	SortVersion        SortTarget = 1
	SortCreateRevision SortTarget = 2
	SortModRevision    SortTarget = 3
	SortValue          SortTarget = 4
)

// Range reads a key or a range of keys at one revision.
type Range struct {
	Keys
	Revision   Revision // 0 means the newest
	Limit      int64    // maximum number of rows; 0 means no limit
	KeysOnly   bool     // omit the values
	CountOnly  bool     // return only Result.Count
	Sort       SortTarget
	Descending bool
	// These bounds filter the keys by ModRevision and CreateRevision. They are inclusive, and 0
	// means unbounded.
	ModMin, ModMax, CreateMin, CreateMax Revision
	// Bytes limits the size of a page; 0 means ScanPageBytesMax. To continue, read from
	// Result.Resume at the response's revision. Only ranges in key order are paged: any other order
	// returns a single page of any size.
	Bytes int
	// Uncounted allows Result.Count to omit the keys beyond this page.
	Uncounted bool
}

// CompareTarget is the attribute of a key that a Compare tests.
type CompareTarget uint8

// The comparison targets. The numbers are sent over the network and must not change.
const (
	CompareVersion        CompareTarget = 0
	CompareCreateRevision CompareTarget = 1
	CompareModRevision    CompareTarget = 2
	CompareValue          CompareTarget = 3
	CompareLease          CompareTarget = 4
)

// CompareResult is the operator of a Compare, with the stored attribute on the left and the given
// operand on the right.
type CompareResult uint8

// The comparison operators. The numbers are sent over the network and must not change.
const (
	CompareEqual    CompareResult = 0
	CompareGreater  CompareResult = 1
	CompareLess     CompareResult = 2
	CompareNotEqual CompareResult = 3
)

// Compare is a condition of a Transaction. For a range, it holds if it holds for every existing
// key. An absent single key has zero for all numeric attributes, but has no value, so every
// CompareValue fails for it.
type Compare struct {
	Keys
	Target CompareTarget
	Result CompareResult
	Number int64  // the operand for all targets except CompareValue
	Value  []byte // the operand for CompareValue
}

// Transaction evaluates its comparisons and then executes either Then or Else, atomically and at
// one revision.
type Transaction struct {
	Compares []Compare
	Then     []Operation // executed if all comparisons hold
	Else     []Operation
}

// Operation is one step of a Transaction. It sees the effects of the preceding steps. Exactly one
// field is set.
type Operation struct {
	Range       *Range // may read an older revision
	Put         *RevisionPut
	Delete      *RevisionDelete
	Transaction *Transaction // its comparisons see the state before the outermost transaction
}

// RevisionPut sets a key in a revisioned keyspace.
type RevisionPut struct {
	Key       Key
	Value     []byte
	Lease     LeaseID // the key is deleted when this lease ends
	Previous  bool    // return the previous row
	KeepValue bool    // change only the lease; the key must exist
	KeepLease bool    // change only the value; the key must exist
}

// RevisionDelete deletes a key or a range of keys in a revisioned keyspace.
type RevisionDelete struct {
	Keys
	Previous bool // return the deleted rows
}

// Compact discards the versions that were overwritten before Revision. Afterward, reads below that
// revision are rejected.
type Compact struct{ Revision Revision }

// Changes requests the changes after revision After, in order and without omissions. The changes of
// one revision are never split across responses, except as described for Bounded and Piece.
type Changes struct {
	Keys
	After    Revision
	Previous bool // include the previous row with each change, unless it is compacted
	// Bytes limits the total size of keys and values; 0 means ScanPageBytesMax. At least one
	// revision is returned regardless.
	Bytes int
	// Wait is how long the leader waits if there is no change yet. After that, it responds with no
	// changes. A request with Wait also receives changes that are already compacted, as long as the
	// leader has them in memory.
	Wait time.Duration
	// Before, if set, excludes the revisions that the leader decided after it had observed this
	// timestamp. The result therefore includes every write that was acknowledged before the
	// timestamp was allocated. The request never waits; when no changes remain, the response's
	// Revision equals After.
	Before Timestamp
	// Bounded keeps the response within Bytes, unless it consists of a single change. Previous
	// values count toward the size, as does ChangeOverheadBytes for each change. If the next
	// revision alone is too large, the response only identifies it: see RevisedAnswer.Omitted.
	Bounded bool
	// Piece requests only revision After+1, in key order, as far as it fits in a Bounded response.
	// Result.Resume is the key at which the next piece starts. The response's Revision is After if
	// the node does not have that revision yet. The request never waits.
	Piece bool
}

// ChangeOverheadBytes is the approximate memory that a change takes in addition to its keys and
// values.
const ChangeOverheadBytes = 256

// LeaseRequest grants, revokes, renews, inspects or lists leases. Exactly one field is set.
type LeaseRequest struct {
	Grant  *LeaseGrant
	Revoke LeaseID   // deletes the lease's keys, all at one revision
	Renew  []LeaseID // resets each lease to its full TTL
	Look   *LeaseLook
	List   bool // lists the leases
}

// LeaseGrant creates a lease.
type LeaseGrant struct {
	ID  LeaseID // 0 lets the leader choose the ID
	TTL time.Duration
}

// LeaseLook queries the remaining time of a lease.
type LeaseLook struct {
	ID   LeaseID
	Keys bool // also return the attached keys
}

// RevisionDigest requests a hash of all keys at a revision. Revision 0 means the newest.
type RevisionDigest struct {
	Revision Revision
	// Stable hashes only the versions that are visible at Revision, so that no compaction changes
	// the result. Otherwise all versions since the compaction count.
	Stable bool
}

// StateQuery requests the KeyspaceState of a revisioned keyspace. Some of its fields have side
// effects.
type StateQuery struct {
	// Announce, if set, registers the URL at which a node serves this keyspace to etcd clients.
	// Later responses list it in KeyspaceState.Endpoints.
	Announce *Endpoint
	// Pause blocks transactions until a query with Resume arrives, for at most PauseMax. If both
	// responses have the same revision, the keyspace was at that revision throughout. A backup uses
	// this to allocate a timestamp that corresponds to a revision.
	Pause, Resume bool
	// Gaps requests KeyspaceState.Gaps, the ranges of skipped revisions.
	Gaps bool
	// Hold suspends automatic compaction for CompactionHold.
	Hold bool
}

// PauseMax is the longest time for which StateQuery.Pause blocks transactions.
const PauseMax = 500 * time.Millisecond

// Import loads one page of another store's history into a keyspace that has never been written.
// From the first page until the last one is applied, the keyspace rejects all other requests.
type Import struct {
	ID uint64 // the same in all pages of an import; pages of another import are rejected
	// First marks the first page. No other page can start an import, because the keyspace may have
	// been recreated in the meantime.
	First bool
	// Changes are the changes in this page. The changes of each key must be in revision order. The
	// changes of one revision belong in one page; if they do not fit, their order within the
	// revision is lost. Change.Previous is ignored.
	Changes []Change
	Leases  []LeaseState // TTL and Keys are used; Left is ignored
	// Newest and Compacted are set in the last page only. Newest becomes the revision of the
	// keyspace. Reads below Compacted are rejected; 0 means that nothing is compacted.
	Newest, Compacted Revision
	// Gaps lists the ranges of skipped revisions, and is set in the last page only. No change may
	// lie in a gap.
	Gaps RevisionGaps
}

// Endpoint is the URL at which a node serves etcd clients.
type Endpoint struct {
	Node NodeID
	URL  string
}

// KeyValue is the state of a key in a revisioned keyspace at some revision.
type KeyValue struct {
	Key            Key
	Value          []byte
	CreateRevision Revision // the revision that created the key
	ModRevision    Revision // the revision of the latest change
	Version        int64    // number of changes since the key was created
	Lease          LeaseID
}

// Change is one put or delete of one key.
type Change struct {
	KeyValue           // for a delete, only Key and ModRevision are set
	Deleted  bool      // true for a delete, false for a put
	Previous *KeyValue // the previous row, if requested; nil if it was absent or is compacted
	Position int       // for Changes.Piece: the change's position within its transaction
}

// RevisedAnswer is the response to a RevisionedRequest. "Revised" means revisioned. The name stays
// because client.Admin.History returns the type.
type RevisedAnswer struct {
	// Revision is the revision that was read or written. For Changes, it is the revision up to
	// which the changes are complete.
	Revision  Revision
	Compacted Revision // Changes, State, Digest: the oldest readable revision; 0 if not compacted

	Result    Result   // Range
	Succeeded bool     // Transaction: all comparisons held
	Results   []Result // Transaction: one for each executed operation
	Changes   []Change
	Leases    []LeaseState // Lease: one for each requested lease
	Digest    uint64
	State     *KeyspaceState

	// Omitted is set for Bounded Changes if the changes of Revision were too large and must be read
	// with Changes.Piece. The span contains all their keys. There are no earlier changes, and
	// Changes is empty.
	Omitted *Span
}

// Result is the result of a Range, or of one Operation of a Transaction.
type Result struct {
	Rows        []KeyValue // Range: the rows found; put and delete: the previous rows, if requested
	Count       int64      // Range: keys in the range, ignoring limit and filters; delete: keys deleted
	More        bool       // Range: Limit cut the result short
	Resume      Key        // Range: where the next page starts; nil if the result is complete
	Transaction *TransactionResult
}

// TransactionResult is the result of a nested Transaction.
type TransactionResult struct {
	Succeeded bool
	Results   []Result
}

// LeaseState describes a lease. Left is its remaining time.
type LeaseState struct {
	ID   LeaseID
	TTL  time.Duration // the granted TTL; 0 if the lease does not exist
	Left time.Duration
	Keys []Key
}

// KeyspaceState describes a revisioned keyspace, in response to a StateQuery.
type KeyspaceState struct {
	Leader    NodeID
	Index     LogIndex // the leader's applied index
	Bytes     int64    // estimated stored size, including old versions
	Live      int64    // estimated size of the newest versions
	Keys      int64    // estimated number of keys
	Endpoints []Endpoint
	Importing bool         // an Import is in progress
	Gaps      RevisionGaps // skipped revision ranges that end above the compacted revision, if requested
}

// WriteBytes returns the total size of the keys and values in the puts and deletes of both
// branches, including nested transactions.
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

// Contender is a lease that competes for the lock of a group or, if Member is set, its leadership.
type Contender struct {
	Group  string
	Member string
	Lease  LeaseID
}
