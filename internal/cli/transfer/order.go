package transfer

import "sync"

// waitingMax is the maximum number of items queued behind other items with the same key, unless items
// are batched.
const waitingMax = 1024

// order serializes items with the same key, so that the last one wins. The worker that has the
// first item processes the others after it, in source order.
type order struct {
	mu   sync.Mutex
	busy map[string][]job // queued jobs for each key in progress
}

// enter reports whether j can be handed to a worker. If not, it queues j for the worker that is
// processing the same key.
func (o *order) enter(j job) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	waiting, busy := o.busy[string(j.item.Key)]
	if busy {
		waiting = append(waiting, j)
	}
	o.busy[string(j.item.Key)] = waiting
	return !busy
}

// next returns the next queued job for key. If there is none, it releases the key and returns
// false.
func (o *order) next(key []byte) (job, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	waiting := o.busy[string(key)]
	if len(waiting) == 0 {
		delete(o.busy, string(key))
		return job{}, false
	}
	o.busy[string(key)] = waiting[1:]
	return waiting[0], true
}
