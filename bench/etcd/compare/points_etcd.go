package main

import (
	"fmt"
	"slices"
)

// etcdPoints returns the points that drive both etcd and kvd etcd with etcd's client. They
// show the difference that an existing etcd application would see.
func etcdPoints() []point {
	lease := etcdClientPair(64, contender{})[1]
	lease.label, lease.variant = "kvd, lease reads", variantLease
	all := etcdPuts("", "100 B", 100, 0)
	all = append(all,
		point{
			name: "etcd-get64", title: "linearizable ranges of one key, 64 clients", workload: "get", workers: 64,
			contenders: append(etcdClientPair(64, contender{}), lease),
			comparisons: []comparison{
				{text: "linearizable gets/s, 64 clients", metric: opsPerSecond, of: 1},
				{text: "linearizable gets/s with `KVD_READ_MODE=lease`, 64 clients", metric: opsPerSecond, of: 2},
			},
		},
		point{
			name: "etcd-update64", title: "updates that are conditional on a revision, as in Kubernetes, 64 clients", workload: "put", workers: 64,
			contenders:  etcdClientPair(64, contender{guarded: true}),
			comparisons: []comparison{{text: "guarded updates/s, 64 clients", metric: opsPerSecond, of: 1}},
		},
		point{
			name: "etcd-watched64", title: "the same updates, with a watcher of all keys at each server", workload: "put", workers: 64,
			contenders:  etcdClientPair(64, contender{guarded: true, watchers: nodes}),
			comparisons: []comparison{{text: "guarded updates/s with three watchers, 64 clients", metric: opsPerSecond, of: 1}},
		},
		point{
			name: "etcd-put1", title: "puts of 100 B, one client", workload: "put", workers: 1,
			contenders:  etcdClientPair(nodes*clientsPerConnection, contender{}),
			comparisons: []comparison{{text: "put p50 in ms, 1 client", metric: p50MS, of: 1}},
		},
		point{
			name: "etcd-scan100", title: "ranges of 100 keys, 16 clients", workload: "scan", workers: 16,
			contenders:  etcdClientPair(nodes*clientsPerConnection, contender{}),
			comparisons: []comparison{{text: "ranges/s of 100 keys, 16 clients", metric: opsPerSecond, of: 1}},
		},
	)
	all = append(all, point{
		name: "etcd-watch", title: "from a put to its event at each of 100 watchers, 100 puts a second", trial: measureWatch,
		contenders:  etcdClientPair(watchers, contender{}),
		comparisons: []comparison{{text: "put-to-event p99 in ms, 100 watchers", metric: p99MS, of: 1}},
	}, leasesPoint())
	// Large values come last, because the 16 KB values and compaction debt that they leave behind
	// would distort the other points.
	all = slices.Concat(all, etcdPuts("-16k", "16 KB", 16<<10, 10_000), largeEtcdPoints())
	for i := range all {
		all[i].group = groupEtcd
	}
	return all
}

// etcdPuts returns the put points for one value size, with 64 and 256 clients. If keys is 0, they
// use all loaded keys.
func etcdPuts(suffix, length string, bytes, keys int) (all []point) {
	for _, workers := range []int{64, 256} {
		text := fmt.Sprintf("puts/s of %s, %d clients", length, workers)
		all = append(all, point{
			name: fmt.Sprintf("etcd-put%d%s", workers, suffix), title: fmt.Sprintf("puts of %s, %d clients", length, workers),
			workload: "put", workers: workers, valueBytes: bytes, keys: keys,
			contenders:  etcdClientPair(workers, contender{}),
			comparisons: []comparison{{text: text, metric: opsPerSecond, of: 1}},
		})
	}
	return all
}

// largeEtcdPoints returns the points that use dedicated clusters and need minutes and gigabytes.
// -scale makes them smaller.
func largeEtcdPoints() []point {
	return []point{
		{
			name: "etcd-list", title: "lists of objects of 10 KB in pages of 500", trial: measureLists, objects: 100_000, valueBytes: 10_000, dedicated: true,
			contenders:  etcdClientPair(nodes*clientsPerConnection, contender{}),
			comparisons: []comparison{{text: "objects/s listed in pages of 500", metric: opsPerSecond, of: 1}},
		},
		{
			name: "etcd-store", title: "memory, restart and compaction of a large store", trial: measureStore, workers: 64, objects: 1_000_000, valueBytes: 1000, dedicated: true,
			contenders: etcdClientPair(64, contender{}),
			comparisons: []comparison{
				{text: "peak resident MiB", metric: residentMiB, of: 1},
				{text: "seconds to restart", metric: startSeconds, of: 1},
				{text: "longest put in ms during compaction and defragmentation", metric: stallMS, of: 1},
			},
		},
	}
}

// leasesPoint measures write throughput while the nodes of a large cluster renew their leases.
func leasesPoint() point {
	const leases = 13_000
	p := point{
		name: "etcd-leases", title: "puts of 100 B, 64 clients, beside 13,000 lease renewals per second", workload: "put", workers: 64,
		contenders: slices.Concat(etcdClientPair(64, contender{}), etcdClientPair(64, contender{leases: leases})),
		comparisons: []comparison{
			{text: "puts/s beside 13,000 lease renewals per second, against alone", metric: opsPerSecond, of: 3, to: 1},
		},
	}
	for i := range p.contenders {
		if c := &p.contenders[i]; c.leases > 0 {
			c.label += ", with renewals"
		} else {
			c.label += ", alone"
		}
	}
	return p
}

// clientsPerConnection is how many workers share a connection.
const clientsPerConnection = 8

// etcdClientPair returns an etcd and a kvd contender based on c. Both use etcd's client, with
// connections for the given number of workers.
func etcdClientPair(clients int, c contender) []contender {
	c.space, c.connections = spaceEtcd, max(1, clients/clientsPerConnection)
	etcd, kvd := c, c
	etcd.label, etcd.side = "etcd", "etcd"
	kvd.label, kvd.side, kvd.variant = "kvd", "kvd", variantEtcd
	return []contender{etcd, kvd}
}
