// Command compare compares kvd with etcd and PostgreSQL on one machine. It starts the servers, and
// measures them in alternating turns with the same harness (package load), keys and values.
// bench/etcd/README.md describes the commands and the method.
//
//	             ┌─ kvdTarget ────── package client ──► kvd start
//	load.Run ────┼─ etcdTarget ───── clientv3 ────────► etcd
//	or a trial   ├─ etcdPool ─────── many clientv3 ───► etcd, or kvd etcd
//	             └─ postgresTarget ─ pgx ─────────────► postgres
//
// The code uses these terms:
//   - A side is a system under comparison. kvd has one cluster for each variant of its settings.
//   - A point is a benchmark case. It runs a workload of package load, or a trial, which is a
//     function that takes its own measurements.
//   - A contender is a cluster together with a way of using it. Each contender of a point has one
//     turn per round.
//   - A comparison is the ratio of one metric between two contenders.
//   - A mode, such as -bad-day, replaces the comparison of points. Its files are named after it.
//   - A subject is a system together with a client, in the mode -overload. A flood is its load.
//   - A contest is a row of the modes -contention and -orders, and its entrants take the turns.
//
// The command stops every process that it started, including on SIGINT, and the kernel stops them
// if the command dies. The exception is PostgreSQL's child processes while they are suspended: send
// them SIGCONT to let them exit.
package main
