package client

import (
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"testing"
)

// TestCombinedAdditions compares the net effect of a sequence of additions with running them one at a
// time in unbounded integers, also near the limits of int64.
func TestCombinedAdditions(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 35))
	number := func() int64 {
		return []int64{0, 0, 0, 0, math.MinInt64 + 5, math.MaxInt64 - 5}[rng.IntN(6)] + rng.Int64N(11) - 5
	}
	accepted := 0
	for range 100_000 {
		var net netAdditions
		start := number()
		value, holds := big.NewInt(start), true
		var sequence []Addition
		for range 1 + rng.IntN(4) {
			x := Addition{Key: []byte("k"), Delta: number(), If: []Expect{{}, AtLeast(number()), AtMost(number()), Between(number(), number())}[rng.IntN(4)]}
			if !net.combine([]Addition{x}) {
				break
			}
			if lowest, highest := x.bounds(); value.IsInt64() {
				holds = holds && lowest <= value.Int64() && value.Int64() <= highest
			} else if holds {
				sequence = nil // on its own, the previous addition would have overflowed
				break
			}
			sequence = append(sequence, x)
			value.Add(value, big.NewInt(x.Delta))
		}
		if sequence == nil {
			continue
		}
		lowest, highest := net.list[0].bounds()
		sum := new(big.Int).Add(big.NewInt(start), big.NewInt(net.list[0].Delta))
		if (lowest <= start && start <= highest) != holds || sum.Cmp(value) != 0 {
			t.Fatalf("from %d, %+v holds: %v, but was combined into %+v", start, sequence, holds, net.list[0])
		}
		if holds && len(sequence) > 1 {
			accepted++
		}
	}
	if accepted < 1000 {
		t.Errorf("only %d sequences were combined and held", accepted)
	}
}

// TestAdderLimitsItsCommits checks that a commit takes the oldest calls up to the limits on calls and
// keys, and that a call above the limit on keys goes alone.
func TestAdderLimitsItsCommits(t *testing.T) {
	for _, c := range []struct{ keysPerCall, want int }{{1, adderCallsMax}, {combinedKeysMax / 4, 4}, {combinedKeysMax + 1, 1}} {
		var a Adder
		for call := range c.want + 1 {
			additions := make([]Addition, c.keysPerCall)
			for i := range additions {
				additions[i].Key = fmt.Append(nil, call, "/", i)
			}
			a.queue = append(a.queue, &adderCall{ctx: t.Context(), additions: additions})
		}
		last := a.queue[c.want]
		if calls, net := a.take(nil, adderCallsMax); len(calls) != c.want || len(net.list) != c.want*c.keysPerCall || a.queue[0] != last {
			t.Errorf("with %d keys each, a commit has %d calls and %d keys; want the oldest %d calls", c.keysPerCall, len(calls), len(net.list), c.want)
		}
	}
}
