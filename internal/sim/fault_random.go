package sim

import (
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// injectFaults injects the scenario's faults until the end of the phase.
func (w *World) injectFaults() {
	end, f := w.phase.endOf, w.cfg.Process
	w.every(f.Crash, end, func() { w.anyMachine(false).crash(w.downTime()) })
	w.every(f.CrashAll, end, w.crashAll)
	w.every(f.Pause, end, func() {
		if p := w.anyMachine(w.rng.IntN(2) == 0).alive(); p != nil {
			d := w.upTo(ns(f.PauseMax))
			if w.rng.IntN(2) == 0 {
				p.pauses.freeze = d
				return
			}
			p.pause(d)
		}
	})
	w.every(f.LoopStall, end, func() {
		if p := w.anyMachine(w.rng.IntN(2) == 0).alive(); p != nil {
			p.loops[w.rng.IntN(len(p.loops))].stall(w.upTo(ns(f.PauseMax)))
		}
	})
	w.every(f.Stall, end, func() { w.anyMachine(w.rng.IntN(2) == 0).stall(w.upTo(ns(f.StallMax))) })
	w.every(f.SyncFail, end, func() { w.anyMachine(w.rng.IntN(2) == 0).failSync() })
	w.every(f.Full, end, func() { w.anyMachine(w.rng.IntN(2) == 0).fill(w.upTo(ns(f.StallMax))) })
	w.injectEngineFaults(end)
	w.every(f.Transfer, end, func() { w.transfer(w.somePartition(), kv.NodeID(1+w.rng.IntN(len(w.machines)))) })
	w.every(f.Move, end, w.moveReplica)
	w.every(f.Split, end, w.splitSomewhere)
	w.every(f.Duty, end, w.relieve)
	w.every(f.WallJump, end, func() {
		w.machines[w.rng.IntN(len(w.machines))].clock.wall = w.between(-3600*s, 3600*s)
	})
	if len(w.machines) == 1 {
		return // link faults and traps need several nodes
	}
	w.every(w.cfg.Links.Cut, end, w.cutSomewhere)
	w.every(w.cfg.Links.Slow, end, func() {
		a, b := w.pair()
		w.net.slow(a, b, w.upTo(ns(w.cfg.Links.CutMax)), w.upTo(ns(w.cfg.Links.SlowBy)))
	})
	w.every(w.cfg.Links.Firewall, end, func() {
		a, b := w.pair()
		w.net.wall(a, b, w.upTo(ns(w.cfg.Links.CutMax)))
	})
	w.setTraps(end)
}

// flushes simulates flushes of full memtables, of which the node is not notified. They are not
// faults, so they continue until the run ends.
func (w *World) flushes() {
	for _, m := range w.machines {
		w.every(w.cfg.Process.Flush, 1<<62, func() {
			if p := m.alive(); p != nil {
				p.applier.flushAfter(m.disk.flushTime(), func() {})
			}
		})
	}
}

// downTime picks how long a crashed machine stays down. Most outages are short, because a restart
// that precedes failure detection is the hardest case.
func (w *World) downTime() ns {
	if w.rng.IntN(4) == 0 {
		return w.upTo(ns(w.cfg.Process.DownMax))
	}
	return w.upTo(60 * ms)
}

func (w *World) crashAll() {
	for _, m := range w.machines {
		m.crash(w.upTo(300 * ms))
	}
}

// anyMachine picks a random machine. If leads is set, it prefers the leader of a random partition.
func (w *World) anyMachine(leads bool) *machine {
	if leads {
		if p, _ := w.leader(w.somePartition()); p != nil {
			return p.m
		}
	}
	return w.machines[w.rng.IntN(len(w.machines))]
}

// somePartition picks a data partition, or occasionally the system partition.
func (w *World) somePartition() kv.PartitionID {
	if len(w.traps.partitions) == 0 || w.rng.IntN(6) == 0 {
		return kv.SystemPartition
	}
	return w.traps.partitions[w.rng.IntN(len(w.traps.partitions))]
}

func (m *machine) stall(d ns) {
	m.disk.stall = max(m.disk.stall, m.w.now+d)
	m.w.trace.note(42, uint64(m.id), uint64(d))
	m.w.trace.line("node %d: the disk hangs for %dms", m.id, d/ms)
}

// failSync makes the machine's next log sync fail and lose its data.
func (m *machine) failSync() {
	if m.alive() == nil {
		return
	}
	m.w.trace.note(46, uint64(m.id))
	m.w.trace.line("node %d: the next sync fails", m.id)
	m.w.hist.counts["sync failed"]++
	m.disk.broken = true
	m.logFS.FailSync(1)
}

// mendLog undoes failSync. A further failure may be pending, because a failed log stops syncing.
func (m *machine) mendLog() {
	m.disk.broken = false
	m.logFS.FailSync(0)
}

// fill makes the machine's log disk full for d.
func (m *machine) fill(d ns) {
	fs := m.logFS
	m.w.trace.note(47, uint64(m.id), uint64(d))
	m.w.trace.line("node %d: the disk is full for %dms", m.id, d/ms)
	m.w.hist.counts["disk full"]++
	fs.SetCapacity(max(fs.Used(), 1))
	m.w.after(d, func() { fs.SetCapacity(0) })
}

func (w *World) pair() (a, b kv.NodeID) {
	n := len(w.machines)
	a = w.anyMachine(w.rng.IntN(2) == 0).id
	b = (a+kv.NodeID(w.rng.IntN(n-1)))%kv.NodeID(n) + 1
	return a, b
}

// cutSomewhere disconnects a pair of nodes or isolates one node, in one or both directions.
func (w *World) cutSomewhere() {
	d := w.upTo(ns(w.cfg.Links.CutMax))
	a, b := w.pair()
	kind, bulk := w.rng.IntN(5), w.rng.IntN(4) == 0
	for _, m := range w.machines {
		if m.id == a || kind < 3 && m.id != b { // kinds 0 to 2: one pair
			continue
		}
		if kind != 1 {
			w.net.cut(a, m.id, d, bulk)
		}
		if kind != 2 {
			w.net.cut(m.id, a, d, bulk)
		}
	}
}

// admin submits an admin request directly to the process, bypassing the network. Requests for all
// event loops go only to loop 0.
func (p *process) admin(req *kv.AdminRequest, tell func(answer)) {
	id := p.requests.admit(openRequest{tell: tell})
	l := p.loops[max(0, node.AdminLoop(req, len(p.loops)))]
	l.post(fromAnywhere, func(now kv.Instant) { l.node.Admin(now, id, req) })
}

func ignoreAnswer(answer) {}

// transfer asks the leader of a partition to transfer its leadership.
func (w *World) transfer(id kv.PartitionID, to kv.NodeID) {
	if p, _ := w.leader(id); p != nil && p.m.id != to {
		w.trace.line("transfer p%d %d>%d", id, p.m.id, to)
		p.admin(&kv.AdminRequest{MoveLeader: &kv.MoveLeader{Partition: id, To: to}}, ignoreAnswer)
	}
}

// moveReplica asks the leader of a partition to replace one of its replicas.
func (w *World) moveReplica() {
	if len(w.traps.partitions) == 0 {
		return
	}
	id := w.somePartition()
	p, _ := w.leader(id)
	if p == nil {
		return
	}
	w.describePartition(p, id, func(d *kv.Descriptor) {
		var free, used []kv.NodeID
		for _, m := range w.machines {
			switch r, ok := d.ReplicaOn(m.id); {
			case !ok:
				free = append(free, m.id)
			case r.Role == kv.RoleVoter:
				used = append(used, m.id)
			}
		}
		if len(free) == 0 || len(used) < 3 || len(used)%2 == 0 || len(d.Replicas) != len(used) {
			return // a move is in progress; placement finishes it if the leader does not
		}
		req := &kv.ChangeReplicas{Partition: id, Add: free[w.rng.IntN(len(free))], Remove: used[w.rng.IntN(len(used))]}
		w.trace.line("move p%d: add %d, remove %d", id, req.Add, req.Remove)
		if p, _ := w.leader(id); p != nil {
			p.admin(&kv.AdminRequest{ChangeReplicas: req}, ignoreAnswer)
		}
	})
}

// describePartition asks a node for a descriptor.
func (w *World) describePartition(p *process, id kv.PartitionID, then func(*kv.Descriptor)) {
	p.admin(&kv.AdminRequest{Topology: &kv.TopologyQuery{Local: true}}, func(a answer) {
		if a.admin == nil || a.admin.Topology == nil {
			return
		}
		for _, x := range a.admin.Topology.Partitions {
			if x.Descriptor.Partition == id {
				then(x.Descriptor)
			}
		}
	})
}

// endFaults heals all links and disks, resumes paused processes, and restarts crashed machines.
func (w *World) endFaults() {
	w.phase.calm = true
	w.trace.note(43)
	w.trace.line("faults end")
	w.net.heal()
	w.traps.loss = loss{}
	w.mendMachines()
}

// mendMachines heals all disks, resumes paused processes, and restarts crashed machines.
func (w *World) mendMachines() {
	for _, m := range w.machines {
		m.disk.stall = 0
		m.disk.slowEvery = 0
		if m.logFS.FailSync(0) > 0 { // otherwise a sync has failed, and the next write reports it
			m.disk.broken = false
		}
		m.logFS.SetCapacity(0)
		m.engineDisk.space()
		m.clock.standStill(w.now)
		if p := m.process; p != nil && !p.dead {
			p.pauses.paused = min(p.pauses.paused, w.now)
			p.pauses.freeze = 0
			for _, l := range p.loops {
				l.stalled = min(l.stalled, w.now)
				l.wake()
			}
		} else if !m.dead {
			m.down = w.now
			m.restartLater(w.upTo(50 * ms))
		}
	}
}
