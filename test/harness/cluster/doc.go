// Package cluster runs real kvd processes for tests, with real disks, ports and signals.
//
//	Start ──► kvd, kvd, kvd          one process per Node, with its data and log under Cluster.Dir
//	            │ ready              Start returns when all nodes are ready
//	            ▼
//	Node.Kill, Pause, Continue,      SIGKILL, SIGSTOP, SIGCONT, SIGTERM; Restart starts a node again
//	     Stop, Restart, Wipe         at the same address, with its data unless it was wiped
//	            │
//	Cluster.CLI, Client              kvcli as a process, and the Go client
//	Cluster.Network                  proxies between and in front of the nodes, which tests can cut
//	NewOnHosts, Cluster.Filter       a host of bench/lab for each node, whose kernel drops packets
//	NewMembers, Member.Launch        etcd, or kvd under that name, with the same command line
//
// The package creates and cleans up processes, ports, proxies and directories. No process outlives
// its test: a cleanup function stops it, and on Linux the kernel does if the test process dies. The
// package makes no assertions about data.
//
// Invariants:
//   - A Node that exits unexpectedly fails the test, and the end of its log is printed.
//   - No wait has a fixed duration. Each wait ends as soon as its condition holds, and has a
//     timeout far longer than a loaded machine needs.
//   - The KVD_* variables of the environment are not passed to a Node or to kvcli.
package cluster
