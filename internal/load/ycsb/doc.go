// Package ycsb generates the core workloads A to F of the Yahoo! Cloud Serving Benchmark as streams
// of operations. An operation has a kind, a record and, for a scan, a length. The package defines
// the distributions and record names, and never accesses a database.
//
//	Mix (operation ratios) + Records (existing records) ──► Source ──► one Stream per worker ──► Op, Op, ...
//
//	     read update insert scan rmw   record distribution
//	A    50 % 50 %                     zipfian (scrambled)
//	B    95 %  5 %                     zipfian
//	C   100 %                          zipfian
//	D    95 %         5 %              latest
//	E                 5 %  95 %        zipfian start, length uniform 1..100
//	F    50 %                    50 %  zipfian
//
// The definitions follow the original core workload as of 2026, with theta 0.99. "zipfian" samples
// from 10^10 items and hashes them onto the records, so the hottest record receives 3.8% of the
// requests and can be anywhere in the key range. "zipf" is the textbook Zipf distribution over the
// records themselves, and is much more skewed. A record is a single value, whereas the original has
// ten fields.
//
// Invariants:
//   - As long as no record is inserted, a Stream is determined by its mix, seed and number.
//     Sequential streams share one position.
//   - No operation refers to a record whose insert is still in flight or has failed.
//
// Records is safe for concurrent use. A Stream must be used by only one goroutine.
package ycsb
