package node

import (
	"bytes"
	"math/rand/v2"
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/limits"
)

// keySample is a uniform reservoir sample of the keys that requests access.
type keySample struct {
	keys []sampledKey
	seen int
}

type sampledKey struct {
	key    kv.Key
	number int // arrival number of the request

	written writtenRange
}

const (
	sampleKeysMax = 512
	sampleKeysMin = 32 // fewest sampled keys from which a split key is chosen
)

// add offers one randomly chosen key of request q to the sample.
func (s *keySample) add(q *kv.Request, rng *rand.Rand) {
	key := someKey(q, rng).OutcomeKey() // the appends of a prefix count as one key, because no split divides them
	if key == nil || len(key) > limits.FullKeyBytesMax {
		return
	}
	s.seen++
	if len(s.keys) < sampleKeysMax {
		s.keys = append(s.keys, sampledKey{slices.Clone(key), s.seen, writtenBy(q)})
	} else if i := rng.IntN(s.seen); i < sampleKeysMax {
		s.keys[i] = sampledKey{slices.Clone(key), s.seen, writtenBy(q)}
	}
}

func someKey(q *kv.Request, rng *rand.Rand) kv.Key {
	switch {
	case q.Commit != nil && len(q.Commit.Writes) > 0:
		return q.Commit.Writes[rng.IntN(len(q.Commit.Writes))].Key
	case q.Prepare != nil && len(q.Prepare.Writes) > 0:
		return q.Prepare.Writes[rng.IntN(len(q.Prepare.Writes))].Key
	case q.Read != nil && len(q.Read.Keys) > 0:
		return q.Read.Keys[rng.IntN(len(q.Read.Keys))]
	case q.Scan != nil && q.Scan.Feed == nil:
		return q.Scan.Span.Start
	}
	return nil
}

// splitKey returns the median sampled key, or nil if the sample is too small. If no split would
// divide the load, it returns the reason (a hot key or sequential writes) and a key that
// illustrates it. The key is also nil if the split would divide too many commits.
func (s *keySample) splitKey() (kv.Key, kv.Skew) {
	n := len(s.keys)
	if n < sampleKeysMin {
		return nil, kv.SkewNone
	}
	slices.SortStableFunc(s.keys, func(a, b sampledKey) int { return bytes.Compare(a.key, b.key) })
	// Detect writes in key order: count the keys that arrived early and sort low, or arrived late
	// and sort high.
	ascending := 0
	for i, k := range s.keys {
		// The keys are sorted, so two equal ones this far apart make up over a third of the sample.
		if last := i + n/3; last < n && bytes.Equal(k.key, s.keys[last].key) {
			return k.key, kv.SkewHotKey
		}
		if (i < n/2) == (k.number <= s.seen/2) {
			ascending++
		}
	}
	// Random access gives about half. If nine tenths ascend, or nine tenths descend, the load is
	// moving through the keys, and would all be in one half after a split.
	if 10*max(ascending, n-ascending) >= 9*n {
		return s.keys[n/2].key, kv.SkewSequential
	}
	if s.dividesCommits(s.keys[n/2].key) {
		return nil, kv.SkewNone
	}
	return s.keys[n/2].key, kv.SkewNone
}
