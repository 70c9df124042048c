// Package replication makes the replicas of a partition agree on one log. It wraps one
// go.etcd.io/raft RawNode per replica and adds the parts that the library leaves to its user:
// liveness tracking per pair of nodes instead of per group, leader leases, quiescence of idle
// groups, ordering of log writes, snapshots and membership changes.
//
//	node ──Tick, Receive, Propose, Stored, Applied──►┌─────────────── Set ───────────────┐
//	                                                 │ Support   promises between nodes  │
//	                                                 │ Group 1   Raft, binding, lease    │
//	node ◄──Env: Send, Append, Apply, Changed────────│ Group 2   …                       │
//	                                                 └───────────────────────────────────┘
//
// A Set holds all Raft groups of one event loop; most nodes run a single loop. It is a
// deterministic state machine: time, randomness and all side effects go through Env. It never
// starts a goroutine, opens a file or socket, or reads a clock.
//
// A Group connects Raft to parts that have their own state: the log (append.go), the election
// (campaign.go), and a leader's lease, confirmation, append filter and transfer (leader.go).
//
// Comments cite the rules of docs/design/liveness.md (such as L19) and of docs/design/storage.md
// (43 to 57). In summary:
//
//   - Node X sends a heartbeat to node Y, and Y responds with a promise of support that lasts for
//     SupportDuration (Support). While the promise is active, every replica on Y that follows a
//     leader on X is bound: it does not vote or campaign, and it is not ticked. An uninterrupted
//     series of promises is called an epoch. If Y has several event loops, each loop promises for
//     its own replicas.
//   - A leader's lease lasts as long as the promises from a quorum of its voters (lease.go). A
//     voter counts only if it has acknowledged this leader in the current term and the current
//     epoch.
//   - A leader serves a read once a quorum has stated, after the read arrived, that those epochs
//     still last (confirm.go). That needs no clock, and one exchange between two nodes confirms
//     all their groups (rounds.go). Reads rely on the lease only with Options.Leases.
//   - A leader whose followers are fully caught up goes to sleep (sleep.go): it is not ticked and
//     sends no messages. A busy leader sends entries at once only to its quorum (thrift.go).
//   - Disk health (health.go), a lagging applier (backlog.go), delayed heartbeats (grace.go),
//     unreachable nodes (reach.go) and lost packets (loss.go) affect when a leadership transfer or an
//     election starts. They never affect when a lease expires.
//   - The responses to a log write are delivered in order, and only after that write and all
//     earlier writes of its group are durable (append.go).
//
// The consensus protocol is Raft (Ongaro, "Consensus: Bridging Theory and Practice", 2014) as
// implemented by raft v3.7. The leases follow the idea of store liveness.
package replication
