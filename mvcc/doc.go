// Package mvcc stores versioned values in one Pebble database per node, shared by all of the node's
// replicas. It is the only package that imports Pebble.
//
//	                Batch (data and applied index, one atomic write)
//	                  │ Commit does not sync: Pebble's WAL is disabled
//	                  ▼
//	Reader ◄──── memtables ──Flush──► sstables (durable) ◄── IngestSnapshot (ingest and
//	a consistent       │                    │                  excise, durable on return)
//	view (rule D4)     │                    └── FlushedApplied: limit for log truncation
//	                   └── lost in a crash and replayed from the Raft log
//
//	Newest ◄───── version cache: the newest versions of recently read keys, in memory
//	                   and consistent with a Reader (versionCache, rule S11)
//
//	engine key = [kind][bytes][0x00][suffix][suffix length]    (see docs/format.md)
//	  0x01 replica state   0x02 system   0x03 data   0x04 locks   0x05 transaction records
//	  0x06 unversioned rows   0x07 heads of long values   0x08 change lists (see EnableIndexes)
//	  0x09 the lifetime index
//
// Data, locks, records and rows are all keyed by full key (a user key with its keyspace prefix)
// within their kind, so a split or a replica snapshot selects all four with the same span.
//
// The package maintains these invariants:
//   - The data of an applied entry and its applied index and term are in the same batch, so neither
//     is ever durable without the other.
//   - FlushedApplied and FlushedReplicaStates report only state that would survive a crash.
//   - The versions of a key are written in timestamp order. A second write at the same timestamp
//     has the same transaction ID and no effect (rule B4). Only PutResolved may write below newer
//     versions, and never below the GC threshold.
//   - A key has at most one exclusive lock.
//   - A Reader is a point-in-time view. It pins its sstables, so neither ingestion nor garbage
//     collection changes its results.
//   - Every cache returns the same result for a view as Pebble would (rule S17).
//   - Garbage collection removes only versions that are invisible to all reads at or above the GC
//     threshold, and only from the data in which it found them (rule S18).
//   - Reclaim and Defragment only return space to the filesystem and never change a result.
//   - Returned keys and values are copies and never alias Pebble's buffers.
//   - A key or value that cannot be decoded or read from disk causes a Corruption error. It is
//     never served, and the read is not retried.
//
// Flushes and compactions can be paced (Options.Pace). The caller supplies a function that may
// sleep after each block is written, and the store reports the share of a CPU that it needs to keep
// up. Pacing is suspended while a caller waits for the work, and a pause blocks no other operation.
//
// The package does not interpret transactions, choose the GC threshold or keep a clock. It starts
// goroutines only to close a store and to read Pebble's metrics. Pebble runs its own background
// goroutines; Options.Deterministic keeps them from affecting results.
package mvcc
