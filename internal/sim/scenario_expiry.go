package sim

import (
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

func expiringScenarios() []*Scenario {
	quorum := expiringAlone()
	quorum.Name = "expiring-quorum"
	quorum.About = "the scenario expiring, with extreme clock drift"
	quorum.ClockPPM = 300_000
	return append([]*Scenario{
		expiringAlone(), quorum, expiringGeneral(), expiringMoving(), expiringBacklog(), expiringUpgrade(),
	}, indexScenarios()...)
}

// expiringStage returns a scenario with correct clocks, in which lifetimes are compared with true time.
func expiringStage(name, about string) *Scenario {
	c := base(name, about)
	c.Expiring = true
	c.Revisioned = 1
	c.Load.Clients = 20
	c.Load.Mix = []Share{{"expiring", 19}, {"feed", 1}}
	c.Duration = 12 * time.Second
	return c
}

func expiringAlone() *Scenario {
	c := expiringStage("expiring", "keys that expire after a time or with a lease, while leaders change and machines pause and crash")
	c.Process.Transfer = 1500 * time.Millisecond
	c.Process.Pause = 4 * time.Second
	c.Process.Crash = 5 * time.Second
	c.Clients.LoseRequest = 0.05
	c.configure(skipTime)
	c.Script.Act = func(w *World) {
		if w.cfg.Indexed {
			w.dropLitter()
		}
		w.every(8*time.Second, w.phase.endOf, func() {
			ahead := w.upTo(20 * s)
			for _, m := range w.machines {
				m.clock.wall += ahead
			}
		})
	}
	return c
}

func expiringGeneral() *Scenario {
	c, faults := expiringStage("expiring-general", "keys that expire under the faults of general, but with right clocks"), general()
	c.LoopsMax = 3
	c.Links = faults.Links
	c.Process = faults.Process
	c.Process.WallJump = 0
	c.Load.Mix = []Share{{"feed", 1}, {"follow", 2}, {"stale", 1}, {"expiring", 16}}
	return c
}

func expiringMoving() *Scenario {
	c := merged("expiring-moving", "keys that expire while partitions split, merge and move, with short logs and a small schedule",
		expiringStage("", ""), 0.1)
	c.Nodes = 5
	c.Load.Mix = []Share{{"lingering", 1}, {"feed", 1}, {"expiring", 18}}
	c.Process.Move = 1500 * time.Millisecond
	c.Process.Transfer = 1500 * time.Millisecond
	c.Process.Crash = 4 * time.Second
	c.Process.CrashAll = 20 * time.Second
	c.configure(func(n *node.Config) {
		smallLog(n)
		n.ScheduleBytesMax = 4 << 10
	})
	return c
}

// expiringBacklog keeps leaders from deleting keys, while they can still serve reads without a timestamp.
func expiringBacklog() *Scenario {
	c := expiringStage("expiring-backlog", "keys stay due for seconds, because leaders get no timestamps or all nodes are down")
	c.Network.Spike = 0
	c.Network.SpikeMax = 0
	c.Load.TimeoutMin = 100 * ms
	c.Load.TimeoutMax = 400 * ms
	c.Process.Transfer = 3 * time.Second
	c.Duration = 16 * time.Second
	// Expiries outlive the requests that force them, and must stay within the limit on timestamp requests.
	c.configure(func(n *node.Config) { n.Partition.RequestsMax = 24 })
	c.Clients.Double = 0 // the duplicate of a commit that was refused for overload could succeed
	c.Script.Act = func(w *World) {
		for _, at := range []ns{3 * s, 10 * s} {
			w.after(at, func() {
				down := w.rng.IntN(3) == 0
				for _, m := range w.machines {
					if down {
						m.crash(4 * s)
					} else if p := m.alive(); p != nil {
						p.pauses.drawsLost = min(w.now+5*s, w.phase.endOf)
					}
				}
			})
		}
	}
	return c
}

// expiringUpgrade takes a cluster with an expiry index to version 13.
func expiringUpgrade() *Scenario {
	c := splitting("expiring-upgrade", "several nodes convert the expiry index under load, and crash while they do",
		expiringStage("", ""))
	c.Indexed = true
	c.Upgrade = true
	c.Load.Mix = []Share{{"converting", 1}}
	c.Process.Split = 4 * time.Second
	c.installs = []install{withoutHold}
	c.Duration = 18 * time.Second
	c.Script.Act = func(w *World) {
		w.traps.rollout = rollout{next: map[kv.NodeID]install{}, sprung: true}
		w.dropLitter()
		for i, m := range w.machines {
			w.after(ns(i)*s+w.upTo(s/2), func() { m.crash(w.upTo(200 * ms)) })
		}
		// A new leader of the core would postpone the upgrade.
		w.every(700*time.Millisecond, w.phase.endOf, func() {
			w.transfer(pick(w, w.traps.partitions...), w.anyMachine(false).id)
		})
	}
	return c
}

// stallsEntry reports whether a request is lost. For two seconds from the first mark of an upgrade, some
// transactions can lock only the index. The conversion must wait for them (rule T32).
func (w *World) stallsEntry(q *kv.Request) bool {
	if !w.cfg.Indexed || w.phase.calm || q == nil || q.Prepare == nil || w.marked(versionPrevious) == nil {
		return false
	}
	w.phase.marked = cmp.Or(w.phase.marked, w.now)
	return w.now < w.phase.marked+2*s && q.Prepare.ID[0]%2 == 0 && !slices.Contains(w.spaces.indexParts, q.Partition)
}

// withIndex holds the cluster of a scenario at version 12, where it keeps lifetimes in the expiry index.
func withIndex(c *Scenario) *Scenario {
	c.Indexed = true
	c.Load.Mix = []Share{{"indexed", 1}}
	return c
}

func indexScenarios() []*Scenario {
	held := withIndex(expiringAlone())
	held.Name = "expiring-indexed"
	held.About = "the scenario expiring at cluster version 12, with the expiry index"
	drift := withIndex(expiringAlone())
	drift.Name = "expiring-drift"
	drift.About = "the scenario expiring-indexed, with extreme clock drift"
	drift.ClockPPM = 300_000
	// This scenario has few clients and no faults, because leftover entries and restarted sweepers
	// would make a sweep start from an earlier position.
	late := withIndex(expiringStage("expiring-late",
		"entries of the expiry index that commit behind the position that the sweeper has reached"))
	late.Load.Clients = 3
	late.Load.Mix = []Share{{"overdue", 1}}
	late.Duration = 20 * time.Second
	return []*Scenario{held, drift, late, locatingScenario()}
}

func expiringMutants() []MutantCase {
	plain, backlog, upgrade := []string{"expiring"}, []string{"expiring-backlog"}, []string{"expiring-upgrade"}
	both := []string{"expiring-indexed", "expiring-drift"}
	return []MutantCase{
		{Mutant: invariant.HiddenByTimestamp, Scenarios: plain, Seeds: 3},
		{Mutant: invariant.HiddenByObserved, Scenarios: plain, Seeds: 3},
		{Mutant: invariant.HiddenUnwritten, Scenarios: backlog, Seeds: 3},
		{Mutant: invariant.DueIsAbsent, Scenarios: backlog, Seeds: 3},
		{Mutant: invariant.ExpiredDropped, Scenarios: plain, Seeds: 2},
		{Mutant: invariant.TTLInTimestamps, Scenarios: []string{"time-jumps"}, Seeds: 3},
		{Mutant: invariant.ReadUnforced, Scenarios: backlog, Seeds: 3},
		{Mutant: invariant.ConditionUnforced, Scenarios: backlog, Seeds: 5},
		{Mutant: invariant.OverdueScanned, Scenarios: backlog, Seeds: 15},
		{Mutant: invariant.ExpiryIgnoresWrite, Scenarios: []string{"expiring", "expiring-backlog"}, Seeds: 10},
		{Mutant: invariant.AdditionEndsTTL, Scenarios: plain, Seeds: 2},
		{Mutant: invariant.FoldEndsTTL, Scenarios: plain, Seeds: 2},
		{Mutant: invariant.UnscheduledLost, Scenarios: []string{"expiring-moving"}, Seeds: 5},
		{Mutant: invariant.LeasesUnlisted, Scenarios: plain, Seeds: 10},
		{Mutant: invariant.AdoptsAnyVersion, Scenarios: upgrade, Seeds: 3},
		{Mutant: invariant.AdoptionRewrites, Scenarios: upgrade, Seeds: 2},

		{Mutant: invariant.ExpiredByGuess, Scenarios: []string{"expiring-drift"}, Seeds: 20},
		{Mutant: invariant.RewrittenExpires, Scenarios: both, Seeds: 5},
		{Mutant: invariant.EntryWithoutKey, Scenarios: both, Seeds: 10},
		{Mutant: invariant.KeptUnseen, Scenarios: both, Seeds: 20},
		{Mutant: invariant.NoLookBack, Scenarios: []string{"expiring-late"}, Seeds: 10},
		{Mutant: invariant.LeaseUnasked, Scenarios: both, Seeds: 5},
		{Mutant: invariant.MisfiledStays, Scenarios: both, Seeds: 20},
		{Mutant: invariant.MarkIgnored, Scenarios: []string{"expiring-found"}, Seeds: 5},
		{Mutant: invariant.NewestPruned, Scenarios: []string{"expiring-found"}, Seeds: 5},
		{Mutant: invariant.MovedUnlocated, Scenarios: []string{"expiring-found"}, Seeds: 20},
	}
}
