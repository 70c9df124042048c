// Package index keeps the TTLs of a cluster at version 12, and stores them with their keys once the cluster
// has reached version 13 (docs/design/expiry.md). Every node runs a Sweeper, which provides the clock,
// goroutines and connections. The decisions are made in package sweep.
//
// A client writes an expiring key together with an entry (kv.Expiry) in the expiry index, which is
// the keyspace kv.KeyspaceExpiry:
//
//	Put(k, WithTTL) ──► one transaction ──┬──► k                      version v
//	                                      └──► entry: k, TTL, due     version v
//
//	every half second, on the node that leads a shard of the index:
//	entries that are due ──► delete k if it still has version v ──► delete the entry
//
// The node also maintains the shard's locators, with which the entries of a key are found. See
// package internal/router/locator.
//
// Guarantees:
//   - A key is deleted only after its TTL has elapsed since its commit. The TTL is measured in
//     cluster time, excluding steps of that clock, so it does not depend on the clock of any client
//     or single node (docs/design/time.md).
//   - A key that has been rewritten, by any kind of write, is not deleted.
//   - A key that is written just as its lease ends is deleted soon afterwards, because the sweeper
//     searches twice for the keys of an ended lease.
//   - An entry outlives its version. A sweeper can therefore stop at any point, and several can
//     sweep the same shard.
//   - A sweep reads only the entries that are due, a page at a time. A sweep.Pruner deletes the others
//     once they are void, so the index follows the number of expiring keys.
//
// Deleted entries remain in the engine as tombstones until they are garbage-collected. To avoid
// scanning them, a sweep starts shortly before the position where the previous one ended. An
// occasional full scan finds entries further back, which were misfiled by clients that crashed
// before they could correct them.
package index
