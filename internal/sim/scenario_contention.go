package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// progressScenarios check that no transaction starves under contention (rules F7, F9 and F10).
func progressScenarios() []*Scenario {
	turns := contended("live-turns", "commits of few and of many hot keys on one node, which must get those keys oldest first", 100*time.Millisecond, Share{"hot", 15}, Share{"wide", 1})
	turns.Nodes = 1
	turns.Partitions = 5

	additions := contended("live-additions", "additions to hot keys on several nodes, which rarely need a second attempt", 30*time.Millisecond, Share{"hot", 24})
	additions.Nodes = 5
	additions.Script.Act = limitRetries

	scans := contended("live-scans", "a slow transaction that scans keys under constant writes",
		4*time.Duration(slowWork), Share{"slow-scan", 1}, Share{"hot", 2}, Share{"insert", 2}, Share{"claimer", 1})
	scans.Load.Think = 10 * ms
	scans.Duration = 4 * time.Second

	long := contended("live-long", "a transaction so slow that it must extend the claims on its reads to finish", 4*time.Duration(longWork), Share{"long-scan", 1}, Share{"hot", 2}, Share{"insert", 2})
	long.Load.Think = 50 * ms
	long.Duration = 6 * time.Second

	claims := contended("live-claims", "read-modify-writes that claim hot keys in any order",
		time.Second, Share{"claimer", 16})
	claims.Duration = 2 * time.Second

	ties := contended("live-ties", "commits of equal age that lock hot keys in any order",
		time.Second, Share{"tied", 6})
	ties.Duration = 2 * time.Second

	return []*Scenario{
		turns, additions, scans, long, claims, ties,
		contended("live-wide", "a commit that overwrites all hot keys while others keep adding to them", 100*time.Millisecond, Share{"hot", 23}, Share{"wide", 1}),
	}
}

// contended returns a scenario without faults, in which every transaction must commit within wait. Each
// weight in the mix is a number of clients.
func contended(name, about string, wait time.Duration, mix ...Share) *Scenario {
	c := liveRivals()
	c.Name = name
	c.About = about
	c.Limits.Wait = wait
	c.Partitions = 3
	c.Duration = 300 * time.Millisecond
	c.Load.Mix = mix
	c.Load.Clients = 0
	c.Load.Think = ms
	c.Load.Anywhere = 0
	c.Load.TimeoutMin = 3 * s
	for _, x := range mix {
		c.Load.Clients += x.Weight
	}
	return c
}

// limitRetries checks at the end of the load that commits have needed at most 1.01 attempts on average.
func limitRetries(w *World) {
	w.after(w.phase.endOf-w.now, func() {
		commits := map[check.Result]int{}
		for _, o := range w.hist.ops.Ops {
			if o.Kind == check.Commit {
				commits[o.Result]++
			}
		}
		if done, refused := commits[check.Done], commits[check.Refused]; 100*refused >= done {
			w.violate("additions commute", "", "without any fault, %d attempts failed and %d committed", refused, done)
		}
	})
}

// persist runs a transaction. Under Limits.Wait there are no faults, so it must commit within that time
// and within the attempts of its plan.
func (c *client) persist(p plan, then func()) {
	w := c.w
	if c.s.Observed() == 0 { // the client needs the map, the terms and a timestamp for its age
		c.readAll(c.hotKeys(w.cfg.Partitions), readOpts{}, func(*check.Op) { then() })
		return
	}
	began, limit := w.now, ns(w.cfg.Limits.Wait)
	c.transact(p, func(a *attempt) {
		took, done := w.now-began, a.commit != nil && a.commit.Result == check.Done
		w.hist.counts["most attempts"] = max(w.hist.counts["most attempts"], a.number)
		w.hist.counts["longest transaction ms"] = max(w.hist.counts["longest transaction ms"], int(took/ms))
		if limit != 0 && (took > limit || !done && !w.phase.stopped) {
			w.violate("transactions progress", "", "without any fault, a transaction ended after %d ms and %d attempts: %v", took/ms, a.number, a.commit)
		}
		then()
	})
}

// hotKeys returns the hot keys of up to n partitions, in random order.
func (c *client) hotKeys(n int) (keys []kv.Key) {
	for _, p := range c.w.rng.Perm(c.w.cfg.Partitions) {
		keys = append(keys, c.w.key(p, "hot", 0))
	}
	return keys[:min(n, len(keys))]
}

// addToHotKeys adds to one or two hot keys, or sometimes reads them.
func addToHotKeys(c *client, then func()) {
	keys := c.hotKeys(min(2, 1+c.w.rng.IntN(8)))
	if c.w.rng.IntN(8) == 0 {
		c.readAll(keys, readOpts{}, func(*check.Op) { then() })
		return
	}
	c.persist(plan{decide: func(a *attempt) {
		for _, k := range keys {
			a.writes = append(a.writes, kv.Write{Kind: kv.WriteAdd, Key: k, Delta: c.delta()})
		}
	}}, then)
}

// overwriteHotKeys puts all hot keys, which are never free at the same time.
func overwriteHotKeys(c *client, then func()) {
	c.persist(plan{decide: func(a *attempt) {
		for _, k := range c.hotKeys(c.w.cfg.Partitions) {
			a.put(k, decimal(c.delta()))
		}
	}}, then)
}

// claimHotKeys claims two hot keys in random order, and increments them. Each of the other clients may
// have an older transaction, to which it loses.
func claimHotKeys(c *client, then func()) {
	keys := c.hotKeys(2)
	c.persist(plan{keys: keys, forUpdate: true, attempts: c.w.cfg.Load.Clients, decide: func(a *attempt) {
		for _, k := range keys {
			a.put(k, decimal(int64(numberOf(a.seen(k))+1)))
		}
	}}, then)
}

// commitTied writes hot keys with the age that all clients share, as copies of one request do (rule
// A7). It may lose a conflict, but must end within Limits.Wait. The keys beside the hot ones let it wait
// for a reservation as well as for a lock.
func commitTied(c *client, then func()) {
	w := c.w
	x := change{age: kv.Age{1}}
	for _, p := range w.rng.Perm(w.cfg.Partitions)[:1+w.rng.IntN(w.cfg.Partitions)] {
		for _, i := range w.rng.Perm(3)[:1+w.rng.IntN(2)] {
			x.writes = append(x.writes, kv.Write{Kind: kv.WritePut, Key: w.key(p, "hot", i), Value: w.value()})
		}
	}
	limit, over := ns(w.cfg.Limits.Wait), false
	w.after(limit, func() {
		if !over {
			w.violate("transactions progress", "", "without any fault, a commit among others of its age has waited for %d ms", limit/ms)
		}
	})
	commit := func(kv.Timestamp) {
		c.commit(x, func(*check.Op) {
			over = true
			then()
		})
	}
	if w.rng.IntN(4) == 0 {
		c.claim(x.writes[0].Key, nil, x.age, commit)
		return
	}
	commit(0)
}

// insertBesideHotKeys puts or deletes a key in the spans of slowScan. Its commit has no age.
func insertBesideHotKeys(c *client, then func()) {
	key := c.w.key(c.somePartition(), "hot", 1+c.someKey())
	c.commit(change{writes: c.w.puts([]kv.Key{key})}, func(*check.Op) { then() })
}

// These are times between the reads and the commit of slowScan.
const (
	slowWork = 400 * ms  // outlasts an ordinary claim
	longWork = 1500 * ms // outlasts a claim that is not extended
)

// slowScan returns a workload that scans the hot keys of all partitions, and writes another key much later.
// It must commit at the first attempt that protects its reads.
func slowScan(work ns) func(*client, func()) {
	return func(c *client, then func()) {
		w := c.w
		p := plan{
			work: work, attempts: protectedAttempt,
			decide: func(a *attempt) { a.put(w.key(c.somePartition(), "rep", 0), w.value()) },
		}
		for i := range w.cfg.Partitions {
			p.spans = append(p.spans, w.span(i, "hot"))
		}
		c.persist(p, then)
	}
}

func progressMutants() []MutantCase {
	return []MutantCase{
		{Mutant: invariant.YoungerPasses, Scenarios: []string{"live-wide"}, Seeds: 3},
		{Mutant: invariant.ClaimNeverYields, Scenarios: []string{"live-claims"}, Seeds: 3},
		{Mutant: invariant.TieUnbroken, Scenarios: []string{"live-ties"}, Seeds: 3},
		{Mutant: invariant.TieQueuedByArrival, Scenarios: []string{"live-ties"}, Seeds: 20},
		{Mutant: invariant.SpansUnclaimed, Scenarios: []string{"live-scans"}, Seeds: 3},
		{Mutant: invariant.ClaimNotExtended, Scenarios: []string{"live-long"}, Seeds: 3},
		{Mutant: invariant.AdditionsExclude, Scenarios: []string{"live-additions"}, Seeds: 3},
	}
}
