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
// An entry outlives its version, and each deletion is conditional on that version. A sweeper can therefore stop
// at any point, and several can sweep one shard. Package locator finds the entries of a key, and package lookup
// is what clients and tools call.
//
// # What the next release deletes
//
// This folder goes, with the calls into it and every branch for a kv.Topology.LifetimesFrom of 0. Undos and
// exports still need lookup.Provisional, and lookup.Ask with the part of lookup.Find that reads no index.
//
// The rest lies in other packages. It uses their unexported types, or they lie below this one and cannot
// import it:
//   - The file indexed.go in client, internal/cli/undo and internal/backup. Restores keep reading the
//     index of earlier backups.
//   - kv/expiry.go except for the markers of leases, and kv.ExpiryOptions.Final.
//   - Router.ExpiryEntries, internal/server/expiry_service.go and internal/access/expiry.go, with which a user
//     reads and writes entries.
//   - Partition.Retire and adoptions in partition, and the request that ends the index in internal/core. Their
//     log commands must stay readable.
//   - The uses of kv.KeyspaceExpiry for quotas and lost writes in internal/core and internal/node.
//   - The simulator's scenarios with Indexed, and their planted bugs.
package index
