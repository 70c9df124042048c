// Package load generates load on a key-value store. It reports throughput, latency and errors, and
// verifies that every value it reads was actually written.
//
//	workload: records (ycsb.Stream), bank, tx, list-append, order-entry
//	   ▼
//	  job ─► worker ─► Target (kvd, etcd, memory, ...), or a Transactor for transactions
//	                 │ 1..N, closed loop: an operation starts when the previous one ends
//	                 │       open loop:   operations start on a schedule, regardless of delays
//	                 ▼
//	             recorder (one per worker: HDR histograms, errors by kind)
//	                 ▼ merged at the end
//	              Result ─► JSON, text, HTML;  Compare(A, B);  Ratio: A B A B A B, medians
//	                        Sweep: one run for each rate
//
// Invariants:
//   - A result describes what was scheduled, sent and read, whatever the options asked for. A figure
//     that was not measured is absent from JSON, and a dash in a table.
//   - Latency is recorded only for successful operations. Errors are counted separately, by kind,
//     and more than 1% of them make the run FAILED.
//   - An insert creates a key, also after earlier runs.
//   - In an open loop, response time is measured from the scheduled start, not from the moment a
//     worker became free. This avoids coordinated omission.
//   - Every value encodes its key, its writer and its write time. Every value read is checked, and
//     a single wrong value makes the run INVALID.
//   - The latency of a transaction covers all of its attempts. Attempts, aborts and the audits of
//     the bank workload are counted separately, never as operations.
//   - The list-append workload records its whole history, up to a limit, and checks it with
//     internal/sim/check. A dependency cycle or a lost or duplicated element makes the run INVALID.
//   - Operations that start during the warm-up are excluded from all figures.
//   - Stalls are always visible. The run waits for every operation that started before its end, and
//     the result includes the longest gap between successes.
//
// The package drives a store only through Target, so another module can use it for another store.
// The exception is order-entry, which needs kvd's client (see Native).
// CPU and disk figures are available only on Linux.
package load
