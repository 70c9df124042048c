package main

import "github.com/kvd-db/kvd/bench"

// etcdLeader sends requests directly to the leader, as kvd's client does, which saves a forwarding
// hop. By default, etcd's client uses all members round-robin.
var etcdLeader = contender{label: "etcd, its leader asked", side: "etcd", pinned: true}

// cloudPoints measure the cost of round trips, where link delay rather than CPU dominates latency.
var cloudPoints = []point{
	{
		group: groupCloud, name: "cloudput1", title: "puts, 1 worker, 100 B, 8 hash partitions", workload: "put", workers: 1,
		contenders: []contender{etcdAll, etcdLeader, kvdHash},
		verdicts:   []verdict{{text: "put p50, 1 worker", metric: p50MS, of: 2, floor: 0.7, goal: 0.6, atMost: true}},
	},
	{
		group: groupCloud, name: "cloudget1", title: "strong gets, 1 worker, 8 hash partitions", workload: "get", workers: 1,
		contenders: []contender{etcdAll, etcdLeader, kvdHash},
		verdicts:   []verdict{{text: "strong get p50, 1 worker", metric: p50MS, of: 2, atMost: true}},
	},
	{
		group: groupCloud, name: "cloudtx1", title: "transactions that read and write 2 keys of two partitions, 1 worker", workload: "tx", workers: 1,
		contenders: []contender{etcdAll, etcdLeader, kvdCross},
		verdicts:   []verdict{{text: "2-key transaction across two partitions, p50, 1 worker", metric: p50MS, of: 2, floor: 0.7, goal: 0.55, atMost: true}},
	},
	{
		group: groupCloud, name: "cloudtx16", title: "transactions that read and write 2 keys of two partitions, 16 workers", workload: "tx", workers: 16,
		contenders: []contender{etcdAll, kvdCross},
		verdicts:   []verdict{{text: "2-key transactions/s across two partitions, 16 workers", metric: opsPerSecond, of: 1, floor: 2, goal: 2.5}},
	},
	{
		group: groupCloud, name: "cloudview1", title: "read-only transactions of 10 keys over 8 partitions, 1 worker", workload: "tx", workers: 1,
		tx: bench.TxOptions{Keys: 10, Reads: 1},
		contenders: []contender{
			{label: "kvd, one strong get", side: "kvd", space: spaceHash8, workload: "get"},
			{label: "kvd, 10 keys", side: "kvd", space: spaceHash8, across: true},
		},
		verdicts: []verdict{{text: "read-only transaction of 10 keys, p50, 1 worker", metric: p50MS, of: 1, floor: 1.25, goal: 1.05, atMost: true}},
	},
	{
		group: groupCloud, name: "cloudput64", title: "puts, 64 workers, 100 B, 8 hash partitions", workload: "put", workers: 64,
		contenders: []contender{etcdAll, kvdHash},
		verdicts:   []verdict{{text: "puts/s, 64 workers", metric: opsPerSecond, of: 1, floor: 3, goal: 4}},
	},
}

// kvdCross runs transactions that span two partitions.
var kvdCross = contender{label: "kvd", side: "kvd", space: spaceHash8, across: true}
