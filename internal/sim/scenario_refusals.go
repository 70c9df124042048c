package sim

import (
	"math"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// This file tests commits that fail because of stored values (rules C8 to C10). check.Refusals
// judges them.

// refusing returns a scenario of such commits among other writers of their keys, with leader changes.
func refusing(name, about string) *Scenario {
	c := adding(name, about)
	c.Load.Mix = []Share{{"derive", 8}, {"stock", 1}, {"restock", 2}}
	c.Load.Clients = 10
	c.Load.Keys = 3
	return c
}

func refusalScenarios() []*Scenario {
	faulty := refusing("refusals", "conditions, bounds and overflows beside outdated reads, with crashes and cut links")
	faulty.LoopsMax = 2
	faulty.Duration = 5 * time.Second
	faulty.Process.Crash = 3 * time.Second
	faulty.Process.Pause = 6 * time.Second
	faulty.Links.Cut = 6 * time.Second

	late := refusing("refusals-late", "failed conditions with reordered messages, and with duplicate Prepares")
	late.Traps = []Trap{{"late", 0}}
	late.Network.Reorder = true
	late.Network.Double = 0.03
	late.Network.Spike = 0.05

	local := refusing("refusals-local", "failed conditions in one partition, on versions that are not applied yet")
	local.Load.Cross = 0
	local.Load.Keys = 4
	local.Load.Think = 2 * ms
	local.Partitions = 1

	return []*Scenario{
		faulty, late, local,
		inParallel("refusals-parallel", "failed conditions in parallel commits", refusing("", ""), heldStages),
		splitting("refusals-splits", "splits under commits whose conditions fail", refusing("", "")),
	}
}

// derive reads or scans some stocks, and writes others in ways that fail on some values.
func derive(c *client, then func()) {
	w := c.w
	p := plan{attempts: 2}
	switch w.rng.IntN(5) {
	case 0:
	case 1:
		p.spans = []kv.Span{w.span(c.somePartition(), "stk")}
	default:
		p.keys = c.stocks()
	}
	written := c.stocks()
	p.decide = func(a *attempt) {
		for _, k := range written {
			a.writes = append(a.writes, c.fallibleWrite(k))
		}
	}
	c.transact(p, func(*attempt) { then() })
}

// fallibleWrite returns a write that may fail on the value of a stock, or makes additions to it fail.
func (c *client) fallibleWrite(key kv.Key) kv.Write {
	x := kv.Write{Kind: kv.WritePut, Key: key, Value: decimal(c.delta())}
	switch c.w.rng.IntN(10) {
	case 0:
		x.Expect.Kind = kv.ExpectAbsent
	case 1:
		x.Expect = kv.Expect{Kind: kv.ExpectValue, Value: decimal(c.delta())}
	case 2:
		x.Value = decimal(math.MaxInt64)
	case 3:
		x.Value = []byte("text")
	case 4:
		return kv.Write{Kind: kv.WriteDelete, Key: key}
	case 5, 6, 7:
		return c.addition(key)
	}
	return x
}

// noteFailure records the error of a commit for check.Refusals, if a stored value has caused it.
func (w *World) noteFailure(op *check.Op, err *kv.Error) {
	adds := func(x kv.Write) bool { return x.Kind == kv.WriteAdd && string(x.Key) == string(err.Key) }
	if err.Kind == kv.Expectation || err.Kind == kv.Invalid && slices.ContainsFunc(op.Change.Writes, adds) {
		op.Change.Failure = err
	}
}

func refusalMutants() []MutantCase {
	faulty, local := []string{"refusals"}, []string{"refusals-local"}
	return []MutantCase{
		{Mutant: invariant.FailureBeforeReads, Scenarios: local, Seeds: 3},
		{Mutant: invariant.FirstFailureWins, Scenarios: local, Seeds: 3},
		{Mutant: invariant.RefusalUnchecked, Scenarios: faulty, Seeds: 3},
		{Mutant: invariant.RecheckSkipsSpans, Scenarios: faulty, Seeds: 3},
		{Mutant: invariant.RecheckSkipsWrites, Scenarios: faulty, Seeds: 3},
		{Mutant: invariant.RecheckOnce, Scenarios: []string{"refusals-late"}, Seeds: 20},
	}
}
