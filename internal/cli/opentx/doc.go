// Package opentx holds the open transaction of a prompt or script. It runs the user's commands in
// the transaction and records them, so that they can be replayed after a conflict.
//
//	          commands ─► View ─► client.Tx, client.Snapshot
//	                       │
//	                       ▼ step: the command and its result
//	open ──Commit: conflict──► failed ──Retry──► replay the steps in a new attempt ──► open
//	  │                          │                      └─ a result differs: failed
//	  └──Commit, Rollback────────┴──Rollback──► ended
//
// Invariants:
//   - A transaction commits only if every result that the user saw still holds. Either it was never
//     replayed, or each replayed step returned the same keys and values as the first time.
//   - A failed command has no effect on the transaction other than its reads.
//   - A failed session accepts only Retry and Rollback. An ended session accepts nothing.
//
// A session is not safe for concurrent use. It prints nothing.
package opentx
