// Package partition implements the leader of a partition, the unit of replicated data. It serves
// puts, reads, compare-and-sets and transactions. The node's event loop drives one Partition per
// replica. A Partition emits its effects through Sink, never blocks, and discards all its state
// when its term ends (rule A5).
//
// Rule IDs such as A5 refer to docs/design/transactions.md, and c stands for a commit timestamp. A
// put passes through these steps:
//
//	Partition.Request          receives the request from the node
//	    │
//	commits.admit              detects duplicates and checks the term (C1)
//	    │
//	txn.Table.Acquire          latches all keys (C2)
//	    │
//	intents.granted            checks for locks, validates reads, evaluates writes (C3)
//	    │
//	commits.requestTimestamp   only now requests a timestamp from the oracle (B2)
//	    │
//	commits.propose            turns the writes into pending versions, and queues the command
//	    │
//	lead.Proposals.Take        batches all queued commands into one log entry
//	    │
//	commit.Committed           responds to the client (C6); machine.Machine then applies the entry
//	    │                      on every replica
//	    │
//	commit.Applied             removes the pending version, marks the ID as committed
//
// A leader consists of components that each own their state:
//
//	commits    running commits
//	reads      reads that wait for a timestamp or for in-flight writes
//	feeds      change feed requests that wait for a change
//	outcomes   queries for the outcome of a commit
//	claims     revocable locks on the reads of transactions that lose conflicts
//	intents    latching, validation and evaluation of a transaction's local part
//
// They share the services of the term: pending requests, proposals, timestamp requests, the closed
// timestamp, the latch table and the set of seen transaction IDs.
//
// The subpackages are:
//
//	command   encoding of the commands in the log
//	machine   the state machine that applies commands, identically on all replicas
//	view      reads of engine snapshots outside the event loop, including follower reads
//	lead      bookkeeping of pending requests and in-flight proposals
//	limits    request validation
//
// # Transactions over several partitions
//
// These transactions are a separate layer, in the files distributed*.go. The other files use that
// layer only through the interfaces distributedLayer and coordination, which a test enforces. It
// builds on the same latches, evaluation and log. One partition, the anchor, stores the
// transaction's record. Its leader is the coordinator, and the other leaders are participants. In
// two-phase commit they proceed as follows (braces denote log commands):
//
//	coordinator                                     participant
//	  latches its part, then locks it in memory
//	  Prepare ────────────────────────────────────►   latches, validates, logs {prepare}: durable locks
//	  all have acknowledged ◄─────────────────────    (entry committed)
//	  obtains c; logs {record}, the commit point
//	resolver: Resolve(c), until confirmed ────────►   logs {resolve}: locks become versions at c
//	  logs {forget} ◄─────────────────────────────    (entry committed)
//
// If this node leads all participants, it uses parallel commit (rules P1 to P12), which needs only
// one round of consensus before the response:
//
//	coordinator                                     participant
//	  latches its part, then locks it in memory
//	  Prepare, in memory ─────────────────────────►   latches, validates, locks in memory
//	  all have acknowledged ◄─────────────────────
//	  obtains c; logs {stage}: record is STAGING
//	  Stage(c) ───────────────────────────────────►   logs {stage}: durable locks at c
//	  all parts durable: committed ◄──────────────    (entry committed), or "never": a final refusal
//	  logs {decide}: record COMMITTED or deleted
//	resolver: as above
//
// A transaction that writes only its anchor needs neither protocol. The other partitions confirm
// its reads at c, and log nothing (validation).
//
// The layer also consists of components:
//
//	coordinator      commits that are anchored here, until their outcome is in the log
//	resolver         records of committed transactions, until all participants have confirmed
//	participant      the locks of each prepared part, until they are resolved
//	folds            committed add locks, which become versions in timestamp order (F10 to F16)
//	lockedReads      reads that encounter locks, and query their anchors for the outcome
//	recoverer        a new leader's scan for locks and records, and the undecided commits it finds
//	remoteRequests   requests to other partitions, with their timeouts and retries
//
// # Invariants
//
//   - A transaction ID commits at most once, and only in the term that it specifies (A1, A2). An ID
//     is marked as aborted before the abort is reported.
//   - A commit requests its timestamp after validation, while it holds all its latches (B2, K3).
//     The versions of a key are proposed in ascending timestamp order (B4).
//   - A proposed write does not block other writers, which treat it as a version (C5b). Reads wait
//     until it is applied.
//   - The node sends a response that reveals the state of a key only if its leadership is
//     confirmed. This covers reads and failed compare-and-sets (D5).
//   - A durable lock is removed only by a command in this partition's log, and only on the anchor's
//     response (F4).
//   - Every wait and every queue has a limit (Options), and every request receives one response.
package partition
