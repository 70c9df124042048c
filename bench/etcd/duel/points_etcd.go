package main

import (
	"fmt"
	"slices"
)

// etcdPoints returns the points that drive both etcd and kvd's etcd port with etcd's client. They
// show the difference that an existing etcd application would see.
func etcdPoints() []point {
	all := etcdPuts("", "100 B", 100, 0, 2)
	all = append(all,
		point{
			name: "doorget64", title: "linearizable ranges of one key, 64 clients", workload: "get", workers: 64,
			contenders: etcdClientPair(64, contender{}),
			verdicts:   []verdict{{text: "linearizable ranges/s of one key by etcd's client, 64 clients", metric: opsPerSecond, of: 1, floor: 1.8, goal: 2.5}},
		},
		point{
			name: "doorupdate64", title: "updates under the condition of a revision, as Kubernetes makes them, 64 clients", workload: "put", workers: 64,
			contenders: etcdClientPair(64, contender{guarded: true}),
			verdicts:   []verdict{{text: "guarded updates/s by etcd's client, 64 clients", metric: opsPerSecond, of: 1, floor: 2.2, goal: 3}},
		},
		point{
			name: "doorwatched64", title: "the same updates, with a watcher of all keys at each server", workload: "put", workers: 64,
			contenders: etcdClientPair(64, contender{guarded: true, watchers: nodes}),
			verdicts:   []verdict{{text: "guarded updates/s by etcd's client with three watchers, 64 clients", metric: opsPerSecond, of: 1}},
		},
		point{
			name: "doorput1", title: "puts of 100 B, one client", workload: "put", workers: 1,
			contenders: etcdClientPair(nodes*clientsPerConnection, contender{}),
			verdicts:   []verdict{{text: "put p50 by etcd's client, one client", metric: p50MS, of: 1, floor: 0.9, goal: 0.7, atMost: true}},
		},
		point{
			name: "doorscan100", title: "ranges of 100 keys, 16 clients", workload: "scan", workers: 16,
			contenders: etcdClientPair(nodes*clientsPerConnection, contender{}),
			verdicts:   []verdict{{text: "ranges/s of 100 keys by etcd's client, 16 clients", metric: opsPerSecond, of: 1, floor: 1.5, goal: 2.5}},
		},
	)
	all = append(all, point{
		name: "doorwatch", title: "from a put to its event at each of 100 watchers, 100 puts a second", trial: measureWatch,
		contenders: etcdClientPair(watchers, contender{}),
		verdicts:   []verdict{{text: "from put to event at 100 watchers, p99", metric: p99MS, of: 1, floor: 1, goal: 0.7, atMost: true}},
	}, leasesPoint())
	// Large values come last, because the 16 KB values and compaction debt that they leave behind
	// would distort the other points.
	all = slices.Concat(all, etcdPuts("16k", "16 KB", 16<<10, 10_000, 2.5), largeEtcdPoints())
	for i := range all {
		all[i].group = groupEtcd
	}
	return all
}

// etcdPuts returns the put points for one value size, with 64 and 256 clients. If keys is 0, they
// use all loaded keys.
func etcdPuts(suffix, length string, bytes, keys int, goal float64) (all []point) {
	for _, workers := range []int{64, 256} {
		text := fmt.Sprintf("puts/s of %s by etcd's client, %d clients", length, workers)
		all = append(all, point{
			name: fmt.Sprintf("doorput%d%s", workers, suffix), title: fmt.Sprintf("puts of %s, %d clients", length, workers),
			workload: "put", workers: workers, valueBytes: bytes, keys: keys,
			contenders: etcdClientPair(workers, contender{}),
			verdicts:   []verdict{{text: text, metric: opsPerSecond, of: 1, floor: 1.3, goal: goal}},
		})
	}
	return all
}

// largeEtcdPoints returns the points that use dedicated clusters and need minutes and gigabytes.
// -scale makes them smaller.
func largeEtcdPoints() []point {
	return []point{
		{
			name: "doorlist", title: "lists of 100,000 objects of 10 KB in pages of 500", trial: measureLists, objects: 100_000, valueBytes: 10_000, dedicated: true,
			contenders: etcdClientPair(nodes*clientsPerConnection, contender{}),
			verdicts:   []verdict{{text: "objects/s of 10 KB, listed in pages of 500", metric: opsPerSecond, of: 1, floor: 1, goal: 2}},
		},
		{
			name: "doorstore", title: "1 M keys of 1 KB: a store in use, a compaction, a start", trial: measureStore, workers: 64, objects: 1_000_000, valueBytes: 1000, dedicated: true,
			contenders: etcdClientPair(64, contender{}),
			verdicts: []verdict{
				{text: "resident memory with 1 M keys of 1 KB, largest server", metric: residentMiB, of: 1, floor: 0.7, goal: 0.4, atMost: true},
				{text: "start with 1 M keys of 1 KB, until a server answers", metric: startSeconds, of: 1, floor: 0.5, goal: 0.1, atMost: true},
				{text: "longest put beside compaction and defragmentation", metric: stallMS, of: 1, floor: 0.5, goal: 0.05, atMost: true},
			},
		},
	}
}

// leasesPoint measures write throughput while the nodes of a large cluster renew their leases.
func leasesPoint() point {
	const leases = 13_000
	p := point{
		name: "doorleases", title: "puts of 100 B, 64 clients, beside 13,000 renewals of leases a second", workload: "put", workers: 64,
		contenders: slices.Concat(etcdClientPair(64, contender{}), etcdClientPair(64, contender{leases: leases})),
		verdicts: []verdict{
			{text: "puts/s beside 13,000 renewals of leases a second, against alone", metric: opsPerSecond, of: 3, to: 1, floor: 0.65, goal: 0.8},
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
	kvd.label, kvd.side = "kvd", "kvd"
	return []contender{etcd, kvd}
}

// usesEtcdClient reports whether the point needs kvd's etcd port.
func (p point) usesEtcdClient() bool {
	return slices.ContainsFunc(p.contenders, func(c contender) bool { return c.connections > 0 })
}
