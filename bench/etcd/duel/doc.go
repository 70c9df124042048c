// Command duel compares kvd with etcd in one run on one machine. It starts three processes of each
// and measures them in alternating turns, with the same harness (package bench), keys and values.
// One benchmark point compares kvd with PostgreSQL instead, if it is installed, and starts a
// private server for that.
//
//	             ┌─ kvdTarget ────── package client ──► kvd  kvd  kvd     one side runs
//	bench.Run ───┼─ etcdTarget ───── clientv3 ────────► etcd etcd etcd    while the others
//	             └─ postgresTarget ─ pgx ─────────────► postgres          are suspended
//
//	rounds:  etcd kvd etcd kvd etcd kvd ─► medians ─► ratios, compared with minimums and goals
//
// These rules keep the comparison fair:
//   - Each side runs with its own defaults and with fsync on. The three nodes and the client run on
//     this machine, and all data is on one disk.
//   - PostgreSQL is a single node without replicas, at serializable isolation, with fsync and
//     synchronous_commit on. A transaction takes two messages: begin and read, then write (in key
//     order) and commit. It is retried on SQLSTATE 40001 and 40P01, with the backoff of kvd's
//     client. Sequential scans are disabled, because otherwise the small bank table would be read
//     and locked in full for a single row.
//   - The side that is not being measured is suspended with SIGSTOP, so its timers use no CPU and
//     both sides keep their caches. Dirty pages are synced before each turn, so neither side pays
//     for the other's writes. After SIGCONT, a turn waits until all partitions accept writes again,
//     plus a short delay.
//   - Server CPU is the utime plus stime of the three processes, or of PostgreSQL and its children.
//     It stays meaningful on a busy machine, where ops/s does not. "others" is the CPU time used by
//     neither the servers nor the driver.
//   - Errors are counted separately and never included in a latency.
//
// With -delay D, each server and the client runs on its own simulated host (package lab), and each
// link has a one-way delay of D:
//
//	host1: kvd1 etcd1    host2: kvd2 etcd2    host3: kvd3 etcd3    client: this program
//
// In that mode, the other side stays idle instead of being suspended. A suspended cluster would
// elect new leaders, and its partitions would follow them during the measurement.
//
// The benchmark points form four groups: speed, transactions, cloud (round trips) and door (kvd's
// etcd port). The default group is speed, or cloud with -delay.
//
// In the door group, etcd's client sends the same requests to both sides over the same number of
// connections:
//
//	bench.Run ───┬─ etcdPool ── clientv3, one connection per 8 workers ──► etcd etcd etcd
//	  or a trial ┘                                                       └─► kvd  kvd  kvd (--etcd-listen)
//
// Each turn in that group starts by compacting the earlier history. Large points use separate
// clusters, which are deleted afterward. -scale makes these points smaller.
//
// An etcd transaction reads at one revision, then writes on the condition that nothing has changed
// since, and restarts otherwise. Its latency and CPU time cover all attempts. The bank workload's
// transaction function and audits are the same on all sides.
//
// Other modes:
//   - -failover N kills the leading node with SIGKILL and measures the write gap of each partition.
//   - -idle N measures the cost of N idle partitions.
//   - -size GB compares a large store with a small one, using etcd's client.
//   - -regions DELAYS puts each kvd node in its own region and measures the latency of a client
//     next to each node.
//   - -bad-day subjects both sides to slow disks, busy CPUs, lost leaders and restarts. Each
//     situation is a faultRun with a new cluster and a load per client, whose observations are
//     checked and printed as a table.
//   - -bounds measures the memory of kvd's nodes under heavy load, and the cost of deleted data.
//   - -growth measures how the cost of counts, lists, watches and gets grows with the data.
//   - -baseline BINARY compares two builds of kvd, and -snapshot-cost compares two kinds of client
//     snapshot. Both alternate short turns and compare the turns pairwise.
//
// docs/benchmarks.md describes the methods.
//
// The command stops every process that it started, including on SIGINT, and the kernel stops them
// if the command dies. The exception is PostgreSQL's child processes while they are suspended: send
// them SIGCONT to let them exit.
package main
