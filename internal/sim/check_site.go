package sim

import (
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// The checks of a site. Others run where their event occurs: host.Fail judges an exit, and
// directory.setStore and directory.giveUp judge what becomes of a directory.

// write is an acknowledged write of a key that is never written again.
type write struct {
	key     string
	sent    ns
	at      ns // when its response arrived
	cluster uint64
	by      *directory // of the leader
	apart   bool       // directory.apart at that time
}

// defaultKeyspace is created with every cluster.
var defaultKeyspace = kv.Keyspace{ID: 1, Scheme: kv.SchemeRange}

const writeEvery = 150 * ms

// keepWriting sends a write to every node that considers itself a leader, in whichever cluster or copy
// of one. No ordinary client would find them all.
func (x *site) keepWriting() {
	for _, m := range x.machines {
		if p := m.alive(); p != nil {
			x.writeTo(p)
		}
	}
	if x.check != nil {
		x.check()
	}
	x.after(writeEvery, x.keepWriting)
}

// ledDefault returns the partition of the default keyspace if the process leads it, and otherwise nil.
func (p *process) ledDefault() *kv.Descriptor {
	const id = kv.SystemPartition + 1
	if !p.leads(id) {
		return nil
	}
	if state, found, _ := p.applier.engine.ReplicaState(id); found { // the node reports an error itself
		return &state.Descriptor
	}
	return nil
}

func (x *site) writeTo(p *process) {
	d := p.ledDefault()
	if d == nil {
		return
	}
	x.hist.values++
	key, dir := defaultKeyspace.FullKey(fmt.Appendf(nil, "w%06d", x.hist.values)), p.host.dir
	commit := &kv.Commit{AsOf: p.observed(), Writes: []kv.Write{{Kind: kv.WritePut, Key: key}}}
	commit.Term, _, _ = p.lease(d.Partition)
	copy(commit.ID[:], key)
	pending := write{key: string(key), sent: x.now, cluster: dir.store.Cluster, by: dir, apart: dir.apart}
	x.send(p.m.id, &kv.Request{Partition: d.Partition, Generation: d.Generation, Commit: commit}, nil, func(a answer) {
		if a.err == nil {
			x.hist.counts["writes"]++
			pending.at = x.now
			x.writes = append(x.writes, pending)
		}
	})
}

// acknowledged returns the writes that the current directories of some machines have acknowledged since
// a time.
func (x *site) acknowledged(since ns, machines ...*machine) []write {
	return slices.DeleteFunc(slices.Clone(x.writes), func(w write) bool {
		return w.at < since || !slices.ContainsFunc(machines, func(m *machine) bool { return m.service.dir == w.by })
	})
}

// awaitServing checks that one of the machines acknowledges a write.
func (x *site) awaitServing(cluster []*machine) {
	since := x.now
	x.await("an intact majority serves", fmt.Sprint("a write on ", addressesOf(cluster)), func() bool {
		return len(x.acknowledged(since, cluster...)) > 0
	})
}

// healthy reports whether the machines run the live nodes of one cluster, which needs no other node.
func (x *site) healthy(cluster []*machine) bool {
	a := x.askLeader(cluster, &kv.AdminRequest{Status: &kv.StatusQuery{}})
	if a == nil || a.Status.Partitions != (kv.PartitionCounts{Total: a.Status.Partitions.Total}) {
		return false
	}
	const replicas = 3
	for _, m := range cluster {
		store, cores := &m.service.dir.store, 0
		live := func(n kv.NodeReport) bool { return n.Info.Nonce == store.Nonce && n.Liveness == kv.NodeLive }
		for _, n := range store.Peers {
			if n.Core && !n.Replaced {
				cores++
			}
		}
		if m.alive() == nil || !slices.ContainsFunc(a.Status.Nodes, live) ||
			len(cluster) >= replicas && cores < replicas {
			return false
		}
	}
	return true
}

func (x *site) awaitHealthy(cluster []*machine) {
	x.await("the cluster becomes healthy", fmt.Sprint(addressesOf(cluster), " to be healthy"),
		func() bool { return x.healthy(cluster) })
	x.awaitServing(cluster)
}

// awaitWitnesses waits until all nodes have saved that the existing copies are outdated (rule L94).
func (x *site) awaitWitnesses() { x.sleep(2500 * ms) }

// awaitRefusal checks that the servers of some machines exit without acknowledging a write.
func (x *site) awaitRefusal(since ns, machines ...*machine) {
	for _, m := range machines {
		d := m.service.dir
		x.await("wrong directories are refused", fmt.Sprintf("%v to exit", d), func() bool {
			// A response of the directory's previous process may still have been in flight.
			if slices.ContainsFunc(x.acknowledged(since, m), func(w write) bool { return w.sent >= since }) {
				x.fail("refused directories acknowledge nothing", "%v has acknowledged a write on machine %d", d, m.id)
			}
			return d.exit != nil
		})
	}
}

// read returns the keys of a cluster.
func (x *site) read(cluster []*machine) (keys map[string]bool) {
	x.await("an intact majority serves", fmt.Sprint("a scan on ", addressesOf(cluster)), func() bool {
		for _, m := range cluster {
			if p := m.alive(); p != nil && keys == nil {
				keys = x.scan(p)
			}
		}
		return keys != nil
	})
	return keys
}

// scan returns nil unless the process leads the default keyspace and responds.
func (x *site) scan(p *process) map[string]bool {
	d, keys := p.ledDefault(), map[string]bool{}
	if d == nil {
		return nil
	}
	for from := d.Span.Start; from != nil; {
		scan := &kv.Scan{Span: kv.Span{Start: from, End: d.Span.End}, KeysOnly: true}
		a, ok := x.ask(p, &kv.Request{Partition: d.Partition, Generation: d.Generation, Scan: scan}, nil)
		if !ok {
			return nil
		}
		for _, row := range a.response.Rows {
			keys[string(row.Key)] = true
		}
		from = a.response.Resume
	}
	return keys
}

// verify checks that a cluster has every write that was acknowledged under its ID. It returns the
// missing writes of the directories that the manual allows to serve apart from it.
func (x *site) verify(cluster []*machine) (apart []write) {
	id, writes := cluster[0].service.dir.store.Cluster, x.writes
	keys := x.read(cluster)
	for _, w := range writes {
		switch {
		case w.cluster != id || keys[w.key]:
		case w.apart:
			apart = append(apart, w)
		case w.by.stale:
			x.fail("copies acknowledge nothing", "the cluster lacks %s, which the old copy %v acknowledged at %.3fs", printableKey(w.key), w.by, float64(w.at)/1e9)
		default:
			x.fail("acknowledged writes are kept", "the cluster lacks %s, which %v acknowledged at %.3fs",
				printableKey(w.key), w.by, float64(w.at)/1e9)
		}
	}
	return apart
}

// verifyKept checks that writes which their cluster lacks can be exported from the directories of some
// machines, as the manual describes. It stops all other machines.
func (x *site) verifyKept(writes []write, holders ...*machine) {
	if len(writes) == 0 {
		return
	}
	x.note("writes exported from a copy")
	x.stop(x.machines...)
	x.recover(holders...)
	x.setJoin(holders, addressesOf(holders)...)
	x.startWithin(0, holders...)
	keys := x.read(holders)
	for _, w := range writes {
		if !keys[w.key] {
			x.fail("directories with writes are kept", "neither the cluster nor %v has %s, which it acknowledged at %.3fs", w.by, printableKey(w.key), float64(w.at)/1e9)
		}
	}
}
