package sim

import (
	"fmt"
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// This file sends far more transactions to the range keyspace than the queues hold, without any
// fault. That keyspace must keep committing, and the hash keyspace must not notice (rules H10 to H13).

const (
	burstCommits = 12 // that one client starts at once
	// burstGapMax is the longest time without a commit in the overloaded keyspace. It allows for a few
	// retries between partitions, and is far below the timeouts that would end a deadlock.
	burstGapMax = s
	// bystanderWaitMax is below the delay of a single retry between partitions.
	bystanderWaitMax = 90 * ms
)

func burstScenarios() []*Scenario {
	slots := bursting("bursts", "bursts of transactions on the same keys exceed the slots between partitions",
		func(n *node.Config) { n.RemoteRequestsMax = 40 })
	slots.Nodes = 5

	single := bursting("bursts-single", "the same on one node, which commits in parallel",
		func(n *node.Config) { n.RemoteRequestsMax = 40 })
	single.Nodes = 1

	queues := bursting("bursts-queues", "bursts of transactions on the same keys fill the queues of their partitions",
		func(n *node.Config) { n.Partition.RequestsMax = 12 })

	return []*Scenario{slots, single, queues}
}

func bursting(name, about string, limit func(*node.Config)) *Scenario {
	c := contended(name, about, 0, Share{"burst", 8}, Share{"bystander", 2})
	c.Partitions = 6
	c.HashPartitions = 2
	c.Duration = 3 * time.Second
	c.Load.Think = 20 * ms
	c.configure(limit)
	c.Script.Act = watchBursts
	return c
}

// watchBursts checks that the overloaded keyspace commits in every period of burstGapMax.
func watchBursts(w *World) {
	before := w.hist.counts["burst commits"]
	w.after(burstGapMax, func() {
		switch {
		case w.phase.stopped:
		case w.hist.counts["burst commits"] == before:
			w.violate("keyspaces progress", "", "without any fault, the overloaded keyspace has committed nothing for %d ms", burstGapMax/ms)
		default:
			watchBursts(w)
		}
	})
}

// burst starts burstCommits transactions at once, each of which overwrites the hot keys of all
// partitions, and waits until all have ended.
func burst(c *client, then func()) {
	w, left := c.w, burstCommits
	for range burstCommits {
		x := change{writes: w.puts(c.hotKeys(w.cfg.Partitions)), age: c.age(), timeout: 4 * s, once: 4 * s}
		c.commit(x, func(o *check.Op) {
			if o.Result == check.Done {
				w.hist.counts["burst commits"]++
			}
			left--
			if left == 0 {
				then()
			}
		})
	}
}

// bystander writes keys of its own in both partitions of the hash keyspace, and must commit within
// bystanderWaitMax. Its first commit is exempt, because it has to find the leaders.
func bystander(c *client, then func()) {
	w := c.w
	var keys []kv.Key
	for i := 0; len(keys) < w.cfg.HashPartitions; i++ {
		if k := fmt.Appendf(nil, "by%d/%d", c.id, i); int(kv.Bucket(k, w.cfg.HashPartitions)) == len(keys) {
			keys = append(keys, w.spaces.hash.FullKey(k))
		}
	}
	began, first := w.now, c.s.Observed() == 0
	c.commit(change{writes: w.puts(keys), age: c.age()}, func(o *check.Op) {
		if took := w.now - began; !first && !w.phase.stopped && (took > bystanderWaitMax || o.Result != check.Done) {
			w.violate("keyspaces progress", "", "beside the backlog of another keyspace, a transaction ended after %d ms: %v", took/ms, o)
		}
		w.hist.counts["bystander commits"]++
		then()
	})
}

func burstMutants() []MutantCase {
	return []MutantCase{
		{Mutant: invariant.FinishingQueues, Scenarios: []string{"bursts-queues"}, Seeds: 3},
		{Mutant: invariant.SlotsUnshared, Scenarios: []string{"bursts", "bursts-single"}, Seeds: 4},
		{Mutant: invariant.RefusedKeepsLocks, Scenarios: []string{"bursts-queues"}, Seeds: 3},
	}
}
