// Package transfer imports and exports keys in bulk, as a directory tree, JSON or CSV, and verifies
// stored keys against such a source.
//
//	walk / lines ──► items ──► batches by partition ──► workers ──► commit, retried until it is
//	                  │  └────────────────────────────────┤           known to have succeeded
//	                  │ at most BytesInFlight held        └───────► Get and compare (Verify)
//	                  └ skipped: too long, or not a regular file
//
// In a tree, a key is a file's slash-separated path relative to the root, and the value is the
// file's contents.
//
// Invariants:
//   - Memory use is limited to Options.BytesInFlight plus one value per worker.
//   - If several items have the same key, the last one wins. An item starts only after the previous
//     item with that key is known to have finished.
//   - If the response to a write is lost, its outcome is queried by ID before it is resent. It is
//     not resent while the outcome is unknown, so it never overwrites another client's newer write.
//   - Every skipped item is counted and reported.
//   - One dialect applies to a whole file. A field that affects a value is applied, or the file is refused.
//   - Verify reports the first difference in source order, regardless of how the workers are
//     scheduled.
//
// The package prints no messages and deletes nothing.
package transfer
