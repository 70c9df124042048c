// Package node implements one event loop of a kvd server as a deterministic state machine: it
// consumes events and produces effects. Packages host (production) and sim (simulation) drive the
// same Node. Comments call that driver "the host".
//
// Node defines the events and the order of the steps in a tick and in Flush. All other work is done
// by its components. Each component owns its state, and its fields point to the components that it
// calls. assemble.go wires them together.
//
//	 event.go  Tick Request Admin Receive Stored Applied ReadDone …
//	     │
//	┌────▼──────────────────────────── Node ────────────────────────────────────┐
//	│ loop             loop.go             time, identity, replicas and effects │
//	│                                                                           │
//	│ requests         requests.go         routes client requests               │
//	│                  waiting.go          queues requests without a leader     │
//	│ throttle         throttle.go         delays writes under pressure         │
//	│ space            space.go            rejects writes before disks fill     │
//	│ admin            admin.go            handles admin requests               │
//	│ remote.inbound   inbound.go          requests from other partitions       │
//	│ remote.outbound  outbound.go         requests to other partitions         │
//	│                  slots.go            shares their limits among keyspaces  │
//	│ reads.leader     leaderreads.go      confirmed reads and lease reads      │
//	│ reads.follower   followerreads.go    reads at closed timestamps           │
//	│                                                                           │
//	│ leading.terms    leadership.go       starts and ends leaderships          │
//	│ leading.proposer leadership.go       proposes commands to Raft            │
//	│ leading.changes  changes.go          adds and removes replicas            │
//	│ leading.splits   splits.go           splits partitions                    │
//	│                  keysample.go        picks a split key by load            │
//	│ timestamps       timestamps.go       requests timestamps from the oracle  │
//	│ clientTimestamps clienttimestamps.go serves timestamps to clients         │
//	│ closed.sender    closedsender.go     publishes closed timestamps          │
//	│ closed.receiver  closedreceiver.go   tracks others' closed timestamps     │
//	│ applies          applies.go          schedules committed entries          │
//	│                                                                           │
//	│ lifecycle        creations.go        creates replicas                     │
//	│                  splitreplicas.go    starts replicas created by a split   │
//	│                  merges.go           freezes and merges replicas          │
//	│                  boot.go             reopens replicas after a restart     │
//	│                  snapshots.go        sends and installs replica snapshots │
//	│                  damage.go           stops damaged replicas               │
//	│                  missing.go          detects lost replicas                │
//	│                  tombstones.go       destroys replicas                    │
//	│ core.replica     core.go             the local replica of the core        │
//	│                  pacing.go           paces the batches sent to the oracle │
//	│ core.locator     corelocator.go      finds the core's leader              │
//	│ core.reports     corereports.go      reports replicas to the core         │
//	│ core.problems    problems.go         reports problems to the core         │
//	│ core.load        loadreports.go      reports load to the core             │
//	│                  writers.go          tracks the localities of writers     │
//	│ core.orders      coreorders.go       executes the core's orders           │
//	│ maintenance      sizes.go            accounts for sizes, starts passes    │
//	│                  pass.go             collects and counts one replica      │
//	│                  estimates.go        follows sizes between the passes     │
//	│                  garbage.go          raises the GC thresholds             │
//	│                  truncation.go       truncates the log                    │
//	│                  checks.go           checks replicas for consistency      │
//	│                  comparisons.go      compares them in the background      │
//	│ retention        garbage.go          keyspace settings from the core      │
//	│ expiries         expiries.go         the clock by which keys expire       │
//	│ health           health.go           tracks full and slow disks           │
//	└────┬──────────────────────────────────────────────────────────────────────┘
//	     │
//	 effect.go  Sends Appends Applies Reads Replies Snapshots …
//
// A replica (replica.go) consists of a Raft group, a state machine that applies committed entries,
// and the leader logic that evaluates requests while this node leads the group. The leader logic is
// accessed through the interfaces in leader.go. The core implements leader. A partition also serves
// clients (server), and an ordinary partition versions its data with timestamps (timestamped). A
// new kind of state machine implements the interfaces that apply to it.
//
// Work that no request waits for is deferred and batched with other work (deferred.go,
// lead.Deferred).
//
// Apply (apply.go, applyreplica.go), Read (effect.go), DigestTask and CollectTask run outside the
// event loop. message.go defines the messages between nodes, and wire.go and bulk.go encode them.
// loops.go routes inputs to the event loops of a server.
//
// Invariants:
//
//   - An event-loop iteration is any number of events followed by one Flush. Only Flush returns
//     effects.
//   - A Node starts no goroutine, reads no clock, opens no file or socket, and uses only its own
//     seeded random source. Map iteration order never influences an effect.
//   - A leader's decisions are valid only in the term in which it made them.
//   - A replica is created only by an order from the core, over keys that the node has reserved for
//     it, or by a split or a merge.
//   - An event loop holds only the replicas of the partitions assigned to it. Loop 0 also holds the
//     core's replica and requests support from other nodes.
package node
