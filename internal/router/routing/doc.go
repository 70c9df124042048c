// Package routing makes a client's routing and retry decisions: which node gets a request, how each
// reply is handled, and when to give up. It is a deterministic state machine without I/O, so the
// simulator and package router run the same logic.
//
//	        Start                                     ┌────────── Answered ──► Done(response)
//	Op ──────────────► Send(node, request) ───────────┼─ Refused ─┬─ final ──► Done(error)
//	                     ▲           ▲                └─ Lost ────┤
//	                     │           └── Woke ─── Wait(d) ◄───────┤
//	                     └──── Refreshed ──── Refresh(topology) ◄─┘       Ended ──► Done(error), at any time
//
// A Session is one client's view of the cluster: the Map (keys to partitions, partitions to leaders
// and terms) and the newest observed timestamp. A Retrier drives one request through its retries.
// The caller must serialize all access to a Session and its Retriers.
//
// A commit attempt is identified by a transaction ID, its anchor partition (the partition that
// decides the outcome) and the term of that partition's leader. One attempt may be sent several
// times.
//
// Invariants:
//   - Every send of a commit attempt carries the same ID, term and as-of timestamp, so that servers
//     detect duplicates (rules A1, I6). The exception is a send to a partition other than the
//     anchor. It carries term 0, under which nothing is executed, so it only queries the outcome.
//   - A commit gets a new ID only when the old ID can never commit: after StaleTerm from a leader
//     of a later term or Aborted (rule I4), or when every send was rejected and none was lost (a
//     commit with Split that got WrongPartition).
//   - A commit may be sent with Parts. Its reads and writes are divided by partition when the ID is
//     assigned, and every send with that ID has the same parts.
//   - A commit that was aborted because of other transactions (Conflict, TooOld) is not resent,
//     because its reads must be repeated (rule I5).
//   - After a lost response, the request may have been executed. The Retrier then never ends with
//     an error that means "not executed", unless that error is the final outcome of the ID.
//   - A write to a revisioned keyspace is resent only if the previous send was certainly not
//     executed. A node gives the write an ID, and queries its receipt if the response is lost
//     (writeid.go).
//   - A follower read is tried at no more than NearTriesMax nearby replicas, and is then routed to
//     the leader. The caller chooses those replicas (Session.Nearest).
//   - Every backoff is bounded and uses full jitter. The number of retries is unbounded: the caller
//     ends a request at its deadline.
//
// The package never starts a goroutine, reads a clock, uses a global random source, or lets map
// iteration order affect its actions.
package routing
