package sim

import (
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
)

// This file tests add locks (rules F10 to F16). Its workloads share a few counters, the stocks.
// check.Serial replays their versions, bounds and sums.

// adding returns a scenario of additions and all kinds of reads and writes of the stocks, with leader
// changes. Its messages are rarely slow, because one slow holder delays all clients of a stock.
func adding(name, about string, traps ...Trap) *Scenario {
	c := base(name, about)
	c.Partitions = 3
	c.Duration = 3 * time.Second
	c.Traps = traps
	c.Load.Mix = []Share{{"stock", 12}, {"restock", 1}, {"stocktake", 4}, {"stale", 2}, {"feed", 1}}
	c.Load.Clients = 20
	c.Load.Keys = 2
	c.Load.Cross = 0.7
	c.Load.Think = 10 * ms
	c.Load.CopyTimeout = 400 * ms
	c.Network.Spike = 0.01
	c.Network.SpikeMax = 20 * ms
	c.Network.Drop = 0.0002
	c.Network.Break = 0.0001
	c.Clients.LoseAnswer = 0.05
	c.Clients.Double = 0.1
	c.Clients.DoubleLate = 100 * ms
	c.Disk.ReadMax = 2 * ms
	c.Disk.ApplyMax = 4 * ms
	c.Process.Transfer = 700 * time.Millisecond
	c.Process.DownMax = 300 * time.Millisecond
	return c
}

func additionScenarios() []*Scenario {
	faulty := adding("additions", "bounded additions to hot keys among other reads and writes, with crashes and cut links")
	faulty.LoopsMax = 2
	faulty.Duration = 5 * time.Second
	faulty.Process.Crash = 3 * time.Second
	faulty.Process.CrashAll = 15 * time.Second
	faulty.Process.Pause = 8 * time.Second
	faulty.Links.Cut = 6 * time.Second

	leaders := adding("additions-leaders", "add locks that new leaders restore, and duplicates of their commits")
	leaders.Process.Transfer = 100 * time.Millisecond
	leaders.Clients.Double = 0.5

	late := adding("additions-late", "add locks with reordered messages, and duplicate Prepares that arrive after a lock has become a version", Trap{"late", 0})
	late.Network.Reorder = true
	late.Network.Double = 0.03
	late.Network.Spike = 0.05

	// A commit must obtain its timestamp while a response "undecided" travels, and be resolved only later.
	queries := adding("additions-queries", "many reads of few add locks, whose anchors respond late and log slowly")
	queries.Load.Mix = []Share{{"stock", 1}, {"stocktake", 9}}
	queries.Load.Keys = 1
	queries.Load.Cross = 1
	queries.Network.Reorder = true
	queries.Network.Spike = 0.2
	queries.Disk.SyncTime = 10 * ms

	turns := twoPhase("outcomes")
	turns.Name = "turns"
	turns.About = "commits that queue at hot keys, while their leaders are colocated, separated and crashed"
	turns.Load.Mix = []Share{{"hot", 6}, {"twins", 4}, {"wide", 1}, {"claimer", 1}}
	turns.Load.Keys = 1
	turns.Traps = append(turns.Traps, heldStages, gathers)

	return []*Scenario{
		faulty, leaders, late, queries, turns,
		inParallel("additions-parallel", "add locks in parallel commits, with late Stage requests and duplicate Prepares", adding("", ""), heldStages, Trap{"late", 0}),
		splitting("additions-splits", "splits between keys that have add locks", adding("", "")),
	}
}

// stocks picks one or two stocks in each partition of a transaction.
func (c *client) stocks() (keys []kv.Key) {
	w := c.w
	for _, p := range c.sites() {
		i := c.someKey()
		keys = append(keys, w.key(p, "stk", i))
		if j := c.someKey(); j != i && w.chance(0.4) {
			keys = append(keys, w.key(p, "stk", j))
		}
	}
	return keys
}

// deltaMax limits the magnitude of an addition.
const deltaMax = 5

func (c *client) delta() int64 { return c.w.rng.Int64N(2*deltaMax+1) - deltaMax }

func decimal(n int64) []byte { return strconv.AppendInt(nil, n, 10) }

// addition returns an addition to a stock. Some have a bound, which keeps the stock near the bounds of
// the others. The bounds differ, so that an addition can meet its own and break another's.
func (c *client) addition(key kv.Key) kv.Write {
	x := kv.Write{Kind: kv.WriteAdd, Key: key, Delta: c.delta()}
	switch bound := c.w.rng.Int64N(6 * deltaMax); {
	case c.w.chance(0.5):
	case x.Delta < 0:
		x.Expect = kv.Expect{Kind: kv.ExpectBetween, Min: -bound, Max: math.MaxInt64}
	default:
		x.Expect = kv.Expect{Kind: kv.ExpectBetween, Min: math.MinInt64, Max: bound}
	}
	return x
}

// addToStocks adds to stocks without reading them. It sometimes is anchored at a key of its own, has
// no age, or times out early.
func addToStocks(c *client, then func()) {
	w := c.w
	x := change{node: c.somewhere(), resend: w.chance(0.5)}
	for _, k := range c.stocks() {
		x.writes = append(x.writes, c.addition(k))
	}
	if w.chance(0.4) { // only an anchor without contended additions commits in parallel
		x.writes = append(w.puts([]kv.Key{w.key(c.somePartition(), "own", c.id)}), x.writes...)
	}
	if w.chance(0.8) {
		x.age = c.age()
	}
	if w.chance(0.1) {
		x.timeout = w.between(ms, 30*ms)
	}
	c.commit(x, func(*check.Op) { then() })
}

// restock puts, deletes or adds to stocks, after it has read any number of them or scanned a partition.
func restock(c *client, then func()) {
	w, keys := c.w, c.stocks()
	p := plan{keys: keys[:w.rng.IntN(len(keys)+1)]}
	if w.chance(0.2) {
		p.spans = []kv.Span{w.span(c.somePartition(), "stk")}
	}
	p.decide = func(a *attempt) {
		for i, k := range keys {
			switch n := w.rng.IntN(6); {
			case n == 0:
				a.writes = append(a.writes, kv.Write{Kind: kv.WriteDelete, Key: k})
			case n < 3:
				a.writes = append(a.writes, c.addition(k))
			case i >= len(p.keys):
				a.put(k, decimal(c.delta()))
			case n < 5: // otherwise the key is only read
				a.put(k, decimal(int64(numberOf(a.seen(k)))+c.delta()))
			}
		}
	}
	c.transact(p, func(*attempt) { then() })
}

// stocktake reads the current stocks with a strong read, a scan or a snapshot.
func stocktake(c *client, then func()) {
	end := func(*check.Op) { then() }
	switch c.w.rng.IntN(3) {
	case 0:
		c.read(c.stocks()[:1], readOpts{node: c.somewhere()}, end)
	case 1:
		c.scan(c.w.span(c.somePartition(), "stk"), readOpts{alone: true}, end)
	default:
		c.readAll(c.stocks(), readOpts{node: c.somewhere()}, end)
	}
}

// noteAdditions counts the commands of add locks in a new log entry.
func (p *process) noteAdditions(entry []byte) {
	w := p.w
	_ = command.Each(entry, func(c *command.Command) *kv.Error { // Raft's own entries have no commands
		if what := additionCommand(c); what != "" {
			w.hist.counts[what]++
		}
		return nil
	})
}

// additionCommand returns the counter for a command of an add lock, or "".
func additionCommand(c *command.Command) string {
	adds := slices.ContainsFunc(c.Locks, func(k mvcc.Lock) bool { return k.Write == kv.WriteAdd })
	ownPart := c.Kind == command.KindRecord && len(c.Versions) == 0
	switch {
	case adds && c.Kind == command.KindStage:
		return "staged add locks"
	case adds:
		return "add locks"
	case c.Kind == command.KindFold && c.Timestamp == 0:
		return "folds of duplicates"
	case c.Kind == command.KindFold:
		return "folds"
	case ownPart && len(c.Participants) == 1:
		return "records of one partition"
	case ownPart:
		return "records without versions"
	}
	return ""
}

func additionMutants() []MutantCase {
	late, leaders := []string{"additions-late"}, []string{"additions-leaders"}
	return []MutantCase{
		{Mutant: invariant.NewcomerBounds, Scenarios: late, Seeds: 10},
		{Mutant: invariant.FoldOnArrival, Scenarios: late, Seeds: 3},
		{Mutant: invariant.RestoredFloor, Scenarios: leaders, Seeds: 10},
		{Mutant: invariant.FoldedAgain, Scenarios: late, Seeds: 3},
		{Mutant: invariant.ReadBeforeFold, Scenarios: late, Seeds: 3},
		{Mutant: invariant.EarlierQueryShared, Scenarios: []string{"additions-queries"}, Seeds: 10},
		{Mutant: invariant.FollowerIgnoresAddLock, Scenarios: late, Seeds: 10},
		{Mutant: invariant.RecordSilent, Scenarios: leaders, Seeds: 10},
	}
}
