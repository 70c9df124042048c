// Package kvtest runs kvd clusters inside Go tests and injects failures into them. The nodes run in
// the test's process, with real disks and network connections.
//
//	cluster := kvtest.NewCluster(t, 3)
//	c := cluster.Client()
//	cluster.Kill(0)
//	_, err := c.Put(ctx, key, value) // succeeds without node 0
//
// Every node has a proxy with a fixed address, through which clients and other nodes reach it:
//
//	client, other nodes ──► proxy (fixed address; can be cut) ──► node (new port on each start)
//	node ──► dial (can be cut) ──► the other nodes' proxies
//
// Guarantees:
//   - NewServer and NewCluster return once the cluster accepts requests. The cluster is shut down
//     when the test ends.
//   - A killed node restarts with all the writes it had acknowledged.
//   - Only failures that can occur in production are injected. FailNextCommit fails a commit either
//     before its commit point, so that it has no effect, or after it, so that only the response is
//     lost.
//   - Time passes normally, except that Advance moves the clocks of all nodes forward together.
//
// Nodes are identified by their index, starting at 0. A call that fails also fails the test. A
// Cluster is not safe for concurrent use, but its clients are.
package kvtest
