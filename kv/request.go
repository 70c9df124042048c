package kv

import "time"

// Request is one operation on one partition. Exactly one of its pointer fields is set; Kind reports
// which. Its deadline is in its Submission, and the node's host cancels requests that time out.
type Request struct {
	Partition  PartitionID
	Generation Generation // newest generation of the partition's descriptor that the client knows, or 0
	Trace      bool       // requests Response.Timing
	Locality   string     // the client's locality, taken from its connection; not encoded

	Read       *Read
	Scan       *Scan
	Commit     *Commit
	Outcome    *OutcomeOf
	Revisioned *RevisionedRequest // the only operation that a revisioned keyspace accepts

	// These operations are sent between partition leaders during a cross-partition commit. Clients
	// send none of them.
	Prepare *Prepare
	Stage   *Stage
	Resolve *Resolve
}

// Read reads keys of one partition. Without a timestamp, a read of one key is a strong read, which
// returns the newest committed version (rule D1). For several keys, the leader allocates a
// timestamp and reads all of them at it.
type Read struct {
	Keys      []Key
	Timestamp Timestamp // 0 reads the latest data
	// Stamped makes the leader allocate a timestamp even for a single key, so that further keys can
	// be read at the same timestamp later. It applies only if Timestamp is 0.
	Stamped bool
	// Claim, if set, is the priority (Age) of a transaction that is about to write the keys. The
	// read waits for its turn among the transactions that claim those keys. If Timestamp is 0, the
	// leader chooses one after that wait. Younger writers of the keys are then delayed briefly,
	// until this transaction's writes arrive. Keys must not contain duplicates.
	Claim Age
	// Pending, if set together with Claim, lets the leader return versions of the claimed keys that
	// are not committed yet (rule F17). It requires VersionSafeDefaults.
	Pending bool
	// Newest reads the newest version of each key without allocating a timestamp. It applies only
	// if Timestamp is 0. The response is valid from Response.Since to Response.Timestamp. Responses
	// from several partitions whose intervals overlap form a consistent state (rule D11).
	Newest bool
	// Until, if set together with Newest, is an allocated timestamp beyond which the caller does not
	// rely on the response. A leader that was confirmed since then responds at once (rule L124). It
	// requires VersionSafeDefaults.
	Until Timestamp
	// Unchanged, if set, is a timestamp at which the caller has already read the keys. No rows are
	// returned. Instead, Response.Timestamp reports until when the keys stayed unchanged, at most
	// the request's timestamp or, if that is 0, a newly allocated one (rule D12: a snapshot
	// revalidates its earlier reads).
	//
	// Together with Claim and Timestamp, it validates a commit's reads instead: the read ends that
	// transaction's claims, and fails with Conflict if a key has changed (rule K4).
	Unchanged Timestamp
	Stale
	ExpiryOptions
	// Across, if set, makes the node read these portions instead of Keys. Rows and Found of the
	// response cover the keys of all portions in order. Both are empty if any portion was not read.
	Across []Portion
	// Protect, if set together with Claim, is claimed instead of Keys, and replaces the transaction's
	// other claims in the partition. Nodes before release 0.4.0 reject it.
	Protect *Protection
}

// Protection lists the reads of a transaction that keeps losing conflicts (rule F9).
type Protection struct {
	Reads  []ReadMark    // claimed in shared mode
	Spans  []Span        // likewise
	Writes []Write       // claimed exclusively; only the keys matter
	For    time.Duration // reduced to ClaimTimeoutMax
	// Extend makes the claims that the transaction still holds in the partition last For from now. The
	// request then claims and reads nothing. Nodes before release 0.5.0 reject it.
	Extend bool
}

// A claim ends if its transaction's commit has not arrived after ClaimTimeout, or after Protection.For.
// Leaders check that about every 100 ms.
const (
	ClaimTimeout    = 100 * time.Millisecond
	ClaimTimeoutMax = time.Second
	// ClaimExtendedMax limits the whole life of a claim, so that a writer that waits for it meets its
	// default deadline.
	ClaimExtendedMax = 8 * time.Second
)

// Stale lets a replica other than the leader serve a read, possibly from an older state.
type Stale struct {
	// Follower lets any replica serve the read if its closed timestamp is at or above the read's
	// timestamp (rule G5). A replica that cannot returns NotLeader. Follower has no effect on a
	// read without a timestamp.
	Follower bool
	// NotBefore lets any replica serve a read without a timestamp. The replica reads at its newest
	// closed timestamp, provided that is at least NotBefore. The response reports the timestamp
	// used.
	NotBefore Timestamp
}

// Scan reads one page of a span of one partition at one timestamp. If Timestamp is 0, the leader
// allocates one. With Feed set, the scan returns the changes up to that timestamp instead.
type Scan struct {
	Span      Span
	Timestamp Timestamp
	Reverse   bool // scan in descending key order
	KeysOnly  bool // omit the values
	CountOnly bool // count the rows instead of returning them
	Estimate  bool // with CountOnly: also return Response.Size, and use samples where they suffice (rule S27)
	Keys      int  // maximum number of rows; 0 means ScanPageKeysMax
	Bytes     int  // maximum page size; 0 means ScanPageBytesMax
	Newest    bool // read the newest versions without allocating a timestamp; see Read.Newest
	// After, if set, omits the keys that have not changed since that timestamp. Keys deleted since
	// then are returned as rows with Version 0.
	After Timestamp
	Feed  *Feed
	Stale
	ExpiryOptions
	// Across, if set, makes the node search these portions instead of Span, and return no rows.
	// Response.Found is false for each portion that certainly has no row or, with Feed, no change.
	Across []Portion
}

// WriteKind is the operation that a Write performs.
type WriteKind uint8

// The kinds of write. The numbers are stored and must not change.
const (
	WritePut    WriteKind = 1
	WriteDelete WriteKind = 2
	WriteAdd    WriteKind = 3 // adds Delta to a decimal integer; an absent key counts as 0
)

// Expect is a condition on the newest version of a key. If it does not hold, the commit fails with
// an Expectation error.
type Expect struct {
	Kind     ExpectKind
	Version  Timestamp // for ExpectVersion
	Value    []byte    // for ExpectValue
	Min, Max int64     // for ExpectBetween; both are inclusive
}

// ExpectKind selects the condition of an Expect.
type ExpectKind uint8

// The kinds of condition: none, the key is absent, the key has a given version, the key has a given
// value, the key holds a decimal integer within bounds, and the key exists. For the bounds, an absent key
// counts as 0.
const (
	ExpectNothing ExpectKind = 0
	ExpectAbsent  ExpectKind = 1
	ExpectVersion ExpectKind = 2
	ExpectValue   ExpectKind = 3
	ExpectBetween ExpectKind = 4
	ExpectPresent ExpectKind = 5 // requires VersionSafeDefaults
)

// Write is one put, delete or add within a Commit.
type Write struct {
	Kind   WriteKind
	Key    Key
	Value  []byte // for WritePut
	Delta  int64  // for WriteAdd
	Expect Expect
	Life   LifeChange // for WritePut and WriteAdd
}

// ReadMark is a key that a transaction has read. The commit fails with Conflict if the key has a
// version newer than Commit.Start.
type ReadMark struct {
	Key Key
	// Expect, if set, makes the mark a check: the key's newest version must meet the condition,
	// whatever Start is (rule C11). A check requires VersionSafeDefaults, and a commit that writes.
	Expect *Expect
}

// Commit validates a transaction's reads and applies its writes atomically, at one timestamp. It is
// executed at most once per ID. A plain put is a Commit with one Write.
//
// Each key may be written at most once. The first write, which the client chooses, is the anchor:
// its version records the commit's outcome. A Commit with Parts spans several partitions. The
// leader of the anchor's partition then coordinates a two-phase or parallel commit
// (docs/design/transactions.md, rules H and P).
type Commit struct {
	ID TxID
	// Term is the term of the anchor partition's leader, as known to the client. Only the leader of
	// that term can commit this attempt (rules A1 and A2).
	Term Term
	// AsOf is the newest timestamp that the client had observed when it first sent this attempt. It
	// bounds how long the leader must remember the ID (rule I6).
	AsOf  Timestamp
	Start Timestamp  // the timestamp of the reads; 0 if there are none
	Reads []ReadMark // keys that were read
	Spans []Span     // ranges that were read; a version newer than Start in one is a conflict
	// Writes may be empty if there are no Parts. The commit then only validates the reads.
	Writes []Write
	Age    Age    // the transaction's priority in lock conflicts; may be zero
	Parts  []Part // reads and writes in other partitions, at most one Part for each
}

// OutcomeOf queries the outcome of a commit and, by default, makes it final (rule I1): a commit
// that has not been proposed yet is aborted. ID, Term and AsOf are those of the Commit.
type OutcomeOf struct {
	ID     TxID
	Term   Term
	AsOf   Timestamp
	Anchor Key // the key of the commit's first write
	// Ask is the purpose of the query. For AskRead, At is the timestamp of the read, or 0 for a
	// strong read.
	Ask AskKind
	At  Timestamp
}

// Outcome is the result of a commit, as far as it is known.
type Outcome uint8

// The outcomes of a commit. OutcomeUnknown means that the outcome cannot be determined at the
// moment.
const (
	OutcomeUnknown   Outcome = 0
	OutcomeCommitted Outcome = 1
	OutcomeAborted   Outcome = 2
)

// Row is one version of one key. Version is the timestamp of the commit that wrote it.
type Row struct {
	Key     Key
	Value   []byte
	Version Timestamp
	Life    *RowLifetime // with ExpiryOptions.Lifetimes, if the version expires
}

// Response is the response to a Request. The comment of each field names the operations for which
// it is set.
type Response struct {
	Rows  []Row  // Read: the rows found, in the order of the keys; Scan: in scan order
	Found []bool // Read: whether each requested key exists
	Count int64  // Scan with CountOnly
	Size  int64  // Scan with Estimate: the bytes of the full keys and the values
	// Sampled is set if Count and Size of a Scan with Estimate are extrapolated from samples.
	Sampled bool
	// Resume is where a Scan continues, or nil if the span is exhausted. In a forward scan it is
	// the first key not returned; in a reverse scan it is the exclusive upper bound of the next
	// page.
	Resume Key
	// Timestamp is the read timestamp of a Read or Scan, or the version that a strong read found.
	// For Commit and Outcome it is the commit timestamp.
	Timestamp Timestamp
	// Since is set for a Read or Scan with Newest. The response is the state at every timestamp
	// from Since to Timestamp. That interval can be empty.
	Since    Timestamp
	Sums     []int64   // Commit without Parts: the result of each WriteAdd, in order
	Outcome  Outcome   // Outcome: can be OutcomeUnknown for AskQuery and AskRead
	Term     Term      // the responding leader's term, for use in the next Commit
	Observed Timestamp // the newest timestamp that the responding node has observed
	Timing   *Timing   // nil unless Request.Trace; must not be modified
	Changes  []Changed // Scan with Feed: in timestamp order, complete up to Timestamp
	// Pending is set if a Read has returned a version that is not committed yet. The whole response is
	// then lost if the leadership ends too early (rule F18).
	Pending bool
	// Revisioned is the response to Request.Revisioned.
	Revisioned *RevisedAnswer
}
