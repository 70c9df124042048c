// Command duel measures kvd beside etcd, in one run on one machine: three processes of each,
// the same harness (package bench), the same keys and values, in turns. One point has PostgreSQL
// for its other side, if it is installed: one server of the run's own.
//
//	             ┌─ kvdTarget ────── package client ──► kvd  kvd  kvd     one of the
//	bench.Run ───┼─ etcdTarget ───── clientv3 ────────► etcd etcd etcd    sides runs,
//	             └─ postgresTarget ─ pgx ─────────────► postgres          the others are stopped
//
//	rounds:  etcd kvd etcd kvd etcd kvd ─► medians ─► ratios, beside the floors and goals
//
// What is fair, and why:
//   - Each side runs with its own defaults, fsync on, three nodes and the client on this
//     machine, the data of all on one disk.
//   - PostgreSQL is one node, without replicas, at serializable isolation, with fsync and synchronous_commit on.
//     A transaction is two messages: begin and read, then write (in the order of keys) and commit. It is tried
//     again at SQLSTATE 40001 and 40P01, after the waits of kvd's client. Sequential scans are off: a table as
//     small as the bank's would be read whole for one row, and locked whole.
//   - The side that is not measured is stopped by SIGSTOP, so that its timers cost the other
//     nothing and both keep their caches. Before a turn all dirty pages are written back
//     (sync), so that no side pays for another's; after SIGCONT the turn waits until the
//     side accepts writes to all its partitions again, and then a little longer.
//   - Server CPU is utime+stime of the three processes, and of PostgreSQL's children; it holds where the ops/s of a busy
//     machine do not. "others" is what neither side's processes nor the driver used.
//   - Errors are counted apart, and never folded into a latency.
//
// With -delay D each server and the client has a host of its own (package lab), whose links are late by D one way:
//
//	host1: kvd1 etcd1    host2: kvd2 etcd2    host3: kvd3 etcd3    client: this program
//
// There the other side is not stopped but idle: a cluster that was stopped elects other leaders, and its partitions
// follow them in the middle of what is measured.
//
// Points come in four groups: speed, transactions, cloud, which is about round trips, and door. If none is named, those of
// speed are measured, with -delay those of cloud.
//
// In the group door both sides are asked by etcd's client, over as many connections, for the same things:
//
//	bench.Run ───┬─ doorTarget ── clientv3, one connection for 8 workers ──► etcd etcd etcd
//	  or a trial ┘                                                       └─► kvd  kvd  kvd (--etcd-listen)
//
// Each turn there begins with a compaction of what was before. Large points have clusters of their own, whose data goes
// with them; -scale makes them smaller.
//
// A transaction of etcd is a read at one revision and a put under the condition that nothing has changed since, from the
// start again if something has; its latency and its CPU are those of all attempts. The bank's closure and its audits are the
// same on all sides.
//
// Modes: the duel itself, -failover N (kill -9 of the node that leads, and the gap in the
// writes to each partition), -idle N (what N idle partitions cost), -size GB (a large
// store against a small one, by etcd's client), and -regions DELAYS (what a client waits for beside
// each node of kvd, if each is in a region of its own).
//
// -bad-day puts both sides through slow disks, busy CPUs, lost leaders and restarts:
//
//	situation ─► faultRun (a new cluster, a load for each client) ─► observation ─► checks ─► table
//
// -bounds measures the memory of kvd's nodes under heavy loads, and what deleted data costs.
//
// -baseline BINARY compares two builds of kvd on the points, and -snapshot-cost two kinds of
// snapshots of its client. Both alternate short turns and compare within each pair of them.
// docs/benchmarks.md has the methods.
//
// Everything that is started is stopped, at SIGINT too, and by the kernel if the driver dies; what that cannot
// reach is PostgreSQL's children while they are suspended: SIGCONT lets them end.
package main
