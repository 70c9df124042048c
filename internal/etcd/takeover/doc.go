// Package takeover takes over the data directories of a stopped etcd cluster.
// docs/etcd/migrating.md describes the procedure.
//
//	Open    reads the member's database and log (member.go, raftlog.go, snapshot.go, tail.go)
//	Agree   compares all members before a cluster is formed, and picks the importer (agree.go)
//	Finish  imports the database, or waits for the importer (finish.go)
//	Retire  replaces the outdated database with a notice (retire.go)
//
// Survey is the dry run (survey.go).
//
// Invariants:
//   - etcd's files are only read until Retire, which deletes nothing.
//   - A node with a database that was not imported never joins a running cluster.
//   - A cluster is formed only if the importer's database has every write that any member may have
//     acknowledged.
//   - No node serves the keyspace until the last page of the import is applied. Until then the
//     importer may start again from the first page.
//   - A node refuses to start if etcd's database has changed since the decision, because kvd's
//     store then lacks those changes.
package takeover
