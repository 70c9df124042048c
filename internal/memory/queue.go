package memory

import (
	"context"
	"slices"
	"sort"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// queue orders the charges that are waiting for memory by weighted fair queuing over bytes. Clients
// get equal shares. Smaller amounts overtake larger ones, but each that does moves the larger one
// closer to the front, so it does not starve.
type queue struct {
	waiters [classes][]*waiter // sorted by virtual finish time; only Page and Bulk wait
	now     int64              // virtual time, in bytes: finish time of the last granted waiter
	clients map[any]*backlog
	// starts holds, per client, the virtual start time of a wait that timed out. The client's next
	// wait starts at that time, so that a large request keeps its place in the queue across
	// retries.
	starts map[any]int64
}

// startsMax limits the number of entries in queue.starts, because their clients may never retry.
const startsMax = 1024

// backlog describes the waiters of one client.
type backlog struct {
	waiters int
	finish  int64 // latest virtual finish time of the client's waiters
}

type waiter struct {
	charge  *Charge
	bytes   int64
	client  any
	finish  int64
	granted chan struct{}
}

func (q *queue) length() int { return len(q.waiters[Page]) + len(q.waiters[Bulk]) }

func (q *queue) push(w *waiter) {
	if q.clients == nil {
		q.clients, q.starts = map[any]*backlog{}, map[any]int64{}
	}
	b := q.clients[w.client]
	if b == nil {
		b = &backlog{}
		q.clients[w.client] = b
	}
	b.waiters++
	start, retried := q.starts[w.client]
	if delete(q.starts, w.client); !retried {
		start = max(b.finish, q.now)
	}
	w.finish = start + w.bytes
	b.finish = max(b.finish, w.finish)
	list := q.waiters[w.charge.class]
	at := sort.Search(len(list), func(i int) bool { return list[i].finish > w.finish })
	q.waiters[w.charge.class] = slices.Insert(list, at, w)
}

// remove deletes w from the queue and reports whether it was there.
func (q *queue) remove(w *waiter) bool {
	list := q.waiters[w.charge.class]
	at := slices.Index(list, w)
	if at < 0 {
		return false
	}
	q.waiters[w.charge.class] = slices.Delete(list, at, at+1)
	b := q.clients[w.client]
	if b.waiters--; b.waiters == 0 {
		delete(q.clients, w.client)
	}
	if q.length() == 0 || len(q.starts) >= startsMax {
		clear(q.starts)
	}
	return true
}

func (q *queue) head(c Class) *waiter {
	if len(q.waiters[c]) == 0 {
		return nil
	}
	return q.waiters[c][0]
}

// grant gives memory to the waiters at the front of the queue, for as long as their amounts fit in
// the budget. b.mu must be held.
func (b *Budget) grant() {
	for q := &b.queue; ; {
		page, bulk := q.head(Page), q.head(Bulk)
		pageFirst := page != nil && (bulk == nil || page.finish < bulk.finish)
		var w *waiter
		switch {
		case page != nil && b.fits(page.charge, page.bytes, pageFirst):
			w = page
		case bulk != nil && b.fits(bulk.charge, bulk.bytes, !pageFirst):
			w = bulk
		default:
			return
		}
		if w == bulk || pageFirst { // a Page grant out of order does not advance virtual time
			q.now = max(q.now, w.finish)
		}
		q.remove(w)
		b.add(w.charge, w.bytes)
		close(w.granted)
	}
}

// WaitMax is how long a client's request may wait for memory. It is below the 30 s after which a
// client abandons a connection that accepts no data.
const WaitMax = 20 * time.Second

// Wait grows an empty charge of class Page or Bulk, and blocks until the memory is available. It
// returns kv.Limit immediately if the amount can never fit, and a retryable error if ctx is done
// first.
func (c *Charge) Wait(ctx context.Context, client any, bytes int64) *kv.Error {
	if c.free() {
		return nil
	}
	b := c.budget
	b.mu.Lock()
	if err := b.Check(bytes); err != nil {
		b.refused++
		b.mu.Unlock()
		return err
	}
	if b.queue.length() == 0 && b.fits(c, bytes, true) {
		b.add(c, bytes)
		b.mu.Unlock()
		return nil
	}
	w := &waiter{charge: c, bytes: bytes, client: client, granted: make(chan struct{})}
	b.queue.push(w)
	b.grant()
	b.mu.Unlock()
	select {
	case <-w.granted:
		return nil
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.queue.remove(w) {
		return nil
	}
	b.refused++
	if b.queue.length() > 0 {
		b.queue.starts[client] = w.finish - bytes
	}
	b.grant() // w may have blocked the waiters behind it
	return Exhausted(bytes)
}
