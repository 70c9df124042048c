package transfer

import (
	"hash/maphash"
	"sync"
)

// repeatsTrackedMax limits the memory used to detect repeated keys to about 80 MB.
const repeatsTrackedMax = 3_500_000

// Repeats describes the rows that were replaced by a later row with the same key.
type Repeats struct {
	Rows    int64
	Lost    int64  // those of the rows that had another value than their successor
	Example string // one of the repeated keys; that of a lost row if there is one
	AtLeast bool   // Rows may be too low, as not all keys could be tracked
}

// repeats tracks the keys and their last values by 64-bit hashes. With repeatsTrackedMax keys, the probability of
// any collision is below one in a million.
type repeats struct {
	mu    sync.Mutex
	seed  maphash.Seed
	max   int
	seen  map[uint64]uint64
	found Repeats
}

func newRepeats(tracked int) *repeats {
	return &repeats{seed: maphash.MakeSeed(), max: tracked, seen: map[uint64]uint64{}}
}

func (r *repeats) add(key, value []byte) {
	hash, content := maphash.Bytes(r.seed, key), maphash.Bytes(r.seed, value)
	r.mu.Lock()
	defer r.mu.Unlock()
	switch before, seen := r.seen[hash]; {
	case seen:
		if r.found.Rows == 0 || r.found.Lost == 0 && before != content {
			r.found.Example = string(key)
		}
		r.found.Rows++
		if before != content {
			r.found.Lost = r.found.Lost + 1
			r.seen[hash] = content
		}
	case len(r.seen) < r.max:
		r.seen[hash] = content
	default:
		r.found.AtLeast = true
	}
}
