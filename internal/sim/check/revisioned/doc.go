// Package revised verifies the history that clients of a revisioned keyspace observed
// (kv.RevisionedRequest).
//
//	clients ──► History ─┬─ Ops: each client's requests and responses, with their times
//	                     └─ Log: all changes, as received by a watcher that started at the beginning
//	                          │
//	                          ▼
//	                        model: the state at every revision
//
// A successful write returns its revision, and revisions have no gaps, so the order of writes is
// known and needs no search. Each response is compared with the model at its revision. This covers
// transactions, ranges, counts, watch events and leases. The order must also agree with real time.
//
// A write with an unknown outcome either created a revision that no other write received, or had no
// effect. All values are unique, so the value shows which case applies. The Log comes from the
// keyspace under test and is not trusted: it must have no gaps, and every revision in it must be
// explained by an operation.
//
// Invariants:
//   - Judge is a pure function of the History.
//   - Uncertain cases are decided in favor of the keyspace, so a finding is always a real
//     violation.
package revisioned
