// Package wal implements a node's write-ahead log. It stores the Raft logs and hard states of all
// of the node's Raft groups (one per partition) in the same files, so that one fdatasync makes the
// writes of many groups durable.
//
//	Append, Append, ...            one batch: the queued writes of all groups
//	       │ Log.Write             validate, encode, one WriteAt, at most one Sync
//	       ▼
//	┌ segment 7 ────────────────────────────────────────────────────┐
//	│ header │ mark │ opening  │ batch │ batch │ ... │ closing      │
//	│ 4 KiB  │      │ directory│       │       │     │ directory    │
//	└─────────────────────────────────┬─────────────────────────────┘
//	┌ segment 8 ... ┐  spare  spare   │ [record of group 3: state, entries] [record ...]
//	                                  ▼
//	Positions ──► View.Stored      one View per group, owned by an event loop:
//	              View.Entries     index ► (segment, offset), newest entries in a Cache
//
// A segment file is a sequence of frames. A batch frame holds one record per Append. A directory
// frame lists every group with its last sequence number. A mark frame has no body and only records
// the log's progress; it is unrelated to the type Mark.
//
// To read the code, start with Append and Mark (the contents of a write), Log.Write (the write
// path), View (the read path) and replay.go (recovery). docs/format.md specifies the byte layout.
// Comments cite rules S1 to S16 and 43 to 57 of docs/design/storage.md.
//
// # Concurrency
//
// A Log performs I/O and allows one writer at a time. Read, PrepareNext and Stats may run
// concurrently with the writer. View and Cache are deterministic: they do no I/O, take no locks and
// have a single owner. A View reflects only the writes that its owner has processed, so it lags
// behind the log by the writes in flight (rule 47). FS abstracts the filesystem: OSFS is the real
// one, and MemFS, which the simulator uses, can simulate crashes.
//
// # Large appends
//
// A large append need not delay other groups (rule S15). The caller stages it: Staged.Fill writes
// it into the next segment's file on another goroutine while the log continues in the current
// segment, and Log.WriteStaged then adds it to the log. See stage.go. Rule S16 is the counterpart
// for applying a large entry, which is outside this package; see mvcc.Batch.SetPause.
//
// # Invariants
//
//   - Each group's records have consecutive sequence numbers, starting at 1.
//   - A record that changes a group's state (replica, tombstone, low-water mark, install mark or
//     HardState) contains the complete state. A group therefore needs only its newest record with a
//     state and the entries above its low-water mark. View.OldestSegment returns the oldest segment
//     that holds any of these.
//   - Every checksum is seeded with the store ID, segment number and offset, so data written
//     elsewhere or during an earlier use of a recycled file is never valid.
//   - Only zeros follow the end of the log, except for the remains of a crash or a failed write, which
//     are zeroed before the next write. Segments that releases up to 0.6.0 prepared may also hold
//     stale data without valid checksums.
//   - A segment receives writes only after the previous segment is completely durable.
//   - A segment is released only after a durable frame records that it is no longer needed, so a
//     missing file is always detected.
//
// # Recovery
//
// Records are also numbered consecutively across the whole log. Each frame stores the number of its
// first record and the number up to which records were durable when it was written. An invalid
// region between two valid frames is therefore one of three cases:
//
//   - No record is missing. The region held a directory or mark frame, and no group lost data.
//   - Records are missing, and some frame states that they were durable. The log is corrupt.
//   - Records are missing, and no frame states that they were durable. The region is a torn tail if a
//     crash can explain it, which leaves any subset of the unsynced sectors as zeros. The log is
//     truncated there, and the tail is copied to a file. Otherwise the log is corrupt (tail.go).
//
// The end file (endfile.go) stores a lower bound on the end of the log. It is written after the
// first sync of each segment and by Log.Close. A log that ends before this bound has lost its
// newest segments, which may affect every group. An outdated or missing end file is harmless.
//
// An unsynced mark frame follows each sync, so the last batch is declared durable too. Only a power
// loss can remove that frame. Corruption then passes for a torn tail if it looks like one.
//
// Corruption affects only the groups that lost records. Intact records in a corrupt region are
// salvaged individually. A gap in a group's sequence numbers shows that the group lost a record,
// and directories reveal the gaps of groups that have no later record. After the last directory,
// recovery compares the number of missing records with the known gaps. If the gaps account for all
// of them, no other group is affected. Otherwise every group without a later record is assumed to
// have lost data.
//
// A gap is harmless if later records supersede its contents: either a Mark that restarts the
// group's log, or a later state together with entries or a low-water mark that make the missing
// entries unnecessary. Any other group with a gap is damaged, and its replica must be replaced
// (rule 56). Its View is for inspection only, the log rejects its writes until a new replica is
// created, and directories continue to flag it after the corrupt segment is released.
//
// # Limitations
//
// The package starts no goroutines and reads no clock. It never retries a failed sync, returns
// bytes that fail their checksum, merges or reorders writes, or fabricates entries. It does not
// interpret entries or implement Raft.
package wal
