// Package txn implements concurrency control for the leader of one partition. It consists of pure
// data structures, which package partition drives; it has no access to the log, the engine or a
// clock.
//
// Transactions read without locks, and are validated when they commit. Every commit, Prepare and
// claim is a Guard, and all follow the same path (c is the commit timestamp):
//
//	Acquire ─► latches ─► does a lock or an older ── yes ─► Wait, oldest first;
//	              ▲       waiter conflict?                  wound a younger holder
//	              │              │ no                                │
//	              └──────────────│───────────────────────────────────┘
//	                             │
//	                     validate the reads ── conflict ─► the client retries with the same
//	                             │                         age, and then claims its reads
//	  ┌───────────────┬──────────┴───────┬─────────────────┬────────────────┐
//	uses one      writes one,        writes several    additions        claim
//	partition     reads others       partitions
//	Request c;    Lock; Propose      Lock until the    Lock together    Lock until its
//	Propose at c  at c; the others   outcome;          with other       commit, an older
//	  │           validate without   ReleaseEarly      additions;       request or a timeout,
//	  │           locks: Await at c      │ at c        folded in the    which its client may
//	  └───────────────┼──────────────────┘             order of c       extend
//	      pending version, on which the next writer builds, until Applied
//
// A guard waits only for older guards and for holders that it wounds, so there is no deadlock, and
// the oldest transaction always proceeds.
//
// A transaction that writes a single partition normally takes no shared locks in the others (rules
// K3 to K7). Each of those partitions awaits its in-flight writes up to c, and then checks that the
// keys are unchanged. Such an Await waits only for lower timestamps, so it cannot be part of a
// cycle. If a partition cannot validate the reads in time, the commit starts over with locks.
//
// A claim keeps younger writers away from the keys that a transaction reads (rule F9). Its client
// may extend it, up to kv.ClaimExtendedMax in all, and the guard stays locked meanwhile so that no
// waiter passes. Correctness does not depend on a claim, because the commit is still validated.
//
// The main types, with the rules of docs/design/transactions.md that they implement:
//
//	Table    latches on keys and spans (C2), locks (F2, F10), waiters (F7), pending versions (C5b, C5c),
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
// Latches are granted regardless of locks. After a grant, the caller checks OlderWaiter and
// Blocker, and calls Wait if either finds a conflict. Likewise, an Await ignores keys that are only
// locked, because another partition decides the outcome of those writes. The caller finds such
// locks with LockOn and LocksIn and queries their anchor partitions (rule D8).
//
// Invariants:
//   - A guard either holds all its latches or waits. It waits only for guards that were queued
//     before it, so there is no deadlock and no starvation.
//   - A guard keeps its queue positions only while it waits for latches. Before it waits for a
//     transaction's lock, it leaves all queues (rule F2). Its reservations delay only younger guards,
//     so every wait cycle includes a lock, where the caller must break it.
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
