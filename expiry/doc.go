// Package expiry removes keys that have expired. Every node runs a Sweeper, which has the time, the goroutines and the connections; package
// sweep decides.
//
// The client writes a key that expires together with an entry of an index, the keyspace kv.KeyspaceExpiry (kv.Expiry):
//
//	Put(k, WithTTL) ──► one transaction ──┬──► k                      version v
//	                                      └──► entry: k, TTL, due     version v
//
//	every half second, on the node that leads a shard of the index:
//	entries that are due ──► delete k if it still has version v ──► delete the entry
//
// Promises:
//   - A key goes only if its time has passed since its commit, by cluster time without its steps: no clock of a
//     client or of a single node counts (docs/design/time.md).
//   - A key that was written again, by whatever kind of write, is left alone.
//   - A key that was written while its lease ended goes soon after: what ended leases have left is looked at twice.
//   - An entry goes after its key. So a sweeper may end at any point, and several may sweep the same shard.
//   - No more than pageEntries entries of a shard are in memory, and nothing is read that is not due.
//
// Deleted entries stay in the engine as tombstones until they are collected. So a sweeper does not begin at the start of a shard, but a
// little before the place where it ended. What lies further back is found by a look at the whole shard now and then: entries of clients that
// died before they could put them right.
package expiry
