// Package core implements the consistent core of a cluster. The core is the state machine of one
// replicated log, the system partition. Its state records the nodes of the cluster, the keyspaces,
// and the location of each partition. Its leader is the timestamp oracle, and directs repair and
// rebalancing.
//
//	              committed entries                         system keys
//	log group ──────────────────────► Machine.Apply ──────────────────────► engine
//	    ▲                                │
//	    │ Propose                        ▼
//	    │             applied state: cluster, nodes, keyspaces, partitions, IDs, oracle bound
//	    │                                │
//	    └─────────── the leader's parts (volatile) ◄── reports, timestamp and admin requests
//
// # The applied state
//
// Machine (machine.go) has the exported methods. state.go defines the applied state, and apply.go
// has the basic commands; each feature keeps its own commands in its file. command.go and keys.go
// encode log entries and system keys, as specified in docs/format.md. The files clock*.go keep
// cluster time, on which the oracle bases its timestamps.
//
// # The parts of the leader
//
// leadership.go creates these parts when a leadership begins, and connects them:
//
//	oracle          oracle.go      allocates timestamps below a replicated upper bound
//	holds           hold.go        limits garbage collection for open snapshots
//	reports         report.go      applies the periodic reports of the nodes
//	nodeTable       nodes.go       liveness and load of nodes; also load.go, grow.go, duty.go
//	partitionTable  partitions.go  the reported leader, size and health of each partition
//	orders          orders.go      tells nodes to create and drop replicas
//	plans           plan.go        runs package placement off the event loop
//	operators       operator.go    moves replicas and leaders, one step at a time
//	splits          split.go       splits partitions; the records are in split_state.go
//	merges          merge.go       merges partitions; see also merge_plan.go and merge_state.go
//	drops           drop.go        drains dropped keyspaces; also unresolved.go, lost_writes.go
//	closings        closing.go     delays requests until a dropped keyspace has stopped serving
//	policies        policy.go      serves users (users.go) and quotas (quota.go) to the nodes
//	roster          roster.go      serves etcd's member API; see also the files roster_*.go
//	versions        version.go     raises the cluster version
//	comparisons     compare.go     compares replicas, and stops those that have diverged
//	eventLog        events.go      records decisions for administrators
//	adminRequests   admin.go       tracks admin requests until they have a reply
//
// status.go and survey.go build the cluster status from these parts.
//
// # Invariants
//
//   - The applied state is a function of the log. Equal log prefixes produce identical system keys,
//     and Load restores the state from those keys. A command that changes nothing writes nothing.
//     Every other command increments the revision by one, starting at 1.
//   - Node, keyspace and partition IDs are never reused.
//   - The core targets 1, 3 or 5 voters, and grows when enough nodes are steadily live (grow.go).
//     It shrinks from 5 to 3 only when nodes are decommissioned (duty.go), or when five voters do
//     not fit the failure domains. An outage never lowers the target for data partitions.
//   - A keyspace with five replicas raises the targets of the core and the internal keyspaces too
//     (replicas.go). A cluster of two nodes has targets of 2 (pair.go). Only etcd's member API
//     lowers a stored target below 3 (roster_state.go).
//   - A registry entry is deleted only if its node was replaced or removed (forget.go).
//   - After every command, the partition records of a keyspace cover it without gaps or overlaps.
//   - A partition has a record or a reserved ID from before its first replica is created until its
//     last reachable replica is deleted. A replica whose partition has neither can therefore be
//     dropped. A record is overwritten only by a higher generation.
//   - No timestamp is granted twice. A leader grants only timestamps below a bound that was applied
//     in its own term, and a new leader starts at or above all earlier bounds.
//   - A GC ceiling that was sent to a node is permanent: no snapshot is ever held below it
//     (hold.go).
//   - A replica is created by an order for the first generation of its descriptor, by a split, by a
//     merge, or empty. A replica ID is never used again.
//   - Volatile state does not outlive a leadership. A new leader rebuilds it from reports.
//   - Orders, operators and commands that may be repeated are idempotent.
//
// The package starts no goroutines, reads no clocks, uses no randomness and stores no user data.
// Package replication decides which entries are committed, and the node checks the leader's lease
// before it sends a Grant.
package core
