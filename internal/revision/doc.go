// Package revision implements the leader of a revisioned keyspace's single partition. The leader
// executes transactions serially and assigns the next revision to each transaction that changes
// data, as etcd does. The node's event loop drives one Partition per replica. A Partition never
// blocks, produces all its effects through Sink, and discards its leader state when the term ends.
//
// A request takes this path:
//
//	kv.RevisionedRequest ─► Partition.Request
//	                  │
//	      ┌── writes ─┴─ reads ─► served from history, or from the engine once
//	      │                       the requested revision is applied
//	   gather      reads ahead from the engine
//	      │
//	   sequencer   evaluates in arrival order, on the gathered rows plus history
//	      │        (largeWrite evaluates off the event loop if many rows are needed)
//	   entry       one log command: key versions and lease rows
//	      │
//	   Committed   the client gets its response; feed notifies watchers
//	      │
//	   Applied     the changes are in the engine; history drops them
//
// Each part of the leader owns its state:
//
//   - history holds the term's revision counters and the changes that are not yet applied.
//   - sequencer orders the writes. It "decides" a transaction by running an evaluation, which has
//     no side effects, and then proposing the resulting changes.
//   - reads holds the reads that wait for a revision to be applied.
//   - counts tracks the growth of ranges, so that a repeated count need not visit their keys.
//   - leases tracks client leases and their expiry.
//   - feed serves requests for changes, on which watches are built.
//   - receipts, with rebuild.go, reports the outcome of a write whose response was lost.
//
// Prepared is the work on a small transaction that is done before it reaches the event loop.
//
// timestamps.go relates revisions to timestamps for backups, and gaps.go handles the revisions that
// a restore skips. Types whose names end in Look are engine reads (see view.Look). Rule numbers
// refer to docs/design/revisions.md.
//
// # Invariants
//
//   - Revisions are consecutive, except for recorded gaps. A revision is assigned when its entry is
//     queued for the log, the log preserves that order, and a new leader starts from the applied
//     state. A leader change can therefore lose only the newest revisions, which are then
//     reassigned.
//   - The log contains effects, not requests, so replicas apply entries without evaluating them.
//   - A transaction observes all earlier proposals, and its response is sent only after those have
//     been committed.
//   - A read returns the state at a single revision. Unless it names an older revision, that is at
//     least the newest revision committed when the read arrived.
//   - A response that reveals state and has no log entry is sent only under the leader's lease.
//   - Changes are reported after they are committed, in order and as whole revisions. The revision
//     in the response never claims more than was delivered.
//   - A write ID is executed at most once, and never after a query has reported it as not executed.
//   - A client lease lasts at least its TTL (see leases).
package revision
