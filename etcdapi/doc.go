// Package etcdapi speaks etcd's gRPC API, version 3, for one revisioned keyspace.
//
//	etcd's clients ─► gRPC ─► checks ─► protocol buffers to kv.Revised ─► Store ─► the keyspace's leader
//	                 (etcd's texts)    (service by service)
//
// Store is all that it knows of the cluster. It keeps nothing that is not in there.
//
// Invariants:
//   - What etcd refuses before it does anything is refused here, with the same code and text.
//   - Each question for a user, its answer, and each event of a watch is checked against the newest grants (access.go).
//   - A write is sent to the store once. What became of one whose answer is lost, nobody says.
//   - Without a leader, only reads that etcd serves from a member's own state come from the replica (replica.go).
//   - Every answer has a header whose cluster, member, revision and term are not zero.
//
// Only cmd/kvd imports it, in one file: without both, kvd is complete and needs nothing of etcd.
package etcdapi
