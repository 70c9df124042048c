package check

import (
	"fmt"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/kvd-db/kvd/kv"
)

// Limits of the search in Linear. A key that exceeds them is left to Serial and Zones, which are
// exact and need no search.
const (
	UnknownPerKeyMax  = 10
	AccessesPerKeyMax = 6000
	// RepeatedPerKeyMax limits the accesses of a key whose values repeat. A read then does not
	// identify the write that it saw, which greatly enlarges the search space.
	RepeatedPerKeyMax = 200
)

// searchMax is the real-time timeout for one key, after which the key counts as skipped. The limits
// above should exclude all histories that would reach it.
const searchMax = 20 * time.Second

// Linear checks the linearizability of each key with porcupine, which searches for an order of
// operations that respects real time and explains every value. It also returns the number of
// skipped keys.
func Linear(h *History) (findings []Finding, skipped int) {
	keys, byKey := Accesses(h)
	for _, k := range keys {
		all := byKey[k]
		ops := make([]porcupine.Operation, 0, len(all))
		unknown := 0
		for _, a := range all {
			if a.Unknown {
				unknown++
			}
			ops = append(ops, porcupine.Operation{ClientId: a.Client, Input: a, Call: a.Call, Return: a.Return})
		}
		if unknown > UnknownPerKeyMax || len(ops) > AccessesPerKeyMax ||
			len(ops) > RepeatedPerKeyMax && repeated(all) || slices.ContainsFunc(all, subtracts) {
			skipped++
			continue
		}
		switch porcupine.CheckOperationsTimeout(registers, ops, searchMax) {
		case porcupine.Illegal:
			if len(findings) < findingsMax {
				findings = append(findings, Finding{Check: "linearizable", Key: k, Text: fmt.Sprintf("no order of the %d operations on key %s explains what they returned", len(ops), printable(k)), Ops: culprits(all)})
			}
		case porcupine.Unknown:
			skipped++
		}
	}
	return findings, skipped
}

// subtracts reports whether an access adds a negative delta. Many subsets of the concurrent additions
// then explain each value, so that even a short history can exhaust the search.
func subtracts(a Access) bool { return a.Write != nil && a.Write.Delta < 0 }

// repeated reports whether more than a quarter of the puts repeat an earlier value.
func repeated(all []Access) bool {
	puts, again, before := 0, 0, map[string]bool{}
	for _, a := range all {
		if a.Write != nil && a.Write.Kind == kv.WritePut {
			puts++
			if before[string(a.Write.Value)] {
				again++
			}
			before[string(a.Write.Value)] = true
		}
	}
	return 4*again > puts
}

var registers = porcupine.Model{
	Init: func() any { return cell{} },
	Step: func(state, input, _ any) (bool, any) {
		next, ok := state.(cell).step(input.(Access))
		return ok, next
	},
}

// culprits returns the last operations of the shortest illegal prefix of a history, where the
// contradiction appears.
func culprits(all []Access) []*Op {
	lo, hi := 0, len(all) // all[:lo] is legal, and all[:hi] is not
	for hi-lo > 1 {
		mid := (lo + hi) / 2
		var ops []porcupine.Operation
		for _, a := range all[:mid] {
			ops = append(ops, porcupine.Operation{ClientId: a.Client, Input: a, Call: a.Call, Return: a.Return})
		}
		// The prefix may omit a later write that explains one of its reads. That only affects which
		// operations are shown.
		if porcupine.CheckOperationsTimeout(registers, ops, searchMax) == porcupine.Illegal {
			hi = mid
		} else {
			lo = mid
		}
	}
	const shown = 12
	var story []*Op
	for _, a := range all[max(0, hi-shown):hi] {
		story = append(story, a.Op)
	}
	return story
}
