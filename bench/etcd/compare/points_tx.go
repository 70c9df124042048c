package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/load"
)

// staleReads is the staleness of reads that any replica may serve.
const staleReads = 5 * time.Second

// transactionPoints returns the points of the transactions group. An etcd transaction follows the
// usual pattern: read the keys, write them on the condition that none has changed, and restart
// otherwise. etcd counts as a single partition.
func transactionPoints() []point {
	all := []point{
		{
			name: "tx2one", title: "transactions that read and write 2 keys of one partition, 16 workers", workload: "tx", workers: 16,
			contenders:  []contender{etcdAll, kvdHash},
			comparisons: []comparison{{text: "transactions/s in one partition, 16 workers", metric: opsPerSecond, of: 1}},
		},
		{
			name: "tx2cross", title: "transactions that read and write 2 keys of two partitions, 16 workers", workload: "tx", workers: 16, longer: 4,
			contenders: []contender{
				etcdAll,
				kvdCross, kvdCross.spread(),
				{label: "kvd, one partition", side: "kvd", space: spaceHash8},
			},
			comparisons: append(gatheredAndSpread("transactions/s across two partitions, 16 workers", opsPerSecond, 1, 0),
				comparison{text: "server CPU of a transaction, two partitions against one, gathered", metric: serverCPUMicros, of: 1, to: 3}),
		},
		{
			name: "view10", title: "read-only transactions of 10 keys over 8 partitions, 64 workers", workload: "tx", workers: 64,
			tx:          load.TxOptions{Keys: 10, Reads: 1},
			contenders:  []contender{etcdAll, kvdCross, kvdCross.spread()},
			comparisons: gatheredAndSpread("read-only transactions/s of 10 keys, 64 workers", opsPerSecond, 1, 0),
		},
		{
			name: "follower64", title: "gets at any replica, 64 workers: kvd's state 5 s ago, etcd's serializable gets", workload: "get", workers: 64,
			contenders: []contender{
				{label: "etcd, serializable", side: "etcd", stale: staleReads},
				{label: "kvd, stale by 5 s", side: "kvd", space: spaceHash8, stale: staleReads},
			},
			comparisons: []comparison{{text: "stale gets/s at any replica, 64 workers", metric: opsPerSecond, of: 1}},
		},
		{
			name: "bank100", title: "bank: transfers between 100 accounts, 64 workers, with concurrent audits; PostgreSQL: two standbys, serializable", workload: workloadBank, workers: 64,
			contenders: []contender{postgres, kvdHash, kvdHash.spread(), kvdWhole},
			comparisons: slices.Concat(
				[]comparison{{text: "transfers/s, 100 accounts, one partition", metric: opsPerSecond, of: 3}},
				gatheredAndSpread("transfers/s, 100 accounts", opsPerSecond, 1, 0),
				gatheredAndSpread("transfer p99 in ms, 100 accounts", p99MS, 1, 0),
			),
		},
		hotAccounts(),
		{
			name: "watched", title: "50 puts a second beside one watcher of all keys, 64 hash partitions against 2", workload: "put", workers: 2, rate: 50,
			contenders: []contender{
				{label: "kvd, 2 partitions", side: "kvd", space: spaceHash2, watchers: 1},
				{label: "kvd, 64 partitions", side: "kvd", space: spaceHash64, watchers: 1},
			},
			comparisons: []comparison{{text: "server CPU of a watched commit, 64 partitions against 2", metric: serverCPUMicros, of: 1}},
		},
		besideSnapshots("putsbesidescan", "puts, 64 workers", 0),
		besideSnapshots("ratedbesidescan", fmt.Sprintf("%d puts a second", besideRate), besideRate),
	}
	for _, letter := range "abcdef" {
		// Workload E scans, so it uses range partitions, which keep keys in order.
		kvd := kvdHash
		if letter == 'e' {
			kvd.space = spaceRange8
		}
		all = append(all, point{
			name: fmt.Sprintf("ycsb-%c", letter), title: fmt.Sprintf("YCSB %c, 64 workers, 100 B, keys in order", letter-'a'+'A'),
			workload: fmt.Sprintf("ycsb-%c", letter), workers: 64,
			contenders:  []contender{etcdAll, kvd},
			comparisons: []comparison{{text: fmt.Sprintf("YCSB %c operations/s, 64 workers", letter-'a'+'A'), metric: opsPerSecond, of: 1}},
		})
	}
	for i := range all {
		all[i].group = groupTransactions
	}
	return all
}

// hotAccounts compares transfers that read their accounts, and transfers that do not, with the same
// kind in PostgreSQL.
func hotAccounts() point {
	unread := contender{label: "kvd, no read", side: "kvd", space: spaceHash8, unread: true}
	adder := contender{label: "kvd, one Adder", side: "kvd", space: spaceHash8, unread: true, adders: 1}
	return point{
		name: "bank5", title: "bank: transfers between 5 accounts, 16 workers, with concurrent audits", workload: workloadBank, workers: 16, accounts: 5,
		contenders: []contender{
			postgres, kvdHash, kvdHash.spread(),
			{label: "postgres, no read", side: "postgres", variant: variantStandbys, unread: true},
			unread, unread.spread(), adder, adder.spread(),
			{label: "kvd, four Adders", side: "kvd", space: spaceHash8, unread: true, adders: 4},
			{label: "kvd, no read, 1 partition", side: "kvd", space: spaceHash1, unread: true},
			kvdWhole,
		},
		comparisons: slices.Concat(
			[]comparison{{text: "transfers/s, 5 accounts, one partition", metric: opsPerSecond, of: 10}},
			gatheredAndSpread("transfers/s, 5 accounts", opsPerSecond, 1, 0),
			gatheredAndSpread("transfers/s, 5 accounts, `AddIf`", opsPerSecond, 4, 3),
			gatheredAndSpread("transfers/s, 5 accounts, one `Adder`", opsPerSecond, 6, 3),
			[]comparison{
				{text: "transfers/s, 5 accounts, four `Adder`s, gathered", metric: opsPerSecond, of: 8, to: 3},
				{text: "transfers/s, 5 accounts, `AddIf`, one partition", metric: opsPerSecond, of: 9, to: 3},
			},
		),
	}
}

// gatheredAndSpread returns a comparison for each placement of leaders. The contender with spread
// leaders must directly follow the one with gathered leaders.
func gatheredAndSpread(text string, m metric, gathered, to int) []comparison {
	return []comparison{
		{text: text + ", gathered", metric: m, of: gathered, to: to},
		{text: text + ", spread", metric: m, of: gathered + 1, to: to},
	}
}

// besideRate is a write rate, per second, that does not saturate two CPUs.
const besideRate = 10_000

// besideSnapshots returns a point that measures how full snapshot scans affect concurrent writes.
func besideSnapshots(name, what string, rate float64) point {
	return point{
		name: name, title: what + ", 100 B, 8 hash partitions, beside snapshots of the whole keyspace (rounds six times as long)",
		workload: "put", workers: 64, longer: 6, rate: rate,
		contenders: []contender{
			{label: "kvd, alone", side: "kvd", space: spaceHash8},
			{label: "kvd, with snapshots", side: "kvd", space: spaceHash8, snapshots: 1},
		},
		comparisons: []comparison{{text: "p99 of " + what + " beside snapshots of the whole keyspace, against alone", metric: p99MS, of: 1}},
	}
}

// txOptions returns the transaction options for a contender.
func (p point) txOptions(c contender) load.TxOptions {
	o := p.tx
	if c.across {
		o.Cross = 1
	}
	return o
}
