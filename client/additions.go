package client

import (
	"bytes"
	"math"
	"slices"
	"strconv"

	"github.com/kvd-db/kvd/internal/codec/keytext"
	"github.com/kvd-db/kvd/kv"
)

// checkAdditions rejects the additions of an Adder call that could never be committed.
func checkAdditions(additions []Addition) *kv.Error {
	if len(additions) == 0 {
		return kv.Errorf(kv.Invalid, "Adder.Add needs at least one addition")
	}
	seen := make(map[string]bool, len(additions))
	for _, x := range additions {
		if err := checkKey(x.Key); err != nil {
			return err
		}
		if kind := x.If.expect.Kind; kind != kv.ExpectNothing && kind != kv.ExpectBetween {
			return kv.Errorf(kv.Invalid,
				"key %s: an Adder accepts only the conditions Between, AtLeast and AtMost; use Tx.AddIf for others", keytext.Key(x.Key))
		}
		if seen[string(x.Key)] {
			return kv.Errorf(kv.Invalid, "key %s appears twice in one call of Adder.Add; add the two amounts", keytext.Key(x.Key))
		}
		seen[string(x.Key)] = true
	}
	return nil
}

// netAdditions is the effect of a sequence of Adder calls. Its bounds hold exactly if those of all
// calls hold, each after the calls before it.
type netAdditions struct {
	list  []Addition
	byKey map[string]int // index into list
}

// combinedKeysMax limits the keys of a commit that combines calls, so that it stays a small commit.
const combinedKeysMax = 1024

// combine appends a call to the sequence. If it cannot, it returns false and changes nothing. The first
// call is always accepted.
func (n *netAdditions) combine(additions []Addition) bool {
	if len(n.list) > 0 && len(n.list)+len(additions) > combinedKeysMax {
		return false
	}
	additions = slices.Clone(additions)
	for i, x := range additions {
		if j, ok := n.byKey[string(x.Key)]; ok {
			additions[i], ok = n.list[j].then(x)
			if !ok {
				return false
			}
		}
	}
	if n.byKey == nil {
		n.byKey = map[string]int{}
	}
	for _, x := range additions {
		if j, ok := n.byKey[string(x.Key)]; ok {
			n.list[j] = x
		} else {
			n.byKey[string(x.Key)] = len(n.list)
			n.list = append(n.list, x)
		}
	}
	return true
}

// bounds returns the lowest and the highest value that meet the addition's condition.
func (x Addition) bounds() (lowest, highest int64) {
	if e := x.If.expect; e.Kind == kv.ExpectBetween {
		return e.Min, e.Max
	}
	return math.MinInt64, math.MaxInt64
}

// then returns the addition that has the effect of x followed by next, which has the same key. It
// returns false if no value allows both, or if the sum of their deltas overflows.
//
// For example, "add -30 if at least 30" followed by "add -50 if at least 50" is "add -80 if at
// least 80". A delta of math.MinInt64 is not combined, because the shift below negates it.
func (x Addition) then(next Addition) (Addition, bool) {
	if overflows(x.Delta, next.Delta) || x.Delta == math.MinInt64 {
		return x, false
	}
	both := Addition{Key: x.Key, Delta: x.Delta + next.Delta}
	if x.If.expect.Kind == kv.ExpectNothing && next.If.expect.Kind == kv.ExpectNothing {
		return both, true
	}
	lowest, highest := x.bounds()
	// Shift the bounds of next back by x.Delta. One that leaves the integers excludes all of them or none.
	nextLowest, nextHighest := next.bounds()
	if !overflows(nextLowest, -x.Delta) {
		lowest = max(lowest, nextLowest-x.Delta)
	} else if x.Delta < 0 {
		return x, false
	}
	if !overflows(nextHighest, -x.Delta) {
		highest = min(highest, nextHighest-x.Delta)
	} else if x.Delta > 0 {
		return x, false
	}
	both.If = Between(lowest, highest)
	return both, lowest <= highest
}

// violates reports whether the value that made a combined commit fail is outside a call's own bounds.
// The call would then have failed in the same way on its own.
func violates(additions []Addition, unmet *ExpectationError) bool {
	value, err := strconv.ParseInt(string(unmet.Actual.Value), 10, 64)
	return unmet.Found && err == nil && slices.ContainsFunc(additions, func(x Addition) bool {
		lowest, highest := x.bounds()
		return bytes.Equal(x.Key, unmet.Key) && (value < lowest || value > highest)
	})
}
