// Package backup saves a consistent snapshot of a cluster's keyspaces to a directory, and restores
// it. docs/backup.md describes the format.
//
//	Take     take.go     plan.go chooses the timestamp; each key range is then copied into files
//	Open     chain.go    checks every byte of a backup and of its bases, and merges them
//	Restore  restore.go  targets.go claims keyspaces; load.go writes missing keys and verifies them
//
// manifest.go and file.go define the format, and cluster.go sends the requests. history.go and
// import.go save and restore revisioned keyspaces. jump.go advances revisions and fencing tokens
// after a restore, and expiry.go handles keys that expire.
//
// Invariants:
//   - Keys in a backup are full keys without the keyspace ID. Work is divided by key range, never
//     by partition, because partitions may split.
//   - A file gets its final name only when it is complete and durable. The manifest is written
//     last.
//   - No record is used before the checksum of its block has been verified.
//   - A restore writes only absent keys, into keyspaces that were empty when it began. It never
//     deletes a key.
package backup
