// Package revision is the partition of a revisioned keyspace as its leader sees it: one transaction after the other, each change with the
// next revision, as etcd has them. The node's loop drives one Partition for each replica; it speaks through Sink, never blocks, and drops
// all its state with the term.
//
// What happens to a request:
//
//	kv.Revised ─► Partition.Request
//	                  │
//	   writes ────────┼──────── reads
//	      │                       │
//	   gather         asks the   reads           at the newest committed revision, or at an old one: from history if that has
//	      │           engine      │              the key, else from the engine, once it shows that revision
//	   sequencer      decides in order of arrival, on what the engine had and what history has since
//	      │
//	   largeWrite     in place of the two, if it needs many rows: evaluated off the loop (direct)
//	      │
//	   entry          one command of the log: versions, and rows of leases
//	      │
//	   Committed      the client is answered; feed tells those who wait for changes
//	      │
//	   Applied        the engine shows it; history forgets it
//
// The parts of a leader own their state: history (the revisions of the term, and changes on their way to the engine), sequencer, reads,
// leases (who keeps their time), feed. An evaluation decides one transaction, and has no effect of its own.
// receipts and rebuild.go tell a node the outcome of a write whose response was lost.
// moment.go ties revisions to timestamps, for backups. gaps.go has the revisions that a restore skips.
//
// # Invariants
//
//   - Revisions are dense, except for recorded gaps. The next one is given to what is queued for the log; the log keeps the order, and a later leader
//     begins with what is applied. So at most a tail is lost, and given again.
//   - What the log has are effects: replicas read nothing to apply them.
//   - A decision sees everything that was proposed before. Its answer leaves once all of that is committed.
//   - A read shows the state at one revision, and that is at least the newest one that was committed when it came.
//   - What reveals the state and is no write is answered under the node's lease.
//   - Changes are told when they are committed, in order and whole revisions, and the mark beside them promises nothing more.
//   - A write ID is executed at most once, and never after a query was told "not executed".
//   - A lease lasts for its TTL at least: see leases.
package revision
