package transfer

import (
	"hash/maphash"
	"sync"
)

// repeatsTrackedMax limits the memory used to detect repeated keys to about 80 MB.
const repeatsTrackedMax = 3_500_000

// Repeats describes the imported rows that were replaced by a later row with the same key.
type Repeats struct {
	Rows    int64
	Example string // one of the repeated keys
	AtLeast bool   // Rows may be too low, as not all keys could be tracked
}

// repeats tracks the written keys by a 64-bit hash. With repeatsTrackedMax keys, the probability of
// any collision is below one in a million.
type repeats struct {
	mu    sync.Mutex
	seed  maphash.Seed
	max   int
	seen  map[uint64]struct{}
	found Repeats
}

func newRepeats(tracked int) *repeats {
	return &repeats{seed: maphash.MakeSeed(), max: tracked, seen: map[uint64]struct{}{}}
}

func (r *repeats) add(key []byte) {
	hash := maphash.Bytes(r.seed, key)
	r.mu.Lock()
	defer r.mu.Unlock()
	switch _, seen := r.seen[hash]; {
	case seen:
		if r.found.Rows++; r.found.Rows == 1 {
			r.found.Example = string(key)
		}
	case len(r.seen) < r.max:
		r.seen[hash] = struct{}{}
	default:
		r.found.AtLeast = true
	}
}
