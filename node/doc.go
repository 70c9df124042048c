// Package node is one server, or one event loop of a server, as a deterministic machine: events in, effects out.
//
// Node has the events, and the order of what happens at a tick and at the end of a turn. Everything else is done by its
// parts. Each part owns its state, and its fields name the parts that it speaks to; assemble.go puts them together.
//
//	 event.go  Tick Request Admin Receive Stored Applied ReadDone …
//	     │
//	┌────▼──────────────────────────── Node ───────────────────────────────────┐
//	│ loop.go            what all parts share: time, identity, replicas, effects│
//	│                                                                           │
//	│ requests           requests.go       from clients; each gets one answer   │
//	│                    waiting.go        those that wait for a leader         │
//	│ admin              admin.go          from administrators                  │
//	│ remote.inbound     inbound.go        from partitions on other nodes       │
//	│ remote.outbound    outbound.go       to partitions on other nodes         │
//	│ reads.leader       leaderreads.go    under the lease, or by ReadIndex     │
//	│ reads.follower     followerreads.go  of what is closed                    │
//	│                                                                           │
//	│ leading.terms      leadership.go     begins and ends leaderships          │
//	│ leading.proposer   leadership.go     what leaders decide, into the log    │
//	│ leading.changes    changes.go        one replica more, one less           │
//	│ leading.splits     splits.go         one partition becomes two            │
//	│                    keysample.go      at the key that halves its load      │
//	│ draws              draws.go          timestamps from the oracle           │
//	│ closed.sender      closedsender.go   closes timestamps as a leader        │
//	│ closed.receiver    closedreceiver.go what other leaders have closed       │
//	│ applies            applies.go        what is committed, to the engine     │
//	│                                                                           │
//	│ lifecycle          creations.go      replicas are made                    │
//	│                    births.go         or born by a split                   │
//	│                    boot.go           and opened after a restart           │
//	│                    snapshots.go      copied from node to node             │
//	│                    damage.go         stopped when damaged                 │
//	│                    missing.go        or found to be gone                  │
//	│                    tombstones.go     and destroyed                        │
//	│ core.replica       core.go           the core's replica on this node      │
//	│ core.locator       corelocator.go    which node leads the core            │
//	│ core.reports       corereports.go    what the core must know              │
//	│ core.load          loadreports.go    how much there is to do, for whom    │
//	│                    writers.go        and from where partitions are written│
//	│ core.orders        coreorders.go     what the core wants done             │
//	│ maintenance        sizes.go          how much replicas hold               │
//	│                    garbage.go        old versions: how long, and their end│
//	│                    truncation.go     how much log may stand               │
//	│                    checks.go         replicas compared at one index       │
//	│ health             health.go         disks that are full or slow          │
//	└────┬──────────────────────────────────────────────────────────────────────┘
//	     │
//	 effect.go  Sends Appends Applies Reads Replies Snapshots …
//
// A replica (replica.go) is a raft group, a state machine that applies, and the side that decides while this node leads.
// What the deciding side can do is said by interfaces (leader.go). The core implements leader; a partition answers
// clients, too, and its versions are timestamps. Another kind of state machine implements what it can do.
//
// What nobody waits for is deferred (deferred.go; lead.Deferred): it goes together with other work.
//
// Off the loop run Apply (apply.go, applyreplica.go), Read (effect.go), DigestTask and CollectTask. Messages between nodes are in
// message.go, their encoding in wire.go and bulk.go. What falls to which loop of a server is in loops.go.
//
// The real world (host) and the pretend world (sim) drive the same Node. Invariants:
//
//   - A turn is any number of events and then one Flush. Nothing leaves between.
//   - The node starts no goroutine, reads no clock, opens nothing, and draws randomness from its
//     own seeded source only; no map order reaches an effect.
//   - What a replica decides is bound to the term in which it was decided.
//   - A replica is created by the core's order, over keys that it has claimed, or by a split, and by nothing else.
//   - A loop holds the replicas of the partitions that fall to it, and nothing of another loop's; loop 0 has
//     the core and asks other nodes for support.
package node
