// Package txn implements concurrency control for the leader of one partition. It consists of pure
// data structures, which package partition drives; it has no access to the log, the engine or a
// clock.
//
// Transactions read without locks, and are validated when they commit. Every commit, Prepare and
// claim is a Guard, and all follow the same path (c is the commit timestamp):
//
//	Acquire ─► latches ─► does a lock or an older waiter conflict? ── yes ─► Wait, oldest first;
//	              ▲                      │ no                                wound a younger holder
//	              └──────────────────────│───────────────────────────────────────┘
//	                          validate the reads ── conflict ─► the client retries with the same
//	                                     │                      age, and then claims its reads
//	     ┌───────────────────┬───────────┴────────────┬─────────────────────────┐
//	one partition      several partitions         additions                   claim
//	Asked, Propose     Lock until the outcome;    Lock together with other    Lock until its commit,
//	at c               HandOn at c                additions; folded in the    an older request or a
//	     │             A partition that is only   order of c                  timeout, which its
//	     │             read takes no guard, but                               client may extend
//	     │             an Await at c
//	     └─────────┬─────────┘
//	     pending version, on which the next writer builds, until Applied
//
// A guard waits only for older guards and for holders that it wounds, so there is no deadlock, and
// the oldest transaction always proceeds. An Await at c waits only for lower timestamps. It
// replaces the shared locks of a transaction that writes a single partition (rules K3 to K7).
//
// The main types, with the rules of docs/design/transactions.md that they implement:
//
//	Table    latches on keys and spans (C2), locks (F2, F10), waiters (F7), pending versions (C5b),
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
// Latches are granted regardless of locks. After a grant, the caller checks Elder and Blocker, and
// calls Wait if either finds a conflict. Likewise, an Await ignores keys that are only locked,
// because another partition decides the outcome of those writes. The caller finds such locks with
// LockOn and LocksIn and queries their anchor partitions (rule D8).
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
