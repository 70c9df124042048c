package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/internal/load"
)

// point is a benchmark case: a workload, and the contenders that run it in turns.
type point struct {
	name     string
	group    string // one of groups
	title    string
	workload string // name of a workload in package load
	workers  int
	oneKey   bool // all operations on one key
	// longer multiplies the length of a round; 0 means 1. If contenders share servers and turns are
	// short, the writes of one contender are flushed and compacted during the other's turn.
	longer      int
	rate        float64        // open-loop operations per second; 0 means a closed loop
	keys        int            // limit on the loaded keys to use; 0 means all
	valueBytes  int            // 0 means 100
	trial       trial          // runs instead of a workload
	accounts    int            // for the bank workload; 0 means 100
	objects     int            // number of objects for a trial, each of valueBytes
	dedicated   bool           // the point has its own clusters
	absent      bool           // gets ask for keys that do not exist
	memory      int64          // limit for each server in bytes, including the page cache; 0 means none
	tx          load.TxOptions // for the tx workload
	contenders  []contender
	comparisons []comparison
}

// contender is a side together with a way of using it. The first contender of a point is the
// reference for the ratios in its table.
type contender struct {
	label     string
	side      string
	variant   variant // how the servers are started
	space     string
	pinned    bool          // send all requests to the leader
	scanners  int           // background workers that scan ranges
	scanRows  int           // the rows of each range; 0 means the constant scanRows
	snapshots int           // background workers that scan a snapshot of the whole keyspace
	across    bool          // transactions are spread over all partitions
	workload  string        // overrides the point's workload
	stale     time.Duration // staleness of reads; 0 reads the latest state
	// connections is the number of etcd client connections, whether the server is etcd or kvd. If it
	// is 0, each side uses its native client.
	connections int
	guarded     bool // puts are conditional on the key's revision
	watchers    int  // background watchers of all keys
	unread      bool // transfers do not read the accounts
	adders      int  // number of client.Adders for such transfers
	lazy        bool // kvd's client has WithLazySnapshots
	leases      int  // background leases, each renewed once per second
}

// cluster returns the name of the cluster that the contender uses.
func (c contender) cluster() string { return c.variant.cluster(c.side) }

// place returns the keyspace name, qualified by the cluster.
func (c contender) place() string { return strings.Trim(c.cluster()+"/"+c.space, "/") }

// spread returns the same contender on a cluster whose leaders are spread over the nodes.
func (c contender) spread() contender {
	c.label, c.variant = c.label+", spread", variantSpread
	return c
}

// comparison is the ratio of a metric between two contenders of a point.
type comparison struct {
	text   string
	metric metric
	of, to int // indexes of the contenders
}

// workloadBank names the bank workload of package load, which loads its own records.
const workloadBank = "bank"

// auditEvery paces the bank's auditor, so that it is the same load for every system.
const auditEvery = 20 * time.Millisecond

// scanRows is the number of rows in a background scan.
const scanRows = 10_000

var (
	etcdAll  = contender{label: "etcd", side: "etcd"}
	postgres = contender{label: "postgres", side: "postgres", variant: variantStandbys}
	kvdHash  = contender{label: "kvd", side: "kvd", space: spaceHash8}
	// kvdWhole has one partition, like a default range keyspace on three nodes.
	kvdWhole = contender{label: "kvd, 1 partition", side: "kvd", space: spaceHash1}
)

// The groups of points. The default is speed, or cloud if links are delayed.
const (
	groupSpeed        = "speed"
	groupScans        = "scans"
	groupTransactions = "transactions"
	groupCloud        = "cloud"
	groupEtcd         = "etcd"
	groupLarge        = "large"
	groupCosts        = "costs"
)

var groups = []string{groupSpeed, groupTransactions, groupCloud, groupEtcd, groupScans, groupLarge, groupCosts}

// points lists all points in report order.
var points = slices.Concat(speedPoints, transactionPoints(), cloudPoints, etcdPoints(), scanPoints, largePoints(), costPoints)

var speedPoints = []point{
	{
		group: groupSpeed, name: "put64", title: "puts, 64 workers, 100 B, 8 hash partitions", workload: "put", workers: 64,
		contenders:  []contender{etcdAll, kvdHash},
		comparisons: []comparison{{text: "puts/s, 64 workers", metric: opsPerSecond, of: 1}},
	},
	{
		group: groupSpeed, name: "put256", title: "puts, 256 workers, 100 B, 8 hash partitions", workload: "put", workers: 256,
		contenders:  []contender{etcdAll, kvdHash},
		comparisons: []comparison{{text: "puts/s, 256 workers", metric: opsPerSecond, of: 1}},
	},
	{
		group: groupSpeed, name: "put1", title: "puts, 1 worker, 100 B, 8 hash partitions", workload: "put", workers: 1,
		contenders:  []contender{etcdAll, kvdHash},
		comparisons: []comparison{{text: "put p50 in ms, 1 worker", metric: p50MS, of: 1}},
	},
	{
		group: groupSpeed, name: "onekey", title: "puts to one key, 64 workers, 100 B", workload: "put", workers: 64, oneKey: true,
		contenders:  []contender{etcdAll, kvdHash},
		comparisons: []comparison{{text: "puts/s to one key, 64 workers", metric: opsPerSecond, of: 1}},
	},
	{
		group: groupSpeed, name: "put1scan", title: "puts, 1 worker, while the same node serves scans of 10,000 rows", workload: "put", workers: 1,
		contenders: []contender{
			{label: "etcd, alone", side: "etcd", pinned: true},
			{label: "etcd, with scans", side: "etcd", pinned: true, scanners: 1},
			{label: "kvd, alone", side: "kvd", space: spaceHash1, pinned: true},
			{label: "kvd, with scans", side: "kvd", space: spaceHash1, pinned: true, scanners: 1},
		},
		comparisons: []comparison{{
			text: "put p50 in ms, 1 worker, with scans of 10,000 rows on the same node, against alone", metric: p50MS,
			of: 3, to: 2,
		}},
	},
	{
		group: groupSpeed, name: "partitions", title: "puts, 256 workers, 100 B, 16 hash partitions against 1 (rounds four times as long)", workload: "put", workers: 256, longer: 4,
		contenders: []contender{
			{label: "kvd, 1 partition", side: "kvd", space: spaceHash1},
			{label: "kvd, 16 partitions", side: "kvd", space: spaceHash16},
		},
		comparisons: []comparison{{
			text: "16 partitions against 1, server CPU per put", metric: serverCPUMicros,
			of: 1,
		}},
	},
	{
		group: groupSpeed, name: "get64", title: "linearizable gets, 64 workers, 8 hash partitions", workload: "get", workers: 64,
		contenders:  []contender{etcdAll, kvdHash},
		comparisons: []comparison{{text: "linearizable gets/s, 64 workers", metric: opsPerSecond, of: 1}},
	},
	{
		group: groupSpeed, name: "scan100", title: "scans of 100 rows, 16 workers (etcd: bounded range)", workload: "scan", workers: 16,
		contenders: []contender{
			etcdAll,
			{label: "kvd, 8 ranges", side: "kvd", space: spaceRange8},
			{label: "kvd, 8 hash partitions", side: "kvd", space: spaceHash8},
		},
		comparisons: []comparison{
			{text: "scans/s of 100 keys, range keyspace, 16 workers", metric: opsPerSecond, of: 1},
			{text: "scans/s of 100 keys, hash keyspace, 16 workers", metric: opsPerSecond, of: 2},
		},
	},
}

func pointNames() []string {
	var names []string
	for _, p := range points {
		names = append(names, p.name)
	}
	return names
}

// namesOf returns the names of the points in a group.
func namesOf(group string) []string {
	var names []string
	for _, p := range points {
		if p.group == group {
			names = append(names, p.name)
		}
	}
	return names
}

// currentName translates the names of earlier releases, in which the group etcd was called door.
func currentName(name string) string {
	rest, ok := strings.CutPrefix(name, "door")
	if !ok {
		return name
	}
	return strings.TrimSuffix(groupEtcd+"-"+strings.Replace(rest, "16k", "-16k", 1), "-")
}

// choose returns the points selected by a list of point and group names, restricted to the
// contenders of the given sides. An empty list selects the speed group.
func choose(list string, sides []string) ([]point, error) {
	want := splitList(list)
	if len(want) == 0 {
		want = []string{groupSpeed}
	}
	for i, w := range want {
		want[i] = currentName(w)
		if len(namesOf(want[i])) == 0 && !slices.Contains(pointNames(), want[i]) {
			return nil, fmt.Errorf("unknown point %q: the points are %s, and the groups are %s", w, strings.Join(pointNames(), " "), strings.Join(groups, " "))
		}
	}
	var chosen []point
	for _, p := range points {
		if !slices.Contains(want, p.name) && !slices.Contains(want, p.group) {
			continue
		}
		if p = p.only(func(i int) bool { return slices.Contains(sides, p.contenders[i].side) }); len(p.contenders) > 0 {
			chosen = append(chosen, p)
		}
	}
	return chosen, nil
}

// only returns p with just the selected contenders. It drops comparisons that refer to a
// removed contender.
func (p point) only(keep func(contender int) bool) point {
	index := make([]int, len(p.contenders))
	var kept []contender
	for i, c := range p.contenders {
		index[i] = -1
		if keep(i) {
			index[i] = len(kept)
			kept = append(kept, c)
		}
	}
	var comparisons []comparison
	for _, v := range p.comparisons {
		v.of, v.to = index[v.of], index[v.to]
		if v.of >= 0 && v.to >= 0 {
			comparisons = append(comparisons, v)
		}
	}
	p.contenders, p.comparisons = kept, comparisons
	return p
}

func splitList(s string) []string {
	return strings.FieldsFunc(s, func(r rune) bool { return r == ',' || r == ' ' })
}
