package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/sim/check/revisioned"
	"github.com/kvd-db/kvd/replication"
)

// revisionedMix is the default workload mix for revisioned keyspaces.
var revisionedMix = []Share{{"objects", 4}, {"revise", 4}, {"lookups", 3}, {"watch", 4}, {"lessee", 4}, {"compact", 1}}

func revisionedScenarios() []*Scenario {
	return []*Scenario{
		revisionedGeneral(), revisionedQuorum(), revisionedMoving(), revisionedStorage(), revisionedQuick(),
		revisionedLed(), revisionedLessees(), revisionedStill(),
		revisionedCut(), revisionedImport(), revisionedOnce(), revisionedLate(), revisionedForgetful(),
		revisionedDeposed(), revisionedHasty(),
		revisionedRestore(), revisionedJump(), revisionedRecreated(), revisionedRevoked(), revisionedLarge(),
		revisionedAuto(), revisionedLagging(), revisionedTailed(),
	}
}

// revisionedGeneral adds revisioned keyspaces to the general scenario.
func revisionedGeneral() *Scenario {
	c := general()
	c.Name = "revised"
	c.About = "the scenario general, with two revisioned keyspaces: transactions, old revisions, watchers, leases, compactions"
	c.Partitions = 1
	c.HashPartitions = 0
	c.Revisioned = 2
	c.Load.Clients = 48
	c.Load.Mix = append([]Share{{"register", 2}, {"counter", 1}, {"bank", 1}}, revisionedMix...)
	c.Node = forgetsSoon
	c.Duration = 40 * time.Second
	return c
}

// revisionedQuorum is like revisionedGeneral, but its clocks are unfit for leases.
func revisionedQuorum() *Scenario {
	c := revisionedGeneral()
	c.Name = "revised-quorum"
	c.About = "the scenario revised, with extreme clock drift"
	c.ClockPPM = 300_000
	return c
}

// revisionedMoving has more nodes than replicas, and replicas that move all the time.
func revisionedMoving() *Scenario {
	c := revisionedGeneral()
	c.Name = "revised-moving"
	c.About = "the scenario revised on five nodes, between which replicas move all the time"
	c.Nodes = 5
	c.Process.Move = 900 * time.Millisecond
	c.Process.CrashAll = 0
	return c
}

// revisionedStorage adds frequent crashes and slow, full or failing disks.
func revisionedStorage() *Scenario {
	c := revisionedGeneral()
	s := storage()
	c.Name = "revised-storage"
	c.About = "the scenario revised, with frequent crashes of one or all nodes, slow disks and small logs"
	c.Process = s.Process
	c.Disk = s.Disk
	c.Links = s.Links
	c.Process.Engine = EngineFaults{Full: 5 * time.Second, FullMax: 1500 * time.Millisecond, Fail: 10 * time.Second}
	c.Node = func(n *node.Config) {
		smallLog(n)
		forgetsSoon(n)
	}
	return c
}

// revisionedAlone returns a scenario with one revisioned keyspace and only the faults of base.
func revisionedAlone(name, about string) *Scenario {
	c := base(name, about)
	c.Partitions = 1
	c.Revisioned = 1
	c.Load.Clients = 40
	c.Load.Think = 10 * ms
	c.Load.Mix = revisionedMix
	c.Node = forgetsSoon
	c.Duration = 15 * time.Second
	return c
}

// forgetsSoon collects old versions as early as possible. It also keeps so few changes in memory
// that watchers alternate between memory and the engine.
func forgetsSoon(n *node.Config) {
	n.RetainInterval = time.Second
	n.RecentBytesMax = 1 << 10
	n.ReceiptWindow = 3 * time.Second
}

// revisionedQuick has clients write back to back while the engines lag behind the log.
func revisionedQuick() *Scenario {
	c := revisionedAlone("revised-quick", "a revisioned keyspace whose clients write without a pause, while applying and reading take long")
	c.Load.Keys = 3
	c.Load.Think = ms
	c.Disk.ApplyMax = 15 * ms
	c.Disk.ReadMax = 15 * ms
	c.Process.Transfer = 3 * time.Second
	c.Process.Crash = 5 * time.Second
	c.Duration = 8 * time.Second
	return c
}

// revisionedLagging slows the syncs of whichever node leads, so that followers apply entries before
// the leader does (R8).
func revisionedLagging() *Scenario {
	c := revisionedAlone("revised-lagging", "revisioned reads at any replica and at the leader, whose disk is always the slowest")
	c.Load.Clients = 12
	c.Load.Mix = []Share{{"objects", 1}, {"lookups", 4}}
	c.Duration = 5 * time.Second
	c.Script.Act = func(w *World) {
		w.regularly(200*time.Millisecond, w.phase.endOf, func() {
			for _, m := range w.machines {
				m.disk.slowEvery = 1
				m.disk.slowBy = 0
			}
			for _, d := range w.spaces.revisioned {
				if p, _ := w.leader(d.partition); p != nil {
					p.m.disk.slowBy = 150 * ms
				}
			}
		})
	}
	return c
}

// revisionedLed changes leaders constantly. It has only one watcher, so many leaders write before
// their first request for changes.
func revisionedLed() *Scenario {
	c := revisionedAlone("revised-led", "frequent leader changes in a revisioned keyspace, with many writers and one watcher")
	c.Load.Mix = []Share{{"revise", 2}, {"objects", 1}}
	c.Load.Think = ms
	c.Process.Transfer = 250 * time.Millisecond
	c.Node = nil
	c.Duration = 8 * time.Second
	return c
}

// revisionedTailed has many watchers at followers (rule R39).
func revisionedTailed() *Scenario {
	c := revisionedLed()
	c.Name = "revised-tailed"
	c.About = "watchers that read at followers, whose engines lag, while the leader keeps changing"
	c.Load.Mix = []Share{{"revise", 1}, {"objects", 1}, {"watch", 4}}
	c.Load.Clients = 24
	c.Disk.ApplyMax = 30 * ms
	c.Duration = 5 * time.Second
	return c
}

// revisionedLessees has many lease holders, and changes leaders about as often as leases expire.
func revisionedLessees() *Scenario {
	c := revisionedAlone("revised-lessees", "many etcd leases, and leaders that change about as often as those leases end")
	c.Load.Mix = []Share{{"lessee", 1}}
	c.Process.Transfer = 2500 * time.Millisecond
	return c
}

// revisionedRevoked ends leases whose keys the leader does not list (rule R14a), beside readers and
// writers.
func revisionedRevoked() *Scenario {
	c := revisionedQuick()
	c.Name = "revised-revoked"
	c.About = "etcd leases with several keys end all the time, while applying and reading take long"
	c.Load.Clients = 24
	c.Load.Keys = 12
	c.Load.Think = 10 * ms
	c.Load.Mix = []Share{{"revoker", 2}, {"lookups", 4}, {"revise", 2}, {"lessee", 1}, {"watch", 1}}
	return c
}

// revisionedLarge makes many transactions large writes (rule R5a), beside ordinary ones and leases.
func revisionedLarge() *Scenario {
	c := revisionedRevoked()
	c.Name = "revised-large"
	c.About = "transactions over more than two keys are evaluated off the event loop, while applying and reading take long"
	c.Load.Mix = []Share{
		{"revise", 5}, {"lookups", 3}, {"objects", 1}, {"revoker", 1}, {"lessee", 2}, {"watch", 1}, {"compact", 1},
	}
	c.Node = func(n *node.Config) {
		forgetsSoon(n)
		n.RangeKeysMax = 2
	}
	return c
}

// revisionedStill pauses the whole cluster for longer than a lease's TTL, during which no client
// can renew its lease.
func revisionedStill() *Scenario {
	c := revisionedAlone("revised-still", "all machines pause at once, for longer than the TTL of an etcd lease")
	c.Load.Mix = []Share{{"lessee", 4}, {"revise", 1}}
	c.Script.Act = func(w *World) { w.regularly(5*time.Second, w.phase.endOf, w.standStill) }
	return c
}

// standStill pauses all machines, unless they are already paused.
func (w *World) standStill() {
	if p := w.machines[0].alive(); p != nil && w.now < p.pauses.paused {
		return
	}
	d := leaseMin + w.upTo(leaseMax-leaseMin)
	for _, m := range w.machines {
		if p := m.alive(); p != nil {
			p.pause(d)
		}
	}
	for _, x := range w.spaces.revisioned {
		x.hist.Still = append(x.hist.Still, revisioned.Pause{From: w.now, To: w.now + d})
	}
}

// revisionedCut isolates leaders. The stale leaders are asked to renew leases that their successors
// expire.
func revisionedCut() *Scenario {
	c := revisionedAlone("revised-cut", "stale leaders that are isolated for longer than the TTL of an etcd lease")
	c.Load.Mix = []Share{{"lessee", 5}, {"objects", 1}}
	c.Load.Anywhere = 0.5
	c.Params = func(p *replication.Params) { p.ElectionTicks = 60 }
	c.Script.Act = func(w *World) {
		w.regularly(8*time.Second, w.phase.endOf, func() {
			if p, _ := w.leader(w.spaces.revisioned[0].partition); p != nil {
				for _, m := range w.machines {
					w.net.cutBoth(p.m.id, m.id, 6*s, false)
				}
			}
		})
	}
	c.Duration = 25 * time.Second
	return c
}

func revisionedMutants() []MutantCase {
	quick := []string{"revised-quick"}
	once := []string{"revised-once"}
	return []MutantCase{
		{Mutant: invariant.OverlayEarly, Scenarios: quick, Seeds: 5},
		{Mutant: invariant.NothingUnlogged, Scenarios: quick, Seeds: 10},
		{Mutant: invariant.ReadUnapplied, Scenarios: quick, Seeds: 5},
		{Mutant: invariant.FollowersOverlooked, Scenarios: []string{"revised-lagging"}, Seeds: 10},
		{Mutant: invariant.CountMissesDeletion, Scenarios: quick, Seeds: 10},
		{Mutant: invariant.CountOutlivesUnlisted, Scenarios: []string{"revised-large", "revised-revoked"}, Seeds: 10},
		{Mutant: invariant.RevisionApart, Scenarios: quick, Seeds: 5},
		{Mutant: invariant.CompactionEatsDelete, Scenarios: []string{"revised-quick", "revised-forgetful"}, Seeds: 15},
		{Mutant: invariant.CompactedYoung, Scenarios: []string{"revised-auto"}, Seeds: 3},
		{Mutant: invariant.CompactedWhileHeld, Scenarios: []string{"revised-auto"}, Seeds: 3},
		{Mutant: invariant.HoldLostWithLeader, Scenarios: []string{"revised-auto"}, Seeds: 10},
		{Mutant: invariant.ListSkipsEntry, Scenarios: []string{"revised-led"}, Seeds: 5},
		{Mutant: invariant.RingGap, Scenarios: []string{"revised-led"}, Seeds: 5},
		{Mutant: invariant.PreparedStale, Scenarios: quick, Seeds: 10},
		{Mutant: invariant.PreparedOvertaken, Scenarios: quick, Seeds: 5},
		{Mutant: invariant.MarkAhead, Scenarios: quick, Seeds: 5},
		{Mutant: invariant.OmittedSpanShort, Scenarios: quick, Seeds: 5},
		{Mutant: invariant.PieceSkipsKeys, Scenarios: quick, Seeds: 5},
		{Mutant: invariant.PreviousEarly, Scenarios: quick, Seeds: 5},
		{Mutant: invariant.RenewUnproven, Scenarios: []string{"revised-cut"}, Seeds: 10},
		{Mutant: invariant.PauseExpires, Scenarios: []string{"revised-still"}, Seeds: 5},
		{Mutant: invariant.LeaseKept, Scenarios: []string{"revised-lessees"}, Seeds: 5},
		{Mutant: invariant.OldLeaseDeletes, Scenarios: quick, Seeds: 5},
		{Mutant: invariant.UnlistedOverlooked, Scenarios: []string{"revised-revoked"}, Seeds: 5},
		{Mutant: invariant.UnlistedStillRead, Scenarios: []string{"revised-revoked"}, Seeds: 5},
		{Mutant: invariant.LargeUnapplied, Scenarios: []string{"revised-large"}, Seeds: 5},
		{Mutant: invariant.LargeOverlooked, Scenarios: []string{"revised-large"}, Seeds: 5},
		{Mutant: invariant.LargeKeepsLeases, Scenarios: []string{"revised-large"}, Seeds: 10},
		{Mutant: invariant.RevisedTwice, Scenarios: quick, Seeds: 5},
		{Mutant: invariant.WriteRepeated, Scenarios: once, Seeds: 5},
		{Mutant: invariant.IDLeftOpen, Scenarios: once, Seeds: 5},
		{Mutant: invariant.OlderTermExecuted, Scenarios: []string{"revised-late"}, Seeds: 10},
		{Mutant: invariant.DeposedDenies, Scenarios: []string{"revised-deposed"}, Seeds: 10},
		{Mutant: invariant.ReceiptUnlogged, Scenarios: once, Seeds: 5},
		{Mutant: invariant.ReceiptUncommitted, Scenarios: once, Seeds: 20},
		{Mutant: invariant.ReceiptOverwritten, Scenarios: []string{"revised-hasty"}, Seeds: 10},
		{Mutant: invariant.RebuiltAtNewest, Scenarios: once, Seeds: 5},
		{Mutant: invariant.CollectedAtOnce, Scenarios: once, Seeds: 10},
		{Mutant: invariant.PinsForgotten, Scenarios: []string{"revised-late"}, Seeds: 20},
		{Mutant: invariant.DiscardedDenied, Scenarios: []string{"revised-forgetful"}, Seeds: 10},
	}
}
