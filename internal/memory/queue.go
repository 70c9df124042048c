package memory

import (
	"context"
	"slices"
	"sort"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// queue orders the waiters by weighted fair queuing over bytes. Clients get equal shares, smaller
// amounts pass larger ones, and each amount that passes brings a large waiter closer to the front.
type queue struct {
	waiters [classes][]*waiter // by finish; only Page and Bulk have any
	now     int64              // virtual time: the finish of the last waiter that was granted
	clients map[any]*backlog
	// starts has the virtual time at which a client began a wait that timed out. Its next wait continues
	// from there, so that a large request keeps its age across retries.
	starts map[any]int64
}

// startsMax bounds queue.starts, whose clients may never come back.
const startsMax = 1024

// backlog describes the waiters of one client.
type backlog struct {
	waiters int
	finish  int64 // of the last one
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

// remove reports whether w was still waiting.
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

// grant serves the waiters that fit now. It runs under mu.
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
		if w == bulk || pageFirst { // a page that came in through its floor took no turn
			q.now = max(q.now, w.finish)
		}
		q.remove(w)
		b.add(w.charge, w.bytes)
		close(w.granted)
	}
}

// WaitMax is how long a port lets a request wait for memory. It is below the 30 s after which a client
// gives up a connection that takes nothing in.
const WaitMax = 20 * time.Second

// Wait grows an empty charge of class Page or Bulk, and waits for its turn if it has to. The error is
// kv.Limit, at once, if the amount can never fit, and a retryable refusal if ctx ends first.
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
	b.grant() // it may have held others back
	return Exhausted(bytes)
}

// A client gets stallBase, plus a second for each stallRate bytes, to send or take what it holds
// memory for. That allows for a long garbage collection in the client and a slow link.
const (
	stallBase = 10 * time.Second
	stallRate = 4 << 20
)

// Stalled reports whether a client that has taken so long over a transfer should be disconnected. It
// may take any time while nobody waits for memory and the budget is not overdrawn.
func (b *Budget) Stalled(bytes int64, took time.Duration) bool {
	if b == nil || took <= stallBase+time.Duration(bytes/stallRate)*time.Second {
		return false
	}
	u := b.Usage()
	return u.Waiting > 0 || u.Used[Page]+u.Used[Bulk] > b.shared+b.floor[Page]
}
