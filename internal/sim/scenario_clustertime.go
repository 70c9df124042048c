package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// This file compares cluster time with true time under outages and wall clock jumps
// (docs/design/time.md).

// timeLimit specifies how strictly a scenario's timestamps and TTLs are compared with true time.
type timeLimit int

const (
	// timeByDefault is timeAdmitted if no wall clock was changed and the monotonic clocks keep the
	// assumption of rule L3. Otherwise nothing is compared.
	timeByDefault timeLimit = iota
	timeAdmitted            // timestamps may be wrong in periods marked as unverified
	timeExact               // timestamps are never wrong
	timeVerified            // like timeExact, and no period is marked as unverified
)

// askTime asks the core's leader for cluster time.
func (w *World) askTime(then func(*kv.ClusterTime)) {
	w.admin(&kv.AdminRequest{Topology: &kv.TopologyQuery{Time: true}},
		func(a answer) bool { return a.err == nil }, func(a answer) {
			then(a.admin.Topology.Time)
		})
}

// timeLimit returns the effective limit. The result is timeByDefault only if no comparison applies.
func (w *World) timeLimit() timeLimit {
	changed := slices.ContainsFunc(w.machines, func(m *machine) bool { return m.clock.wall != m.clock.skew })
	if w.cfg.Limits.time == timeByDefault && !changed && w.cfg.ClockPPM <= w.params().ClockRateErrorPPM {
		return timeAdmitted
	}
	return w.cfg.Limits.time
}

// judgeTime compares the timestamps of all commits with true time.
func (w *World) judgeTime() {
	limit := w.timeLimit()
	if limit == timeByDefault || w.phase.broken != nil {
		return
	}
	a := w.coreSays(&kv.AdminRequest{Topology: &kv.TopologyQuery{Time: true}})
	if a == nil {
		return
	}
	told, began := a.Topology.Time, kv.MakeTimestamp(epochMillis+(w.phase.endOf-ns(w.cfg.Duration))/ms, 0)
	x := &check.TrueTime{
		Epoch: epochMillis, Shifts: w.hist.expiring.Shifts, Tolerance: kv.TimeErrorMax + time.Duration(skewMax),
	}
	if limit == timeAdmitted {
		x.Told = &kv.ClusterTime{Verified: true, Unverified: told.Unverified}
	}
	if f := check.Punctual(&w.hist.ops, x); len(f) > 0 {
		w.violate(f[0].Check, "", "%s; the cluster says %+v", f[0].Text, told)
	}
	if f := check.WithinBounds(&w.hist.ops, w.hist.staleReads, x.Tolerance); len(f) > 0 {
		w.violate(f[0].Check, "", "%s", f[0].Story())
	}
	if f := check.Outlived(&w.hist.ops, w.hist.ledger, x, w.lateness()); len(f) > 0 {
		w.violate(f[0].Check, f[0].Key, "%s", f[0].Story())
	}
	if limit >= timeExact && !told.Verified ||
		limit == timeVerified && !told.Verifies(began+kv.MakeTimestamp(5000, 0), told.Now) {
		w.violate("right clocks verify cluster time", "", "most clocks are right, and the cluster says %+v", told)
	}
}

// timeStage returns a scenario with keys that expire, whose core changes its leader often.
func timeStage(name, about string, limit timeLimit, act func(w *World)) *Scenario {
	c := base(name, about)
	c.Expiring = true
	c.Revisioned = 1
	c.ClockPPM = 1000
	c.Limits.time = limit
	c.Load.Clients = 6
	c.Load.Think = 120 * ms
	c.Load.Mix = []Share{{"timed", 2}, {"register", 1}}
	c.Duration = 60 * time.Second
	c.Script.Act = func(w *World) {
		w.after(5*s, func() { // by then the cluster has reached its version
			w.every(c.Duration/20, w.phase.endOf, w.moveCore)
			act(w)
		})
	}
	return c
}

func (w *World) moveCore() { w.transfer(kv.SystemPartition, kv.NodeID(1+w.rng.IntN(len(w.machines)))) }

// wrongBy picks a clock error of up to ten seconds, an hour or a year, in either direction.
func (w *World) wrongBy() ns {
	d := w.between(2*s, []ns{10 * s, 3600 * s, 365 * 24 * 3600 * s}[w.rng.IntN(3)])
	return d * ns(1-2*w.rng.IntN(2))
}

func timeScenarios() []*Scenario {
	alone := timeJumps()
	alone.Name = "time-jumps-alone"
	alone.About = "the scenario time-jumps on a single node"
	alone.Nodes = 1
	return []*Scenario{timeOutages(), timeJumps(), alone, timeSteps(), timeSlow(), timeAhead(), timeWeek()}
}

func timeOutages() *Scenario {
	c := timeStage("time-outages", "all nodes repeatedly stop for up to a minute, and one wall clock is wrong", timeVerified, func(w *World) {
		wrong := w.anyMachine(false)
		w.regularly(4*time.Second, w.phase.endOf, func() { wrong.clock.wall = w.wrongBy() })
		var outage func()
		outage = func() {
			d := w.upTo([]ns{s, 60 * s}[w.rng.IntN(2)])
			if w.now+d+5*s > w.phase.endOf {
				return
			}
			for _, m := range w.machines {
				m.crash(d + w.upTo(300*ms))
			}
			w.after(d+w.between(5*s, 12*s), outage)
		}
		w.after(w.upTo(5*s), outage)
		w.after(w.phase.endOf-w.now-ms, func() { w.wantNamed(wrong) })
	})
	c.Duration = 120 * time.Second
	return c
}

// wantNamed checks that the status names the wall clock of one machine, and no other.
func (w *World) wantNamed(wrong *machine) {
	w.after(3*s, func() {
		w.admin(&kv.AdminRequest{Status: &kv.StatusQuery{}},
			func(a answer) bool { return a.err == nil }, func(a answer) {
				for _, m := range w.machines {
					text := fmt.Sprintf("the wall clock of node %d ", m.id)
					if named := strings.Contains(strings.Join(a.admin.Status.Unhealthy, "\n"),
						text); named != (m == wrong) {
						w.violate("wrong clocks are named", "", "the clock of node %d is wrong, and the status says %q",
							wrong.id, a.admin.Status.Unhealthy)
					}
				}
			})
	})
}

func timeJumps() *Scenario {
	return timeStage("time-jumps", "most wall clocks jump, and come back within 20 s", timeExact, func(w *World) {
		var jump func()
		jump = func() {
			by, lasts, spared := w.wrongBy(), w.upTo(20*s), w.rng.IntN(2*len(w.machines))
			if w.now+lasts+3*s > w.phase.endOf {
				return
			}
			for i, m := range w.machines {
				if i != spared || len(w.machines) == 1 {
					m.clock.wall += by
					w.after(lasts, func() { m.clock.wall -= by })
				}
			}
			if len(w.machines) > 1 {
				// A restarted node must adopt its peers' cluster time, not their wall clocks.
				w.after(w.upTo(lasts), func() { w.anyMachine(true).crash(w.upTo(s)) })
			}
			w.after(lasts+w.between(3*s, 6*s), jump)
		}
		jump()
	})
}

// timeSteps steps all wall clocks permanently. A forward step exceeds the retention, and must
// expire neither a TTL nor a snapshot. After a backward step, cluster time must converge with the
// clocks.
func timeSteps() *Scenario {
	c := timeStage("time-steps", "all wall clocks jump permanently, and cluster time follows after five minutes", timeAdmitted, func(w *World) {
		by := 20 * 60 * s
		if w.rng.IntN(4) == 0 {
			by = -w.between(1500*ms, 2500*ms)
		}
		for _, m := range w.machines {
			m.clock.wall += by
		}
		w.hist.expiring.Shifts = append(w.hist.expiring.Shifts, check.Shift{At: w.now, By: by})
		for after, verified := range []bool{false, true} {
			w.after(290*s+ns(after)*48*s, func() {
				w.askTime(func(t *kv.ClusterTime) {
					if t.Verified != verified {
						w.violate("lasting jumps are followed after five minutes", "",
							"the clocks jumped by %d ms, and the cluster says %+v", by/ms, t)
					}
				})
			})
		}
	})
	c.Load.Clients = 10
	c.Load.Think = 400 * ms
	c.Load.Mix = []Share{{"timed", 3}, {"hold", 6}, {"register", 1}}
	c.Node = func(n *node.Config) {
		n.Retention = kv.RetentionMin
		n.RetainInterval = 2 * time.Second
		n.Core.HoldMax = holdMax
	}
	c.Duration = 345 * time.Second
	return c
}

// timeSlow widens the oracle's window, which each new leader of the core inherits.
func timeSlow() *Scenario {
	c := base("time-slow", "disks are slow for a while, and then the core changes its leader")
	c.Load.Clients = 8
	c.Load.Think = 50 * ms
	c.Load.Mix = []Share{{"register", 1}}
	c.Limits.time = timeExact
	c.Duration = 45 * time.Second
	c.Script.Act = func(w *World) {
		for at := 5 * s; at < 35*s; at += 14 * s {
			for _, m := range w.machines {
				w.after(at, func() { m.slowSyncs(1, 700*ms) })
				w.after(at+8*s, func() { m.slowSyncs(1, 0) })
			}
			for i := range ns(3) {
				w.after(at+11*s+i*s, w.moveCore)
			}
		}
	}
	return c
}

func timeMutants() []MutantCase {
	outages, jumps, steps := []string{"time-outages"}, []string{"time-jumps"}, []string{"time-steps"}
	return []MutantCase{
		{Mutant: invariant.ClockFromBound, Scenarios: outages, Seeds: 3},
		{Mutant: invariant.OwnClockTrusted, Scenarios: outages, Seeds: 3},
		{Mutant: invariant.LeadAccumulates, Scenarios: outages, Seeds: 3},
		{Mutant: invariant.JumpFollowed, Scenarios: []string{"time-jumps-alone"}, Seeds: 4},
		{Mutant: invariant.ElectionIsOutage, Scenarios: jumps, Seeds: 3},
		{Mutant: invariant.OutageBelieved, Scenarios: []string{"time-ahead"}, Seeds: 3},
		{Mutant: invariant.DueKeysServed, Scenarios: []string{"time-ahead"}, Seeds: 10},
		{Mutant: invariant.OutageIsStep, Scenarios: []string{"time-week"}, Seeds: 2},
		{Mutant: invariant.DoubtEndsTTL, Scenarios: []string{"time-week"}, Seeds: 2},
		{Mutant: invariant.StepEndsTTL, Scenarios: steps, Seeds: 5, SkipSeeds: 5},
		{Mutant: invariant.StepEndsHolds, Scenarios: steps, Seeds: 5, SkipSeeds: 5},
		{Mutant: invariant.DoubtUnrecorded, Scenarios: steps, Seeds: 2},
		{Mutant: invariant.WindowInherited, Scenarios: []string{"time-slow"}, Seeds: 3},
	}
}
