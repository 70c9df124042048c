package main

import "github.com/kvd-db/kvd/internal/load"

// etcdLeader sends requests directly to the leader, as kvd's client does, which saves a forwarding
// hop. By default, etcd's client uses all members round-robin.
var etcdLeader = contender{label: "etcd, leader only", side: "etcd", pinned: true}

// cloudPoints measure the cost of round trips, where link delay rather than CPU dominates latency.
var cloudPoints = []point{
	{
		group: groupCloud, name: "cloudput1", title: "puts, 1 worker, 100 B, 8 hash partitions", workload: "put", workers: 1,
		contenders:  []contender{etcdAll, etcdLeader, kvdHash},
		comparisons: []comparison{{text: "put p50, 1 worker", metric: p50MS, of: 2}},
	},
	{
		group: groupCloud, name: "cloudget1", title: "linearizable gets, 1 worker, 8 hash partitions", workload: "get", workers: 1,
		contenders:  []contender{etcdAll, etcdLeader, kvdHash},
		comparisons: []comparison{{text: "linearizable get p50, 1 worker", metric: p50MS, of: 2}},
	},
	{
		group: groupCloud, name: "cloudtx1", title: "transactions that read and write 2 keys of two partitions, 1 worker", workload: "tx", workers: 1,
		contenders:  []contender{etcdAll, etcdLeader, kvdCross, kvdCross.spread()},
		comparisons: gatheredAndSpread("p50 in ms of a transaction across two partitions, 1 worker", p50MS, 2, 0),
	},
	{
		group: groupCloud, name: "cloudtx16", title: "transactions that read and write 2 keys of two partitions, 16 workers", workload: "tx", workers: 16,
		contenders:  []contender{etcdAll, kvdCross, kvdCross.spread()},
		comparisons: gatheredAndSpread("transactions/s across two partitions, 16 workers", opsPerSecond, 1, 0),
	},
	{
		group: groupCloud, name: "cloudview1", title: "read-only transactions of 10 keys over 8 partitions, 1 worker", workload: "tx", workers: 1,
		tx: load.TxOptions{Keys: 10, Reads: 1},
		contenders: []contender{
			{label: "kvd, one linearizable get", side: "kvd", space: spaceHash8, workload: "get"},
			{label: "kvd, 10 keys", side: "kvd", space: spaceHash8, across: true},
		},
		comparisons: []comparison{{text: "read-only transaction of 10 keys, p50, 1 worker", metric: p50MS, of: 1}},
	},
	{
		group: groupCloud, name: "cloudput64", title: "puts, 64 workers, 100 B, 8 hash partitions", workload: "put", workers: 64,
		contenders:  []contender{etcdAll, kvdHash},
		comparisons: []comparison{{text: "puts/s, 64 workers", metric: opsPerSecond, of: 1}},
	},
}

// kvdCross runs transactions that span two partitions.
var kvdCross = contender{label: "kvd", side: "kvd", space: spaceHash8, across: true}
