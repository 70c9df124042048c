// Package lifecycle decides whether a process may run as a node: which cluster an empty directory founds
// or joins, and which process stops when directories turn out to be copies or to belong to different
// clusters. docs/design/identity.md states the rules.
//
//	Start ─► found or join ─► survey the peers ─► open the log ─► compare it ─► start the node
//	                                  ▲                                               │
//	                                  └──── a witness refuses the directory ◄──── Supervise
//
// The package is deterministic, but it is sequential code and not an event machine. Everything that
// waits is a method of Task. Several tasks belong to a Process, such as its start, its watchers and
// one for each incoming call, but only one runs at a time, and they take turns only while they wait.
// The host runs them as goroutines under one mutex, and the simulator as coroutines. So the package
// needs no lock, and the simulator can reach every interleaving that production has. In return, code
// must assume after each wait that the store and the Process have changed.
//
//	world.go       the interfaces that the host and the simulator implement
//	process.go     starts the node, and restarts it after a rollback
//	founding.go    founds a cluster; accept.go is the other founders' side
//	joining.go     joins one
//	restoring.go   lets a majority of restored etcd members found one
//	hello.go       asks who is at an address, and responds to that question
//	names.go       names with several IP addresses
//	survey.go      weighs the responses before the start and while the node runs
//	continuity.go  witnesses the logs of the peers; dispute.go acts on a fork
//	duplicate.go   two processes of one node; package peering has the links' part
//	lonecopy.go    calls old copies that have nobody to ask
//	foreign.go     nodes of other clusters
//	address.go     the registry, and nodes that have moved
//	removal.go     removed nodes; rejoin.go has etcd members that were added again
//
// Invariants:
//   - A store that is a member never changes its cluster or its node ID.
//   - A node's log is compared with the memories of the peers that respond before it votes or serves.
//   - A process that must not run exits, and leaves its directory as it is.
package lifecycle
