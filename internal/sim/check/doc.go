// Package check verifies the histories that clients observed. It does not depend on how a history
// was produced.
//
//	clients ──► History ──┬──► Serial   replays every read in timestamp order against the versions
//	                      │             that the replicas hold (the Ledger), and checks that
//	replicas ─► Ledger ───┘             timestamps agree with real time across all keys
//	                      ├──► Refusals justifies failed conditions, bounds and sums in that order
//	                      ├──► Cursors  a scan of appended keys omits none below its last; no timestamps
//	                      ├──► Zones    registers with unique values; exact, n log n, no timestamps
//	                      ├──► Linear   linearizability of each key, using porcupine; no timestamps
//	                      ├──► Counters, Sets, Totals, Bank, Twins, Ring, Predicates, Sideband:
//	                      │             simple invariants of specific workloads
//	transactions ─────────┴──► Lists    append-only lists: derives the order of appends from the
//	                                    reads, and classifies dependency cycles (as in Elle)
//
// Package revised checks the histories of revisioned keyspaces.
//
// Serial is the strongest check. It detects lost and duplicated writes, rejected writes that were
// applied anyway, partial transactions, stale reads, forks between keys and phantoms. It assumes
// that timestamps give the order that the system promises. Zones, Linear and Lists rely only on
// values and real time, so they also detect bugs whose timestamps are consistent. Lists checks
// whole transactions, and reports violations under the standard names of the anomalies.
//
// Invariants:
//   - A check is a pure function of the history, and returns its findings in history order.
//   - A finding identifies the operations that contradict each other.
package check
