package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/replication"
)

// base returns a scenario with a fast network and fast disks. Its only faults are occasional
// delayed, lost or duplicated messages.
func base(name, about string) *Scenario {
	return &Scenario{
		Name: name, About: about,
		Shape: Shape{Nodes: 3, Partitions: 2, ClockPPM: 10_000, Duration: 20 * time.Second},
		Load: Load{
			Clients: 12, Think: 20 * ms, Keys: 4, CopyTimeout: 1500 * ms,
			TimeoutMin: 500 * ms, TimeoutMax: 6 * s, Anywhere: 0.2,
			Mix: []Share{
				{"register", 4},
				{"counter", 2},
				{"txn", 3},
				{"bank", 2},
				{"scan", 1},
				{"set", 1},
				{"outcome", 2},
				{"sideband", 1},
			},
		},
		Network: NetworkFaults{
			DelayMin: 100 * us, DelayMax: 400 * us, Spike: 0.003, SpikeMax: 500 * ms, Break: 0.0005, Drop: 0.003,
		},
		Disk:    DiskFaults{SyncTime: 300 * us, ApplyMax: ms, ReadMax: ms, FlushTime: 5 * ms},
		Clients: ClientFaults{LoseRequest: 0.002, LoseAnswer: 0.01, Double: 0.01, DoubleLate: 2 * s, Cancel: 0.5},
		Process: ProcessFaults{
			Flush: 700 * time.Millisecond, DownMax: 2 * time.Second, PauseMax: 2 * time.Second,
			LogDiskFaults: LogDiskFaults{StallMax: 1500 * time.Millisecond},
		},
		Links:  LinkFaults{CutMax: 2500 * time.Millisecond, SlowBy: 450 * time.Millisecond},
		Limits: Limits{Heal: 12 * time.Second},
	}
}

// general combines random faults of all kinds.
func general() *Scenario {
	c := base("general", "random faults of all kinds, with the basic workloads")
	c.HashPartitions = 2
	c.Load.Mix = append(c.Load.Mix, Share{"hash", 2})
	c.Load.Clients = 16
	c.Process.Crash = 4 * time.Second
	c.Process.Pause = 3 * time.Second
	c.Process.Stall = 8 * time.Second
	c.Process.CrashAll = 25 * time.Second
	c.Process.Transfer = 4 * time.Second
	c.Process.WallJump = 5 * time.Second
	c.Links.Cut = 1200 * time.Millisecond
	c.Links.Slow = 5 * time.Second
	c.Network.Double = 0.003
	c.LoopsMax = 3
	c.Process.LoopStall = 6 * time.Second
	c.Process.Engine = EngineFaults{Full: 15 * time.Second, FullMax: 1500 * time.Millisecond, Fail: 25 * time.Second}
	c.Duration = 60 * time.Second
	return c
}

// throttled has engines report random pressures, so that leaders delay and reorder writes (rule S21).
func throttled() *Scenario {
	c := base("throttled", "leaders delay writes because the engine is overloaded, while leaders change and clients time out")
	c.Load.Clients = 24
	c.Load.ValueBytes = 4000
	c.Load.Think = 5 * ms
	c.Duration = 5 * time.Second
	c.Process.Transfer = time.Second
	c.Process.Crash = 4 * time.Second
	c.Script.Act = func(w *World) {
		w.regularly(100*time.Millisecond, w.phase.endOf, func() {
			if p, pressure := w.anyMachine(false).process, min(w.rng.IntN(4*mvcc.PressureMax),
				mvcc.PressureMax); p != nil {
				p.every(fromTimer, func(n *node.Node, now kv.Instant) {
					n.EnginePressure(now, pressure)
					w.hist.counts["writes delayed"] = max(w.hist.counts["writes delayed"],
						int(n.Backlogs().DelayedWrites))
				})
			}
		})
	}
	return c
}

// looptraps stalls an event loop on whose support a lease depends.
func looptraps() *Scenario {
	c := trapped("looptraps", "an event loop stalls on the follower on which the lease depends", Trap{"loop", 3 * time.Second})
	c.LoopsMin = 3
	c.Partitions = 3
	return c
}

// loops restarts machines with varying numbers of event loops, and stalls individual loops.
func loops() *Scenario {
	c := base("loops", "processes restart with one to three event loops, which stall independently")
	c.LoopsMax = 3
	c.Partitions = 3
	c.HashPartitions = 3
	c.Load.Clients = 18
	c.Load.Mix = append(c.Load.Mix, Share{"hash", 2})
	c.Process.LoopStall = 1200 * time.Millisecond
	c.Process.Crash = 1500 * time.Millisecond
	c.Process.CrashAll = 12 * time.Second
	c.Process.Transfer = 3 * time.Second
	c.Links.Cut = 2 * time.Second
	c.Node = smallLog
	c.Duration = 40 * time.Second
	return c
}

// moving has more nodes than replicas, and replicas that move all the time.
func moving() *Scenario {
	c := general()
	c.Name = "moving"
	c.About = "the scenario general on five nodes, between which replicas move all the time"
	c.Nodes = 5
	c.HashPartitions = 0
	c.Process.Move = 900 * time.Millisecond
	c.Process.CrashAll = 0
	return c
}

// movingCore has a node outside the core, so that the core's replicas move too.
func movingCore() *Scenario {
	c := moving()
	c.Name = "moving-core"
	c.About = "the scenario moving on four nodes, so that the core's replicas and leader move too"
	c.Nodes = 4
	c.Process.Move = 400 * time.Millisecond
	c.Process.Transfer = 700 * time.Millisecond
	return c
}

// unordered reorders and duplicates messages. Correctness must not depend on the order within a
// stream (rule L8).
func unordered() *Scenario {
	c := transactions()
	c.Name = "unordered"
	c.About = "messages are reordered and duplicated"
	c.Network.Reorder = true
	c.Network.Double = 0.05
	c.Network.DelayMax = 3 * ms
	c.Links.Slow = 2 * time.Second
	c.Links.Cut = 4 * time.Second
	return c
}

// hot has half of the clients write a single key and the other half read it, at random nodes.
// Random faults alone find few bugs (rule L72), so several scenarios below combine this load with a
// trap.
func hot() *Scenario {
	c := base("hot", "reads and writes of one key at random nodes, under random faults")
	c.Partitions = 1
	c.Load.Clients = 12
	c.Load.Keys = 1
	c.Load.Think = 3 * ms
	c.Load.Mix = []Share{{"reader", 1}, {"writer", 1}}
	c.Clients = ClientFaults{}
	c.Process.Crash = 4 * time.Second
	c.Process.Pause = 3 * time.Second
	c.Process.Stall = 8 * time.Second
	c.Process.Transfer = 4 * time.Second
	c.Links.Cut = 900 * time.Millisecond
	c.Duration = 15 * time.Second
	return c
}

// trapped returns the hot scenario with one trap in place of its random process and link faults.
func trapped(name, about string, t Trap) *Scenario {
	c := hot()
	c.Name = name
	c.About = about
	c.Process.Crash = 0
	c.Process.Pause = 0
	c.Process.Stall = 0
	c.Process.Transfer = 0
	c.Links.Cut = 0
	if t.Name != "" {
		c.Traps = []Trap{t}
	}
	return c
}

func quorum() *Scenario {
	c := general()
	c.Name = "quorum"
	c.About = "the scenario general, with extreme clock drift"
	c.ClockPPM = 300_000
	return c
}

func leases() *Scenario {
	c := general()
	c.Name = "leases"
	c.About = "the scenario general, with --read-mode=lease"
	c.Leases = true
	return c
}

func xfer() *Scenario {
	c := trapped("xfer", "leaders that stop receiving messages once they start to transfer their leadership", Trap{"xfer", 0})
	c.Process.Transfer = 1500 * time.Millisecond
	return c
}

// drifty combines a long support duration with a fast network, so that clock drift exceeds all
// other delays.
func drifty() *Scenario {
	c := trapped("drifty", "isolated leaders, with the largest permitted clock drift", Trap{"drift", time.Second})
	c.Network = NetworkFaults{DelayMin: 20 * us, DelayMax: 60 * us}
	c.Disk = DiskFaults{SyncTime: 50 * us, ApplyMax: 100 * us, ReadMax: 100 * us, FlushTime: ms}
	c.Params = func(p *replication.Params) {
		p.SupportDuration = 3 * time.Second
		p.ElectionTicks = 60
		p.CampaignJitter = time.Millisecond
		p.CampaignWait = 0
	}
	c.Duration = 40 * time.Second
	c.Limits.Heal = 30 * time.Second
	return c
}

func paused() *Scenario {
	c := trapped("paused", "leaders pause for longer than their lease, with so many clients that some keep writing", Trap{"pause", 2500 * time.Millisecond})
	c.Leases = true
	// Use several keys, because a read would block behind an in-flight write of its key and never
	// return.
	c.Load.Clients = 200
	c.Load.Think = 250 * ms
	c.Load.Keys = 12
	c.Load.Mix = []Share{{"reader", 3}, {"writer", 1}}
	return c
}

func slowapply() *Scenario {
	c := hot()
	c.Name = "slowapply"
	c.About = "entries are applied slowly, while leaders change often"
	c.Disk.ApplyMax = 20 * ms
	c.Process.Transfer = 700 * time.Millisecond
	c.Process.Pause = 0
	return c
}

func slowread() *Scenario {
	c := trapped("slowread", "reads are so slow that the leader changes during them", Trap{})
	c.Leases = true
	c.Process.Transfer = 250 * time.Millisecond
	c.Disk.ReadMax = 400 * ms
	return c
}

func spiky() *Scenario {
	c := hot()
	c.Name = "spiky"
	c.About = "one message in ten is delayed by up to half a second"
	c.Network.Spike = 0.1
	c.Process.Crash = 0
	c.Process.Pause = 0
	return c
}

func sticky() *Scenario {
	c := trapped("sticky", "the follower on which the lease depends learns of a higher term from another follower", Trap{"sticky", 3 * time.Second})
	c.Load.Think = ms
	c.Duration = 40 * time.Second
	return c
}

func joint() *Scenario {
	c := trapped("joint", "leaders that are cut off while their configuration changes", Trap{"joint", 0})
	c.Nodes = 5
	c.Process.Move = 700 * time.Millisecond
	c.Links.Cut = 4 * time.Second
	c.Disk.ApplyMax = 6 * ms
	c.Duration = 60 * time.Second
	return c
}

// regain isolates a leader, and restores its leadership while reads that it started as a stale
// leader are still in flight.
func regain() *Scenario {
	c := trapped("regain", "a leader loses its leadership and regains it during one slow read", Trap{"regain", 3 * time.Second})
	c.Leases = true
	c.Disk.ReadMax = 400 * ms
	c.Load.Clients = 200
	c.Load.Think = 250 * ms
	c.Load.Keys = 60
	c.Load.Mix = []Share{{"reader", 8}, {"writer", 1}}
	c.Params = func(p *replication.Params) { p.ElectionTicks = 50 } // stale leaders last longer
	c.Duration = 30 * time.Second
	return c
}

// storage combines frequent crashes with disks that stall, and that lose or tear writes.
func storage() *Scenario {
	c := base("storage", "frequent crashes of one or all nodes, with slow disks and small logs")
	c.Process.Crash = 900 * time.Millisecond
	c.Process.CrashAll = 5 * time.Second
	c.Process.Stall = 6 * time.Second
	c.Process.SyncFail = 5 * time.Second
	c.Process.Full = 5 * time.Second
	c.Process.Flush = 300 * time.Millisecond
	c.Process.DownMax = time.Second
	c.Disk.SyncTime = 2 * ms
	c.Links.Cut = 4 * time.Second
	c.Load.ValueBytes = 600
	c.Node = smallLog
	return c
}

// rolling crashes nodes while nearly every log write starts a new segment.
func rolling() *Scenario {
	c := storage()
	c.Name = "rolling"
	c.About = "writes so large that each goes to a new, recycled log segment, and crashes in the middle of that"
	c.Load.ValueBytes = 2500
	c.Load.Mix = []Share{{"register", 1}, {"txn", 1}}
	c.Process = ProcessFaults{Crash: 300 * time.Millisecond, DownMax: 60 * time.Millisecond}
	c.Links = LinkFaults{}
	c.Duration = 15 * time.Second
	return c
}

// smallLog retains so little of the log that segments are recycled quickly.
func smallLog(c *node.Config) { c.LogKeepBytes = 16 << 10 }

// bitrot is like storage, but one machine's disk corrupts synced data.
func bitrot() *Scenario {
	c := storage()
	c.Name = "bitrot"
	c.About = "one machine's disk flips bits of the log, or goes back to an older state"
	c.Process.CrashAll = 0
	c.Process.Crash = 2 * time.Second
	c.Traps = []Trap{{"flip", 3 * time.Second}, {"rollback", 3 * time.Second}}
	return c
}

// rollback is like bitrot, but only reverts the log to older states, without flipping bits.
func rollback() *Scenario {
	c := bitrot()
	c.Name = "rollback"
	c.About = "one machine's log reverts to an older state"
	c.Traps = []Trap{{"rollback", time.Second}}
	return c
}

// horizon advances the clocks so that commit outcomes expire while clients still query them.
func horizon() *Scenario {
	c := base("horizon", "clients that ask for the outcome of a commit after the outcome horizon has passed it")
	c.Load.Mix = []Share{{"late", 6}, {"register", 1}, {"txn", 1}}
	c.Load.Keys = 2
	c.Load.Clients = 40
	c.Process.Transfer = 10 * time.Second
	c.Node = func(n *node.Config) {
		skipTime(n)
		n.Retention = 10 * time.Minute // the outcome horizon: the GC threshold may not pass it
		n.RetainInterval = 3 * time.Second
	}
	c.Script.Act = func(w *World) {
		for _, m := range w.machines {
			w.after(w.between(8*s, 25*s), func() { m.clock.wall += 11 * 60 * s })
		}
	}
	c.Duration = 90 * time.Second
	return c
}

// collected advances the clocks so that versions are garbage collected while clients still use
// them.
func collected() *Scenario {
	c := horizon()
	c.Name = "collected"
	c.About = "reads and commits at timestamps whose versions have been garbage collected"
	c.Load.Mix = []Share{{"old", 8}, {"register", 1}}
	c.Script.Act = func(w *World) {
		for range 3 {
			d := w.between(4*s, 60*s)
			for _, m := range w.machines {
				w.after(d, func() { m.clock.wall += 11 * 60 * s })
			}
		}
	}
	c.Load.Clients = 12
	c.Duration = 150 * time.Second
	return c
}

// window shortens the window of seen transaction IDs so that duplicates arrive after it has passed.
func window() *Scenario {
	c := transactions()
	c.Name = "window"
	c.About = "duplicate commits that arrive after the leader has dropped their IDs from memory"
	c.Node = func(n *node.Config) { n.Partition.SeenWindow = 150 * time.Millisecond }
	c.Load.Mix = []Share{{"register", 2}, {"counter", 2}, {"outcome", 4}, {"txn", 2}}
	c.Process.Transfer = 6 * time.Second
	c.Process.Stall = 2 * time.Second
	c.Clients.Double = 0.2
	return c
}

// transactions runs many clients on few keys while leaders change.
func transactions() *Scenario {
	c := base("transactions", "many clients on few keys, with lost responses and leader changes")
	c.Load.Clients = 24
	c.Load.Keys = 3
	c.Load.Think = 8 * ms
	c.Clients = ClientFaults{LoseRequest: 0.01, LoseAnswer: 0.06, Double: 0.06, DoubleLate: 3 * s, Cancel: 0.5}
	c.Process.Transfer = 1500 * time.Millisecond
	c.Process.Pause = 4 * time.Second
	c.Process.Crash = 8 * time.Second
	c.Disk.ReadMax = 4 * ms
	c.Disk.ApplyMax = 4 * ms
	c.Network.Spike = 0.02
	return c
}
