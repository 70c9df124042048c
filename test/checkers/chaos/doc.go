// Package chaos kills and pauses nodes and partitions the network of a real cluster under load. It
// checks that no acknowledged write is lost and that no write is applied twice.
//
//	registers   one writer per key; each value encodes its key and sequence number
//	counters    many clients add 1; no two may receive the same sum
//	chains      compare-and-set from n to n+1; no two clients may win the same step
//	readers     gets and scans; they must see all writes acknowledged before they started,
//	            and never a write that was reported as aborted
//	     │
//	   Load ── Await(n): wait for n more writes ── Verify: compare the cluster with the records
//
// A write is acknowledged, failed or ambiguous. The outcome of an ambiguous write is queried until
// it is known, and that outcome must never change. Every key therefore has exactly one correct
// value at the end.
//
// A second load runs transactions across partitions of several keyspaces:
//
//	lists       appends to lists; internal/sim/check verifies that some serial order explains the reads
//	bank        transfers, and audits that must find the right total at current and past timestamps
//	markers     commits whose client gives up at a random moment; the outcome must become known,
//	            be correct, and apply to both partitions of the marker
//
// This package keeps the records of expected values and chooses the faults. Package cluster manages
// the processes and the network. TestSoak injects random faults for the duration in KVD_SOAK, which
// is 30 seconds by default; ../soak.sh runs it for longer. A failed run prints its seed, its faults
// and the contradicting observations, and keeps the logs.
package chaos
