package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// checkScenarios test conditions on keys that a commit need not write (rule C11).
func checkScenarios() []*Scenario {
	guards := func() *Scenario {
		c := crossing("guards", "commits that check keys which others write, while leaders fail",
			Share{"guard", 3}, Share{"register", 1})
		c.Duration = 8 * time.Second
		c.Network.Drop /= 10
		c.Network.Spike /= 10
		return c
	}
	return []*Scenario{guards(), inParallel("guards-parallel", "the scenario guards with parallel commit", guards())}
}

func checkMutants() []MutantCase {
	return []MutantCase{{Mutant: invariant.CheckIgnoresPending, Scenarios: []string{"guards"}, Seeds: 5}}
}

// guard reads one or two keys, and writes any key if checks find them unchanged. The commit has no read
// timestamp, so only its checks can prevent write skew.
func guard(c *client, then func()) {
	w := c.w
	key := func() kv.Key { return w.key(c.somePartition(), "reg", c.someKey()) }
	c.readAll(c.oneOrTwo(key), readOpts{}, func(o *check.Op) {
		if o.Result != check.Done {
			then()
			return
		}
		x := change{writes: w.puts(c.oneOrTwo(key)), reads: o.Reads, checks: true}
		c.commit(x, func(*check.Op) { then() })
	})
}

// checkOf returns the condition that a key is as it was seen.
func checkOf(s check.Seen) *kv.Expect {
	if !s.Found {
		return &kv.Expect{Kind: kv.ExpectAbsent}
	}
	return &kv.Expect{Kind: kv.ExpectVersion, Version: s.Version}
}
