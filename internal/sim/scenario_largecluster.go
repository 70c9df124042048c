package sim

import (
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// large returns a scenario without faults, with nodes in three zones whose event loops are charged
// CPU time. A few clients run the usual workloads.
func large(name, about string, nodes int) *Scenario {
	c := base(name, about)
	c.Nodes = nodes
	c.Founders = 5
	c.Partitions = 2 * nodes
	c.Zones = strings.Repeat("abc", nodes)
	c.charged = true
	c.joined = true
	c.Network = NetworkFaults{DelayMin: 100 * us, DelayMax: 400 * us}
	c.Clients = ClientFaults{}
	c.Process.Flush = 0
	c.Load.Keys = 2
	c.Load.Cross = crossShare
	c.Load.Mix = []Share{{"register", 2}, {"counter", 1}, {"txn", 3}, {"bank", 1}, {"append", 4}, {"sideband", 1}}
	return c
}

// batched is the smallest cluster in which nodes serve their clients' timestamp requests. A burst of
// transactions makes the oracle pace the nodes, and its node then crashes.
func batched() *Scenario {
	c := large("batched", "sixteen nodes batch their timestamp requests, and the busy oracle crashes", 16)
	c.LoopsMax = 2
	c.Duration = 4 * time.Second
	c.Links.Cut = time.Second
	c.Links.Slow = time.Second
	c.Process.Pause = 2 * time.Second
	c.Script.Act = func(w *World) {
		t := newTraffic(w)
		t.offer(2500, 80*ms)
		if p, _ := w.leader(kv.SystemPartition); p != nil {
			p.m.crash(s)
		}
		t.offer(2500, 5*ms)
		t.await()
	}
	return c
}

// joinAll adds the machines that are not founders to the cluster, and waits until all are live.
func joinAll(w *World) {
	for _, m := range w.machines[w.cfg.Founders:] {
		i, joined := m.info(), false
		join := &kv.AdminRequest{Join: &kv.JoinCluster{Address: i.Address, Locality: i.Locality, Nonce: i.Nonce}}
		for ; !joined; w.run(w.now + 4*ms) {
			if w.now > bootMax || w.phase.broken != nil {
				w.violate("the cluster forms", "", "node %d could not join", m.id)
				return
			}
			if core, _ := w.leader(kv.SystemPartition); core != nil {
				core.admin(join, func(a answer) { joined = joined || a.err == nil && a.admin.Join.Node == m.id })
			}
		}
		m.dead = false
		m.start()
	}
	w.heard()
}

// traffic starts transactions at random times, however many are still running. Each reads a key as
// the Go client does, which needs a timestamp. Some then overwrite it, which needs another.
type traffic struct {
	w       *World
	clients []*client // one for each node
	writes  float64   // fraction of the transactions that write

	running, failed int
	latencies       []ns // of the successful transactions
}

// newTraffic starts all clients at once, and runs the simulation until they have their maps.
func newTraffic(w *World) *traffic {
	w.awaitLeaders()
	w.run(w.now + 200*ms) // the leaders report to the core
	t := &traffic{w: w, writes: 0.1}
	for i := range w.machines {
		c := newClient(w, 3000+i, w.rng.Uint64())
		t.clients = append(t.clients, c)
		t.running++
		q := c.s.Map.Ask("")
		w.admin(&kv.AdminRequest{Topology: &q.TopologyQuery},
			func(a answer) bool { return a.err == nil }, func(a answer) {
				c.observe(a.observed)
				c.s.LearnAnswer(q, a.admin.Topology)
				t.running--
			})
	}
	w.clients = append(w.clients, t.clients...)
	t.await()
	return t
}

// offer runs the simulation for d, with rate transactions per node and second.
func (t *traffic) offer(rate int, d ns) {
	w := t.w
	w.every(time.Second/time.Duration(rate*len(w.machines)), w.now+d, t.transact)
	w.run(w.now + d)
}

// await runs the simulation until all transactions have ended, and returns the sorted latencies since
// the last call.
func (t *traffic) await() []ns {
	w := t.w
	for end := w.now + 2*opTimeoutMax; w.phase.broken == nil && t.running > 0; {
		if !w.step(end) {
			w.violate("operations end", "", "%d transactions are still running", t.running)
		}
	}
	all := t.latencies
	t.latencies = nil
	slices.Sort(all)
	return all
}

func (t *traffic) transact() {
	const (
		keys    = 100    // per partition, so that conflicts are rare
		timeout = 10 * s // outlasts a failover
	)
	w := t.w
	c, began := t.clients[w.rng.IntN(len(t.clients))], w.now
	key := w.key(c.somePartition(), "row", w.rng.IntN(keys))
	ended := func(err *kv.Error) {
		t.running--
		if err == nil {
			t.latencies = append(t.latencies, w.now-began)
		} else if err.Kind != kv.Conflict {
			t.failed++
		}
	}
	t.running++
	r := &newestRead{
		c: c, op: w.begin(c, check.Read), opts: readOpts{timeout: timeout},
		keys: []kv.Key{key}, held: routing.Always, fixed: true,
	}
	r.then = func(o *check.Op) {
		if o.Result != check.Done {
			ended(kv.Errorf(kv.Unavailable, "the read failed"))
			return
		}
		if !w.chance(t.writes) {
			ended(nil)
			return
		}
		put := []kv.Write{{Kind: kv.WritePut, Key: key, Value: w.value()}}
		c.commit(change{writes: put, reads: o.Reads, start: o.Timestamp, timeout: timeout, heard: ended},
			func(*check.Op) {})
	}
	r.next()
}
