package sim

import (
	"fmt"

	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// Names of the range keyspace and the hash keyspace.
const (
	rangeName = "sim"
	hashName  = "simhash"
)

// bootMax is how long forming the cluster may take.
const bootMax = 20 * s

// form starts the founders and creates the keyspaces, without injecting any faults.
func (w *World) form() {
	w.phase.calm = true
	for i := range w.cfg.Nodes {
		w.machines = append(w.machines, newMachine(w, kv.NodeID(i+1)))
	}
	if w.hasTrap("drift") {
		for i, m := range w.machines {
			m.clock.rate = 1 + float64(w.cfg.ClockPPM)/1e6
			if i == 0 {
				m.clock.rate = 1 - float64(w.cfg.ClockPPM)/1e6
			}
		}
	}
	w.net = newNetwork(w, w.cfg.Nodes, w.cfg.Network)
	w.net.quiet = true
	for _, m := range w.machines {
		if w.cfg.boots {
			m.service = service{
				dir: newDirectory(fmt.Sprint("disk", m.id)), join: addressesOf(w.machines), supervised: true,
			}
		}
		m.dead = !m.founder()
		if !m.dead {
			m.start()
		}
	}
	if w.cfg.joined {
		joinAll(w)
	}
	ready := false
	w.create(w.keyspacesToMake(), func() { w.learn(func() { ready = true }) })
	for w.phase.broken == nil && !ready && w.step(bootMax) {
	}
	if w.cfg.Revisioned > 0 {
		// Wait until all nodes know the keyspaces, so that NotFound can only refer to a key.
		w.run(w.now + 500*ms)
	}
	if w.splits() {
		// Wait until the cluster has reached the newest version and the keyspaces are ready.
		w.run(w.now + 5*s)
	}
	if !ready {
		w.violate("the cluster forms", "", "the keyspaces were not created within %d s", bootMax/s)
	}
}

func (w *World) hasTrap(name string) bool {
	for _, t := range w.cfg.Traps {
		if t.Name == name {
			return true
		}
	}
	return false
}

// create creates the keyspaces in order, and retries each request until it succeeds.
func (w *World) create(all []*kv.CreateKeyspace, then func()) {
	if len(all) == 0 {
		then()
		return
	}
	w.admin(&kv.AdminRequest{CreateKeyspace: all[0]}, func(a answer) bool {
		return a.err == nil ||
			a.err.Kind == kv.Exists
	}, func(answer) { w.create(all[1:], then) })
}

// learn fetches the topology and records the keyspaces and partitions of the run.
func (w *World) learn(then func()) {
	w.admin(&kv.AdminRequest{Topology: &kv.TopologyQuery{}},
		func(a answer) bool { return a.err == nil }, func(a answer) {
			for _, k := range a.admin.Topology.Keyspaces {
				switch k.Name {
				case rangeName:
					w.spaces.ranges = k
				case hashName:
					w.spaces.hash = k
				case kv.KeyspaceExpiry:
					w.spaces.expiry = k
				}
				for _, x := range w.spaces.revisioned {
					if x.Name == k.Name {
						x.Keyspace = k
					}
				}
			}
			for _, p := range a.admin.Topology.Partitions {
				if k := p.Descriptor.Keyspace; k != 0 &&
					(k == w.spaces.ranges.ID || k == w.spaces.hash.ID || k == w.spaces.expiry.ID) {
					w.traps.partitions = append(w.traps.partitions, p.Descriptor.Partition)
				}
				if k := p.Descriptor.Keyspace; k != 0 && k == w.spaces.expiry.ID {
					w.spaces.indexParts = append(w.spaces.indexParts, p.Descriptor.Partition)
				}
				if x := w.revisionedOf(p.Descriptor.Keyspace); x != nil {
					x.partition = p.Descriptor.Partition
					w.traps.partitions = append(w.traps.partitions, x.partition)
				}
			}
			then()
		})
}

// admin retries an admin request until good accepts a response.
func (w *World) admin(req *kv.AdminRequest, good func(answer) bool, then func(answer)) {
	over := false
	var ask func(to kv.NodeID)
	ask = func(to kv.NodeID) {
		if over {
			return
		}
		w.send(to, nil, req, func(a answer) {
			switch {
			case over:
			case good(a):
				over = true
				then(a)
			case a.err != nil && a.err.Kind == kv.NotLeader && a.err.Leader != 0 && a.err.Leader != to:
				to := a.err.Leader
				w.after(ms, func() { ask(to) })
			default:
				w.after(50*ms, func() { ask(w.contact()) })
			}
		})
	}
	// A request may get no response at all, so a new chain of attempts starts periodically. over
	// keeps all but the first accepted response from counting.
	var again func()
	again = func() {
		if !over {
			ask(w.contact())
			w.after(4*s, again)
		}
	}
	again()
}

// populate starts the clients, each with one workload of the mix.
func (w *World) populate() {
	var bag []string
	for _, x := range w.cfg.Load.Mix {
		for range x.Weight {
			bag = append(bag, x.Name)
		}
	}
	// If there are too few clients for the whole mix, each block of seeds takes another part of it. The
	// first block has the workloads that are listed first, on which the planted bugs' budgets rely.
	const seedBlock = 1024
	first := 0
	if w.cfg.Load.Clients < len(bag) {
		first = int(w.cfg.seed / seedBlock % uint64(len(bag)))
	}
	for i := range w.cfg.Load.Clients {
		c := newClient(w, i+1, w.rng.Uint64())
		c.load = workloads[bag[(first+i)%len(bag)]]
		w.clients = append(w.clients, c)
	}
	for _, c := range w.clients {
		c.loop()
	}
	w.recorders()
	for _, m := range w.machines {
		if m.founder() && !w.cfg.boots {
			m.process.startExpiry()
		}
	}
}

// loop runs the client's workload repeatedly until the clients are stopped.
func (c *client) loop() {
	c.w.after(c.w.upTo(2*c.w.cfg.Load.Think+1), func() {
		if c.w.phase.stopped {
			return
		}
		c.busy = true
		c.load(c, func() {
			c.busy = false
			c.loop()
		})
	})
}

// progress records an acknowledged write for the check of write gaps.
func (w *World) progress(op *check.Op) {
	if op.Kind != check.Commit || op.Change == nil || len(op.Change.Writes) == 0 {
		return
	}
	w.gaps.acknowledged(w, string(op.Change.Writes[0].Key))
}
