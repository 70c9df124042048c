package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// This file tests commits that write one partition and only read others (rules K3 to K7).

// lostValidations is the trap that loses some of the requests that validate reads.
const lostValidations = "lost-validations"

// validating returns a scenario of such commits among other writers of their keys, with leader changes.
func validating(name, about string) *Scenario {
	c := adding(name, about)
	c.Load.Mix = []Share{{"consult", 10}, {"skew", 3}, {"stock", 2}, {"restock", 2}, {"stale", 2}, {"feed", 1}}
	c.Load.Keys = 5
	return c
}

func validationScenarios() []*Scenario {
	faulty := validating("validations", "commits that only read other partitions, among add locks, crashes and lost requests")
	faulty.LoopsMax = 2
	faulty.Duration = 6 * time.Second
	faulty.Traps = []Trap{{lostValidations, 0}}
	faulty.Process.Crash = 3 * time.Second
	faulty.Process.Pause = 6 * time.Second
	faulty.Links.Cut = 6 * time.Second

	slow := validating("validations-slow", "slow validations of a commit's reads, which closed timestamps and later writers must not overtake")
	slow.Network.Reorder = true
	slow.Network.Spike = 0.1
	slow.Network.SpikeMax = 60 * ms
	slow.Load.Mix = []Share{{"consult", 8}, {"stock", 1}, {"stale", 2}}
	slow.Load.Keys = 12

	leased := validating("validations-leases", "commits that only read other partitions, with --read-mode=lease")
	leased.Leases = true

	old := collected()
	old.Name = "validations-collected"
	old.About = "commits that only read other partitions, while the GC threshold jumps forward"
	old.Load.Mix = []Share{{"consult", 1}}
	old.Load.Think = 500 * ms
	old.Partitions = 3
	old.Duration = 80 * time.Second

	crossed := contended("live-validations", "commits that each read what another writes, and must not wait for each other", 150*time.Millisecond, Share{"consult", 8})
	crossed.Load.Keys = 2

	lost := contended("live-unvalidated", "commits whose requests to validate their reads are lost, and which must soon take locks instead", 700*time.Millisecond, Share{"consult", 8})
	lost.Traps = []Trap{{lostValidations, 0}}
	lost.Duration = 2 * time.Second

	merges := validating("", "")
	merges.Duration = 8 * time.Second
	return []*Scenario{
		faulty, slow, leased, old, crossed, lost,
		merged("validations-merges", "splits and merges under commits that only read other partitions", merges, 0),
	}
}

// losesValidation counts a request that validates reads, and reports whether a trap drops the request.
func (w *World) losesValidation(q *kv.Request) bool {
	if q == nil || q.Read == nil {
		return false
	}
	w.hist.counts["validations"]++
	return w.traps.byEvent[lostValidations] && !w.phase.calm && w.chance(0.02)
}

// consultation plans a transaction that reads some stocks, and then puts, deletes or adds to one stock.
func (c *client) consultation() (p plan, written kv.Key) {
	w := c.w
	written = w.key(c.somePartition(), "stk", c.someKey())
	return plan{keys: c.stocks(), decide: func(a *attempt) {
		switch w.rng.IntN(5) {
		case 0:
			a.writes = []kv.Write{{Kind: kv.WriteDelete, Key: written}}
		case 1:
			a.writes = []kv.Write{{Kind: kv.WriteAdd, Key: written, Delta: c.delta()}}
		default:
			a.put(written, decimal(c.delta()))
		}
	}}, written
}

// consult runs such a transaction, and reads its write from any replica. Under Limits.Wait, it makes one
// attempt, which must end in that time.
func consult(c *client, then func()) {
	w := c.w
	p, written := c.consultation()
	limit := ns(w.cfg.Limits.Wait)
	if limit != 0 {
		p.attempts = 1
	}
	c.transact(p, func(a *attempt) {
		o := a.commit
		if o != nil && limit != 0 && w.now-o.Call > limit {
			w.violate("transactions progress", "", "a commit that only read other partitions took %d ms",
				(w.now-o.Call)/ms)
		}
		if o == nil || o.Result != check.Done {
			then()
			return
		}
		c.readAll([]kv.Key{written},
			readOpts{at: o.Timestamp, past: true, node: c.anyNode(), stale: kv.Stale{Follower: true}},
			func(*check.Op) { then() })
	})
}

func validationMutants() []MutantCase {
	return []MutantCase{
		{Mutant: invariant.ValidationNoAwait, Scenarios: []string{"live-validations"}, Seeds: 3},
		{Mutant: invariant.ValidationIgnoresLocks, Scenarios: []string{"validations"}, Seeds: 20},
		{Mutant: invariant.ValidationAwaitsLater, Scenarios: []string{"live-validations"}, Seeds: 3},
		{Mutant: invariant.HandOnValidating, Scenarios: []string{"live-validations"}, Seeds: 3},
		{Mutant: invariant.ClosedWhileValidating, Scenarios: []string{"validations-slow"}, Seeds: 20},
		{Mutant: invariant.ValidationUnbounded, Scenarios: []string{"live-unvalidated"}, Seeds: 3},
	}
}
