// Package host runs a node in a real process. It owns the goroutines, sockets, disk and clock,
// which the deterministic packages must not touch, and it drives the node's event loops. Each loop
// owns one node.Node; there is one loop unless --loops asks for more.
//
//	clients ──Submit──►┌───────┐ one swap per    ┌──────────────┐
//	peers ──receive───►│ inbox │────────────────►│ loop         │ owns node.Node
//	completions ──────►└───────┘ iteration       │ events,Flush │
//	                                             └──────┬───────┘ effects
//	     ┌──────────────┬──────────────┬────────────────┼──────────────┬─────────────┐
//	     ▼              ▼              ▼                ▼              ▼             ▼
//	disk: one log    applier: per   readers: a     peers: one     snapshots:    responses
//	write and one    loop, a batch  small pool;    link per       separate      to clients
//	sync for all     of all its     responds under node pair and  connections,
//	queued appends   queued entries the lease      direction      rate limited
//	     └─────Stored────┴──Applied─────┴──ReadDone──────┴──PeerLost────┴──Snapshot… ─► inbox
//
// A read of a few keys whose newest versions are cached runs in the loop instead of the reader pool
// (loop.startReads). If the loop cannot respond directly, it returns the result to the node in the
// next iteration, which starts immediately. Entries that a follower applies wake no goroutine: they
// wait for a tick or for more urgent work. Scans and the engine's flushes and compactions are
// throttled when CPUs are scarce (pacing.go).
//
// The rest of the package:
//   - host.go and running.go start and stop the node.
//   - Package datadir locks the data directory and stores the node's identity.
//   - lifecycle.go, task.go, nodeparts.go and gate.go run package lifecycle, which founds or joins a
//     cluster, and stops a node whose directory is a copy or belongs to another cluster.
//   - names.go stores the results of name lookups for the next start.
//   - Package link carries messages between nodes, and snapshots.go transfers replica snapshots.
//   - tunnels.go relays that traffic around broken links, and relay.go relays clients.
//   - mux serves several protocols on one port; conns.go and refusals.go limit its connections.
//   - tls.go reloads certificates, and http.go serves the admin port.
//   - loops.go routes inputs among the loops, and applylane.go applies each loop's entries. A large
//     entry yields to other partitions there, and a large append does so in staging.go.
//   - fanout.go serves a request that covers several of this node's partitions.
//   - requests.go bounds the requests in flight, readmeter.go the memory of reads, and quotas.go the
//     size of keyspaces.
//   - lastknown.go and inspect.go describe the cluster during an outage, and recover.go applies a
//     recovery plan to a stopped node.
//   - ready.go decides whether this node is ready, so that the next node may be stopped.
//   - requestmetrics.go and slow.go record every response.
//
// Invariants:
//   - Only the loop's goroutine calls its node.Node. Other goroutines use the loop's inbox, which
//     costs one lock per batch and one wake-up per iteration. Each loop has its own inbox, and
//     loops.go routes every input to the loop that owns its partition.
//   - A loop never waits for another loop; messages between loops go through their inboxes. While a
//     loop is stalled, the node stops requesting support, so that it loses its leaderships (L9).
//   - A loop reads the clock after it has taken the inputs of an iteration. An earlier reading
//     could hide a pause of the process from a lease check (L17).
//   - Log writes are performed and reported in order. A failed sync terminates the process, because
//     the page cache can no longer be trusted (rule 57).
//   - The new incarnation is durable before the node is created, and the node never receives the
//     completion of work that an earlier incarnation started (rules 46 and 52).
//   - All messages delivered from a peer's older link precede those from its newer link, so a
//     message from an earlier incarnation never follows one from the current incarnation.
//   - Only the goroutine that holds life.mu calls the lifecycle.Process, and it releases the mutex
//     whenever it waits. Its tasks therefore interleave as they do in the simulator.
//   - Every goroutine has an owner that waits for it in Close. Every queue is bounded; excess work
//     is rejected with a typed error, or dropped as a network would drop it.
//
// This package makes no decision about data or membership. Those rules are implemented in the packages
// lifecycle, peering and node, which the simulator runs too. It does decide what load to admit and when
// the node is ready, and only tests on real processes cover that.
package host
