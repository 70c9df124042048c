// Package backup copies the keyspaces of a cluster into a directory, as of one moment, and back. docs/backup.md has the format.
//
//	Take     take.go     plan.go finds the moment; then each range of keys is copied into files
//	Open     chain.go    checks every byte of a backup and of those that it builds on; merges them
//	Restore  restore.go  targets.go claims keyspaces; load.go writes what they lack and reads it back
//
// manifest.go and file.go are the format, cluster.go is what is asked of the nodes, history.go and import.go deal with revisioned
// keyspaces, jump.go with the revisions and fencing tokens after a restore, expiry.go with keys that expire.
//
// Invariants:
//   - Keys are full keys without the id of the keyspace. Work is divided by ranges of them, never by partitions, which may split.
//   - A file has its name once it is whole and durable. The manifest comes last.
//   - No record is used before the checksum of its block was compared.
//   - A restore writes only keys that are absent, into keyspaces that were empty when it began. It deletes none.
package backup
