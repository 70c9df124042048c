// Package sim is kvd's deterministic simulator. It runs the production node code of a whole cluster
// in one goroutine, in virtual time, from one seed.
//
//	                    World: events ordered by (time, sequence), one random source
//	      ┌──────────────────────┬───────────────────────┬─────────────────────┐
//	   machine 1              machine 2               machine 3             clients
//	┌───────────────┐      a clock, disks, and     ┌───────────────┐     workloads, each with
//	│ process, loops│      one process at a time   │ process, loops│     a routing.Session
//	│  inbox ─► node│◄────────── network ─────────►│  inbox ─► node│◄───► requests
//	│  log, applier │   streams can be delayed,    │  log, applier │
//	│  reader pool  │   cut, broken or reordered   │  reader pool  │
//	└──────┬────────┘                              └───────────────┘
//	  wal.MemFS, mvcc.MemFS: keep synced data across a crash; both can fill up,
//	  fail and corrupt bits
//
//	Scenario (faults and traps) ──► World ──► history ──► internal/sim/check ──► Result
//
// Each revisioned keyspace has a separate history, which internal/sim/check/revisioned verifies.
// docs/internals/testing.md follows a bug from its seed to its cause, and shows how to add a
// scenario.
//
// Most scenarios heal all faults before they ask for progress. Those with LastingFaults first make
// faults permanent, except for what a set of nodes with the core's majority needs (fault_lasting.go).
// All work on that set's partitions must then progress, and leaders must stop changing
// (check_lasting.go). Their links are connections that can go through a relay (machine_links.go).
//
// Most scenarios hand each machine its identity. In a few, machines start through package lifecycle
// instead, as in production (machine_host.go). Those named boot have no clients or phases: a script
// operates a site, on which several clusters and copies of them can run at once (site.go).
//
// The prefix of a file's name gives its role:
//
//	machine_   the simulated hardware (clock, CPU, disk, network), and the stand-ins for the
//	           host's goroutines (event loop, log writer, applier, snapshots)
//	client_    the operations that a client can perform, which it records in the history
//	workload_  the sequences of operations that clients run; workload.go has the table of names
//	fault_     random faults, and traps, which are sequences of faults aimed at one design rule
//	check_     the checks that need the World; those that need only the history are in internal/sim/check
//	scenario_  the scenarios of one subject, with the workloads, traps and planted bugs that only
//	           they use; scenario.go has the settings, and scenario_list.go the list
//
// Start with World.live in run.go, which lists the phases of a run. The other files without a
// prefix hold the World and its scheduler, the forming of the cluster (bootstrap.go), the trace,
// the command, and the search for planted bugs (mutants.go).
//
// A seed reproduces a bug completely: the same arguments produce the same events, trace digest and
// output. These rules keep runs deterministic:
//
//   - One goroutine processes one event at a time. Pebble's background goroutines do not affect
//     results (mvcc.Options.Deterministic). Work on the engine runs in coroutines, which the
//     interleaved scenarios suspend in the middle of a read or a commit (machine_threads.go).
//   - All randomness derives from the seed. The raft library reads its election jitter from
//     crypto/rand.Reader, which is replaced while a World runs (entropy.go), so only one World can
//     run at a time.
//   - No code iterates over a map where the order is observable.
//   - Messages are encoded in transit, so nodes share no memory and the codec is tested.
//
// Besides recording the history, the World continuously checks that memory and queues stay within
// their limits (check_limits.go, node.Load), and checks at the end that they have drained.
//
// The World honors the contract between a host and its node (see package node): which completions
// arrive in order, which data a crash loses, and that no event of a dead process reaches its
// successor. Within that contract it is as adversarial as possible. Inputs arrive in any order that
// the streams allow, a process may crash at any step, and clocks drift. Each time a process starts,
// it gets one to three event loops at random, which run and stall independently.
package sim
