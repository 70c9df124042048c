// Package txn implements concurrency control for the leader of one partition. It decides which
// commits may proceed and which writes a read must wait for, and it tracks locks and recently seen
// transaction IDs. The package consists of pure data structures. Package partition drives it; it
// has no access to the log, the engine or a clock.
//
// A Guard holds the latches of one request and moves through these states (c is the commit
// timestamp):
//
//	            Acquire          Asked            Propose            Applied
//	idle ───────────────► queued ──────► asked ────────────► pending ────────► done
//	             ▲       (FIFO, all      (c requested,       (c known; later writers
//	             │        or nothing)     not yet known)      see a version)
//	             │         │   │   │
//	             │         │   │   └── Drop: aborted, failed or canceled
//	             │         │   │
//	holder's     │    Wait │   │ Lock                  (or Restore, for locks on disk)
//	Unlock or ───┴─ parked ┘   ▼
//	Applied                  locked ─────► asked ────────────► pending ────────► done
//	                           │   Asked   │      Propose      (keeps locks) Applied
//	                           │           │                    └── Withdraw: aborted by a log entry
//	                           └───────────┴── Unlock: resolved or aborted
//
// The main types, with the rules of docs/design/transactions.md that they implement:
//
//	Table    latches on keys and spans (C2), locks (C2, F2), pending versions (C5b),
//	         and reads that wait for in-flight writes (D2, D3)
//	Seen     sliding window of this term's transaction IDs and their status (I6 to I8)
//	AckSet   participants that have acknowledged (H2 to H5) or confirmed (H7, H8)
//
// A single Table entry per key holds the latch queue, the locks and the pending versions, so a put
// costs three tree operations: find, insert and remove.
//
// Two-phase commit converts latches into locks, which last until the transaction ends. The locks of
// a prepared transaction are also stored on disk, while those of a coordinator's local part exist
// only in memory. The table treats both alike; the caller tells them apart by Guard.Owner.
//
// Latches are granted regardless of locks. After a grant, the caller checks Blocker and calls Wait
// if a lock conflicts. Likewise, an Await ignores keys that are only locked, because another
// partition decides the outcome of those writes. The caller finds such locks with LockOn and
// LocksIn and queries their anchor partitions (rule D8).
//
// Invariants:
//   - A guard either holds all its latches or waits. It waits only for guards that were queued
//     before it, so there is no deadlock and no starvation.
//   - A guard keeps its queue positions only while it waits for latches. Before it waits for a
//     transaction's lock, it leaves all queues (rule F2). A parked guard therefore holds nothing,
//     and wait cycles can form only among locks, where the caller must break them.
//   - Two guards never hold conflicting locks, and no lock is taken that conflicts with a held
//     latch. Once Blocker returns nil for a granted guard, it continues to do so.
//   - No guard requests a timestamp for a key that another guard has locked. A locked key may still
//     have pending versions from earlier writers.
//   - The pending versions of a key have ascending timestamps, and later writers of the key request
//     their timestamps later (rules B4, C5b).
//   - The order in which NextGranted and NextReady return results depends only on the sequence of
//     calls.
//
// All state is volatile and is discarded when the term changes (rule A5). Restore reloads durable
// locks.
package txn
