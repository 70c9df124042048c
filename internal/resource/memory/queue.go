package memory

import (
	"context"
	"slices"
	"sort"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Purpose says why a charge waits. Each purpose has its own queue, and the queues get equal shares
// (rule M5). In a single queue, a commit would wait for every client with a smaller listing, and
// would lose its place when its deadline closes its connection.
type Purpose uint8

// The purposes.
const (
	ForRequest Purpose = iota // the body of a request
	ForRead                   // the rows of one read
	ForListing                // all responses that a call gathers
	ForStream                 // the pages of a stream or a watch
	purposes
)

// turnBytesMin is the least that a grant counts toward the share of its queue. It limits how many
// small charges overtake a large one, because each may be held for as long as a large one.
const turnBytesMin = 2 << 20

// queue orders the waiting charges of one purpose by weighted fair queuing over bytes. Clients get
// equal shares. Smaller amounts overtake larger ones, but each that does moves the larger one closer
// to the front, so it does not starve.
type queue struct {
	served  int64              // virtual time among the queues, in bytes; the queue with the least goes first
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

// push queues w by its virtual finish time, which is its size added to the finish time of its
// client's previous waiter, or to the present. If client A queues three charges of 1 MiB and B then
// queues one, they finish at 1, 2, 3 and 1 MiB from now, so B waits for only one of A's.
func (q *queue) push(w *waiter) {
	if q.clients == nil {
		q.clients = map[any]*backlog{}
		q.starts = map[any]int64{}
	}
	b := q.clients[w.client]
	if b == nil {
		b = &backlog{}
		q.clients[w.client] = b
	}
	b.waiters++
	start, retried := q.starts[w.client]
	delete(q.starts, w.client)
	if !retried {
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
	b.waiters--
	if b.waiters == 0 {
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

// first returns the waiter at the front of a queue that is not empty.
func (q *queue) first() *waiter {
	page, bulk := q.head(Page), q.head(Bulk)
	if page != nil && (bulk == nil || page.finish < bulk.finish) {
		return page
	}
	return bulk
}

// grant gives memory to the waiters in turn, for as long as their amounts fit in the budget. b.mu must
// be held.
func (b *Budget) grant() {
	for b.waiting > 0 {
		var q *queue
		for i := range b.queues {
			if x := &b.queues[i]; x.length() > 0 && (q == nil || x.served < q.served) {
				q = x
			}
		}
		w := q.first()
		// Do not try later waiters. Freed memory must accumulate for this one, or a stream of
		// smaller charges would starve it.
		if !b.fits(w.charge, w.bytes, true) {
			break
		}
		b.served = q.served
		q.now = max(q.now, w.finish)
		q.served += max(w.bytes, turnBytesMin)
		b.give(q, w)
	}
	// The floor of class Page is granted out of turn (rule M4), which does not advance virtual time.
	for b.grantFloor() {
	}
}

// grantFloor gives part of the Page floor to one waiter, and reports whether it did. The queues
// rotate. A waiter that does not fit blocks no other queue, because the floor may be held by the
// bodies of requests whose reads are waiting.
func (b *Budget) grantFloor() bool {
	for i := range purposes {
		purpose := (b.floorTurn + i) % purposes
		q := &b.queues[purpose]
		if w := q.head(Page); w != nil && b.fits(w.charge, w.bytes, false) {
			b.floorTurn = (purpose + 1) % purposes
			b.give(q, w)
			return true
		}
	}
	return false
}

func (b *Budget) give(q *queue, w *waiter) {
	q.remove(w)
	b.waiting--
	b.add(w.charge, w.bytes)
	close(w.granted)
}

// WaitMax is how long a client's request may wait for memory. It is below the 30 s after which a
// client abandons a connection that accepts no data.
const WaitMax = 20 * time.Second

// Wait grows an empty charge of class Page or Bulk, and blocks until the memory is available. It
// returns kv.Limit immediately if the amount can never fit, and a retryable error if ctx is done
// first.
func (c *Charge) Wait(ctx context.Context, purpose Purpose, client any, bytes int64) *kv.Error {
	if c.free() {
		return nil
	}
	b, q := c.budget, &c.budget.queues[purpose]
	b.mu.Lock()
	if err := b.Check(bytes); err != nil {
		b.refused++
		b.mu.Unlock()
		return err
	}
	if b.waiting == 0 && b.fits(c, bytes, true) {
		for i := range b.queues {
			b.queues[i].served = b.served // the shortage is over, and so are its debts
		}
		b.add(c, bytes)
		b.mu.Unlock()
		return nil
	}
	w := &waiter{charge: c, bytes: bytes, client: client, granted: make(chan struct{})}
	q.served = max(q.served, b.served) // an idle queue saves up no turns
	q.push(w)
	b.waiting++
	b.grant()
	b.mu.Unlock()
	select {
	case <-w.granted:
		return nil
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	// The memory was granted just as ctx ended. It is already in the charge, so the wait succeeds.
	if !q.remove(w) {
		return nil
	}
	b.waiting--
	b.refused++
	if q.length() > 0 {
		q.starts[client] = w.finish - bytes
	}
	b.grant() // w may have blocked the waiters behind it
	return Exhausted(bytes)
}
