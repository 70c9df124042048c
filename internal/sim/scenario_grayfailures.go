package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// Gray failures slow components down without stopping them. Besides checking correctness, their
// scenarios limit failed requests and leader changes to a Budget.

// slowSyncs delays every nth sync of the machine's log.
func (m *machine) slowSyncs(n int, by ns) {
	m.disk.slowEvery = n
	m.disk.slowBy = by
	m.disk.syncs = m.w.rng.IntN(n)
	m.w.trace.line("node %d: one sync in %d takes %dms more", m.id, n, by/ms)
}

// starve lets the machine's process run only in short slices until the given time. Most waits for
// the CPU are short, and a few outlast a promise.
func (m *machine) starve(until ns) {
	w := m.w
	if w.now >= until || w.phase.calm {
		return
	}
	wait := min(ns(w.rng.ExpFloat64()*float64(80*ms)), 500*ms)
	if w.chance(0.02) {
		wait = w.between(500*ms, 1200*ms)
	}
	if p := m.alive(); p != nil {
		p.pause(wait)
	}
	w.after(wait+w.between(10*ms, 60*ms), func() { m.starve(until) })
}

// latencyBurst briefly delays all messages between nodes.
func (w *World) latencyBurst(longest ns) {
	lasts, by := w.between(200*ms, s), w.between(200*ms, longest)
	for _, a := range w.machines {
		for _, b := range w.machines {
			if a != b {
				w.net.slow(a.id, b.id, lasts, by)
			}
		}
	}
}

// grayStage returns a scenario in which nothing is lost, clients wait as long as Kubernetes does, and
// none of their requests may fail.
func grayStage(name, about string, elections int, act func(w *World, leader *machine)) *Scenario {
	c := grayLeader(name, about, elections, 0, act)
	c.Partitions = 2
	c.Revisioned = 1
	c.Load.Mix = []Share{{"counter", 3}, {"transfer", 2}, {"objects", 3}, {"register", 1}, {"lookups", 1}}
	c.Load.Clients = 10
	c.Load.Keys = 16
	c.Load.Think = 60 * ms
	c.Load.Cross = crossShare
	c.Load.CopyTimeout = 3 * s
	c.Load.TimeoutMin = 30 * s
	c.Load.TimeoutMax = 34 * s
	c.Duration = 45 * time.Second
	return c
}

// grayLeader returns a scenario with one partition and clients that quickly retry at another node,
// so that the gap between writes measures the recovery time. It calls act after two seconds without
// faults.
func grayLeader(name, about string, elections int, gap time.Duration, act func(w *World, leader *machine)) *Scenario {
	c := stage(name, about, gap, func(w *World, _ kv.PartitionID, x kv.NodeID) {
		w.spent = spending{} // a new cluster moves leaders for balance
		act(w, w.machine(x))
	})
	c.Load.TimeoutMin = 10 * s
	c.Load.TimeoutMax = 11 * s
	c.Limits.Budget = Budget{Judged: true, Elections: elections}
	return c
}

func grayScenarios() []*Scenario {
	return []*Scenario{
		grayMixed(), grayDisks(), grayElection(), grayOneDisk(), grayFollows(), grayFreezes(),
		grayCrashes(), grayBacklog(), grayLaggards(),
		grayStage("gray-stalls", "every tenth sync takes 0.4, 0.8 or 2 s, on all nodes", 2, func(w *World, _ *machine) {
			by := []ns{400 * ms, 800 * ms, 2 * s}[w.rng.IntN(3)]
			for _, m := range w.machines {
				m.slowSyncs(10, by)
			}
		}),
		grayStage("gray-rare-stalls", "each disk stalls for 0.8 s every few seconds, mostly while the others work", 2, func(w *World, _ *machine) {
			for _, m := range w.machines {
				w.regularly(4*time.Second, w.phase.endOf, func() { m.stall(800 * ms) })
			}
		}),
		grayStage("gray-cpu", "all nodes are starved of CPU time", 2, func(w *World, _ *machine) {
			for _, m := range w.machines {
				m.starve(w.phase.endOf)
			}
		}),
		grayStage("gray-latency", "all messages between nodes are late in bursts, which grow to a second", 2, func(w *World, _ *machine) {
			// The grace period is learned from delays that end no promise (L87).
			began := w.now
			w.regularly(1500*time.Millisecond, w.phase.endOf, func() {
				w.latencyBurst(min(300*ms+(w.now-began)/30, s))
			})
		}),
		grayLeader("gray-reset", "a proxy resets the connections of a healthy leader",
			1, time.Second, func(w *World, m *machine) {
				for _, o := range w.machines {
					if o != m {
						w.net.cutBoth(m.id, o.id, 400*ms, false)
						w.net.breakStreams(m.id, o.id)
					}
				}
			}),
		grayLeader("gray-hung", "the leader's disk hangs, and the other disks are healthy",
			1, 600*time.Millisecond, func(w *World, m *machine) {
				m.stall(w.phase.endOf - w.now)
			}),
		grayLeader("gray-hung-deaf", "the leader's disk hangs, and its first attempt to transfer its leadership is lost", 1, 1500*time.Millisecond, func(w *World, m *machine) {
			m.stall(w.phase.endOf - w.now)
			for _, o := range w.machines {
				w.after(250*ms, func() { w.net.cut(m.id, o.id, 900*ms, true) })
			}
		}),
	}
}

// grayMixed checks only correctness: health reports must never weaken a lease.
func grayMixed() *Scenario {
	c := revisionedGeneral()
	c.Name = "gray"
	c.About = "the scenario revised, with disks, CPUs and links that are slow for some seconds at a time"
	c.Limits.Heal = 20 * time.Second // timeouts stay long for a while after the last delay
	c.Script.Act = func(w *World) {
		end := w.phase.endOf
		w.every(4*time.Second, end, func() {
			m := w.anyMachine(w.chance(0.5))
			m.slowSyncs(1+w.rng.IntN(2)*9, w.between(30*ms, 700*ms))
			w.after(w.upTo(8*s), func() { m.slowSyncs(1, 0) })
		})
		w.every(6*time.Second, end, func() { w.anyMachine(w.chance(0.5)).starve(w.now + w.upTo(6*s)) })
		w.every(4*time.Second, end, func() { w.latencyBurst(s) })
	}
	return c
}

// grayDisks slows all disks, but not at the same moment: a leader may hand over just before its
// successor becomes as slow.
func grayDisks() *Scenario {
	c := grayStage("gray-disks", "every sync takes 0.5 s, on all nodes", 2, func(w *World, _ *machine) {
		for _, m := range w.machines {
			w.after(w.upTo(1500*ms), func() { m.slowSyncs(1, 500*ms) })
		}
	})
	c.Load.Mix = []Share{{"counter", 2}, {"objects", 1}}
	c.Load.Clients = 24
	c.Limits.Gap = 6 * time.Second
	return c
}

// grayElection loses a leader while votes take longer than any fixed election timeout (L86).
func grayElection() *Scenario {
	c := grayStage("gray-election", "every sync takes 1.5 s, and the leader is lost", 2, func(w *World, _ *machine) {
		for _, m := range w.machines {
			m.slowSyncs(1, 1500*ms)
		}
		w.after(6*s, func() {
			if p, _ := w.leader(w.traps.partitions[0]); p != nil {
				p.m.crash(3600 * s)
			}
		})
	})
	c.Load.Mix = []Share{{"counter", 1}}
	return c
}

// grayOneDisk slows the leader's disk without ever stalling it. The node must lead nothing five
// seconds later, and placement must not give it leaders back (L84, L85). With an even seed, the disk
// recovers at that time.
func grayOneDisk() *Scenario {
	slowDown := func(w *World, m *machine) {
		m.slowSyncs(1, 100*ms)
		if w.cfg.seed%2 == 0 { // once the disk has recovered, only the node's rest keeps leaders away
			w.after(5*s, func() { m.slowSyncs(1, 0) })
		}
		for at := 5 * s; w.now+at < w.phase.endOf; at += 500 * ms {
			w.after(at, func() {
				for _, id := range append([]kv.PartitionID{kv.SystemPartition}, w.traps.partitions...) {
					if p, _ := w.leader(id); p != nil && p.m == m {
						w.violate("slow nodes do not lead", "", "node %d leads partition %d, %d ms after its disk became slow", m.id, id, at/ms)
					}
				}
			})
		}
	}
	c := grayStage("gray-one-disk", "only the leader's disk is slow, at 0.1 s a sync", 2, func(w *World, _ *machine) {
		// With this many partitions, the first balancing lasts longer. Its moves are not caused by the fault.
		w.after(3*s, func() {
			if p, _ := w.leader(w.traps.partitions[0]); p != nil {
				w.spent = spending{}
				slowDown(w, p.m)
			}
		})
	})
	c.Partitions = 5
	c.Duration = 23 * time.Second
	return c
}

// grayFollows makes whichever node leads slow, so that no handover can help (L85).
func grayFollows() *Scenario {
	c := grayLeader("gray-follows", "the disk of whichever node leads is slow", 2, 0, func(w *World, _ *machine) {
		w.regularly(200*time.Millisecond, w.phase.endOf, func() {
			p, _ := w.leader(w.traps.partitions[0])
			for _, m := range w.machines {
				m.disk.slowEvery = 1
				m.disk.slowBy = 0
				if p != nil && p.m == m {
					m.disk.slowBy = 100 * ms
				}
			}
		})
	})
	c.Duration = 25 * time.Second
	return c
}

// grayFreezes freezes one leader after another. The last failover must be as quick as the first (L87).
func grayFreezes() *Scenario {
	const freezes = 10
	c := grayLeader("gray-freezes", "the leader's process pauses every few seconds",
		freezes, 1500*time.Millisecond, func(w *World, _ *machine) {
			for i := range ns(freezes) {
				w.after(i*3*s, func() {
					if p, _ := w.leader(w.traps.partitions[0]); p != nil {
						p.pause(2 * s)
					}
				})
			}
		})
	c.Duration = 34 * time.Second
	c.configure(func(n *node.Config) { n.Core.LeaderMovesMax = -1 }) // only failovers count
	return c
}

// grayCrashes crashes the leaders of the core and of a partition in turn, while one follower is
// behind. Writes must resume within one election of the end of the promises, without waiting for
// any timeout (L89, L90).
func grayCrashes() *Scenario {
	const crashes = 10
	// The promises last 600 ms and the follower is cut off 20 ms earlier. The rest allows for the
	// campaign, one retry of it, and the client's next write.
	const gap = 750 * time.Millisecond
	c := grayLeader("gray-crashes", "a leader crashes every few seconds", crashes, gap, func(w *World, _ *machine) {
		for i := range ns(crashes) {
			w.after(i*3*s+w.upTo(100*ms), func() {
				if p, _ := w.leader([]kv.PartitionID{kv.SystemPartition, w.traps.partitions[0]}[i%2]); p != nil {
					w.net.cut(p.m.id, w.anyMachine(false).id, 100*ms, true)
					w.after(20*ms, func() { p.m.crash(s) })
				}
			})
		}
	})
	c.Duration = 34 * time.Second
	c.Load.Clients = 2
	c.Load.CopyTimeout = 3 * s
	c.configure(func(n *node.Config) { n.Core.LeaderMovesMax = -1 }) // only failovers count
	return c
}

// grayBacklog loses the leader while a follower has the whole log, but needs seconds to apply it (L9).
func grayBacklog() *Scenario {
	c := grayLeader("gray-backlog", "the leader crashes while a follower is far behind in applying the log", 3, 1500*time.Millisecond, func(w *World, m *machine) {
		w.transfer(kv.SystemPartition, m.id)
		// Consecutive seeds take the followers in turn, because only one of them campaigns first.
		follower := w.machines[(int(m.id)+int(w.cfg.seed%2))%len(w.machines)]
		w.after(s/2, func() { follower.disk.applies = w.now + 7*s })
		w.after(w.between(s, 3*s), func() { m.crash(3600 * s) })
	})
	c.configure(func(n *node.Config) { n.Core.LeaderMovesMax = -1 }) // only failovers count
	return c
}

// grayLaggards gives the balancer a reason to move leaders while all other voters lag (L9).
func grayLaggards() *Scenario {
	c := grayLeader("gray-laggards", "a drain ends while the nodes without leaders are far behind in applying the log", 1, time.Second, func(w *World, leader *machine) {
		for _, m := range w.machines {
			if m == leader {
				continue
			}
			setDuty := func(d kv.Duty) {
				w.admin(&kv.AdminRequest{SetDuty: &kv.SetDuty{Node: m.id, Duty: d}},
					func(a answer) bool { return a.err == nil }, func(answer) {})
			}
			setDuty(kv.DutyDrained)
			w.after(3*s, func() {
				w.spent = spending{}
				m.disk.applies = w.now + 12*s
			})
			w.after(7*s, func() { setDuty(kv.DutyActive) })
		}
	})
	c.Partitions = 4
	c.Duration = 20 * time.Second
	c.configure(func(n *node.Config) { n.Core.Spread = true })
	return c
}

func grayMutants() []MutantCase {
	return []MutantCase{
		{Mutant: invariant.YieldToAnyone, Scenarios: []string{"gray-stalls"}, Seeds: 3},
		{Mutant: invariant.StallsForgotten, Scenarios: []string{"gray-rare-stalls"}, Seeds: 3},
		{Mutant: invariant.SlowLeads, Scenarios: []string{"gray-one-disk"}, Seeds: 2},
		{Mutant: invariant.LaggardLeads, Scenarios: []string{"gray-backlog"}, Seeds: 3},
		{Mutant: invariant.LagUnreported, Scenarios: []string{"gray-laggards"}, Seeds: 3},
		{Mutant: invariant.FollowersKept, Scenarios: []string{"gray-hung-deaf"}, Seeds: 3},
		{Mutant: invariant.RestIgnored, Scenarios: []string{"gray-one-disk"}, Seeds: 3},
		{Mutant: invariant.NoBackoff, Scenarios: []string{"gray-follows"}, Seeds: 2},
		{Mutant: invariant.NoDiskSlack, Scenarios: []string{"gray-election"}, Seeds: 3},
		{Mutant: invariant.NoGrace, Scenarios: []string{"gray-cpu"}, Seeds: 5},
		{Mutant: invariant.FreezeCounts, Scenarios: []string{"gray-freezes"}, Seeds: 3},
		{Mutant: invariant.ResetEndsPromise, Scenarios: []string{"gray-reset"}, Seeds: 2},
		{Mutant: invariant.OverdueNamed, Scenarios: []string{"gray-crashes"}, Seeds: 8},
		{Mutant: invariant.EarlyDrawDropped, Scenarios: []string{"gray-crashes"}, Seeds: 3},
	}
}
