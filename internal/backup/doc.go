// Package backup saves a cluster's keyspaces and users to a directory or to S3, once or
// continuously, and restores them. docs/internals/backup-format.md describes the format, and
// docs/design/backups.md the rules.
//
//	Take     take.go     plan.go chooses the timestamp; each key range is then copied into files
//	Follow   follow.go   tail.go appends the segments that capture.go reads; upkeep.go takes full
//	                     backups, and packs and prunes the log
//	Open     chain.go    checks every byte of a backup and of its bases; replay.go turns a log into
//	                     one more increment, with sort.go; merge.go merges the increments
//	Restore  restore.go  targets.go claims keyspaces; load.go writes missing keys and verifies them;
//	                     rights.go restores users, grants and quotas
//
// manifest.go, file.go, segment.go and layout.go define the format, which writer.go and reader.go
// compress, and encrypt with keys.go. cluster.go sends the requests. history.go and import.go save
// and restore revisioned keyspaces. jump.go advances revisions and fencing tokens after a restore,
// expiry.go handles keys that expire, and requests.go the records of idempotency keys. indexed.go
// serves cluster version 12. lineage.go verifies that the cluster continues a backup's
// history. resume.go finds the point of an interrupted restore, and quota.go makes a restore fit.
// prefix.go limits a restore to a prefix, and replaces the keys under it.
// stamps.go keeps new appends above the restored ones.
// cutoff.go selects the revisions that precede a point, and losses.go reports what is left out.
//
// Invariants:
//   - Keys in a backup are full keys without the keyspace ID. Work is divided by key range, never
//     by partition, because partitions may split.
//   - An object appears only when it is complete and durable. The manifest is written last.
//   - Writing, resuming, packing and pruning never decrypt anything.
//   - No record is used before the checksum of its block has been verified.
//   - A restore writes only absent keys, into keyspaces or a prefix that were empty when it began.
//     It deletes keys only with Options.Replace, and only under Options.Prefix.
package backup
