package router

import (
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/certs"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
	"github.com/kvd-db/kvd/proto/wire"
)

// link is the connection to one node: one stream, one goroutine that sends, one that receives.
type link struct {
	router  *Router
	address string
	conn    *grpc.ClientConn
	kv      kvpb.KVClient
	admin   kvpb.AdminClient

	mu        sync.Mutex
	work      sync.Cond // there is something to send, or the link has ended
	pending   map[uint64]*ClientCall
	queue     queue
	lastID    uint64
	watchdog  watchdog
	roundTrip roundTrip
	probing   map[kv.PartitionID]bool // others are being asked who leads them
	ended     bool

	dialTimeout time.Duration // of the next connection; it belongs to run

	assembling map[uint64]*wire.Assembly // long responses that have begun to arrive; it belongs to run

	heard    atomic.Int64                   // when anything came last, in Unix nanoseconds
	mismatch atomic.Pointer[certs.Mismatch] // that the newest handshake of conn has met
}

// trip is how long a message to the node and its answer take at least. It is measured when a pipe is opened, and by reads: what
// others wait for, such as a majority for a commit, must not count.
type roundTrip struct {
	quickest time.Duration // 0: not measured yet
	began    time.Time     // of a read that is alone under way; else zero
}

// farFrom is the round trip from which on it pays to send more messages in order to wait for fewer. On one machine it is shorter.
const farFrom = 500 * time.Microsecond

// far reports whether messages to the node take long. If nothing was sent there yet, the stream is opened, so that it is known soon.
func (l *link) far() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.roundTrip.quickest == 0 && l.watchdog.cut == nil && !l.ended && len(l.queue.batches) == 0 {
		l.queue.tail(0).last = l.lastID
		l.work.Signal()
	}
	from := l.router.config.FarFrom
	if from == 0 {
		from = farFrom
	}
	return l.roundTrip.quickest >= from
}

// open reports whether there is a stream to the node.
func (l *link) open() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.watchdog.cut != nil
}

// opened notes how long the way was when a pipe was opened.
func (l *link) opened(took time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.roundTrip = roundTrip{quickest: max(took, 1)}
}

// sent and answered run under mu.
func (t *roundTrip) sent(now time.Time, alone bool) {
	t.began = time.Time{}
	if alone {
		t.began = now
	}
}

func (t *roundTrip) answered(now time.Time) {
	if took := now.Sub(t.began); !t.began.IsZero() && (t.quickest == 0 || took < t.quickest) {
		t.quickest = took
	}
	t.began = time.Time{}
}

// queue is what waits for the sender, in batches.
type queue struct {
	batches  []*batch // all but the last one are full
	bytes    int      // in all of them
	spare    *batch   // the one sent before, to be used again
	sentUpTo uint64   // the newest id that has been taken out
}

// batch is one message being filled.
type batch struct {
	frames []byte
	last   uint64 // newest id in it
}

// watch is how a silent stream is found out.
type watchdog struct {
	timer    *time.Timer
	armed    bool
	received time.Time // when anything came, or the oldest waiting request was sent
	missing  bool      // since then a request was given up: the silence goes on though nobody waits
	cut      func()    // ends the present stream
	due      time.Time // of the timer

	// tolerance replaces SilenceMax for toleranceAge after a stream was cut. A node that is only slow
	// would otherwise be cut off again and again, at the price of a handshake each time.
	tolerance time.Duration
	cutAt     time.Time
}

const (
	toleranceMax = 4 * SilenceMax
	toleranceAge = time.Minute
)

// limit is how long the node may be silent.
func (w *watchdog) limit(now time.Time) time.Duration {
	if now.Sub(w.cutAt) < toleranceAge {
		return w.tolerance
	}
	return SilenceMax
}

// tail is the batch that the next frame goes to.
func (q *queue) tail(observed kv.Timestamp) *batch {
	if n := len(q.batches); n > 0 && len(q.batches[n-1].frames) < wire.BatchBytes {
		return q.batches[n-1]
	}
	b := q.spare
	q.spare = nil
	if b == nil {
		b = &batch{}
	}
	b.frames = wire.AppendHead(b.frames[:0], observed)
	q.batches = append(q.batches, b)
	return b
}

// take removes the oldest batch.
func (q *queue) take() *batch {
	b := q.batches[0]
	n := copy(q.batches, q.batches[1:])
	q.batches[n] = nil
	q.batches = q.batches[:n]
	q.bytes -= len(b.frames)
	q.sentUpTo = b.last
	return b
}

// giveBack keeps the memory of a batch that was sent, unless it has grown large.
func (q *queue) recycle(b *batch) {
	if cap(b.frames) <= 2*wire.BatchBytes {
		q.spare = b
	}
}

// submit queues one copy of a request. A refusal means that nothing was queued.
func (l *link) submit(c *ClientCall, q *kv.Request, now time.Time, observed kv.Timestamp) *kv.Error {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.work.Signal()
	return l.add(c, q, now, observed)
}

// submitAll queues the first copies of calls whose answers are needed together. What was refused it
// leaves in the call.
func (l *link) submitAll(calls []*ClientCall, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.work.Signal()
	var before *ClientCall
	for _, c := range calls {
		if c.started.refused = l.add(c, c.started.action.Request, now, c.started.observed); c.started.refused != nil {
			continue
		}
		if before != nil && before.at.batch == c.at.batch {
			wire.Together(c.at.batch.frames[before.at.offset:])
		}
		before = c
	}
}

// add is submit under mu; the sender is to be told.
func (l *link) add(c *ClientCall, q *kv.Request, now time.Time, observed kv.Timestamp) *kv.Error {
	switch {
	case l.ended:
		return errClosed()
	case len(l.pending) >= OpsInFlightMax:
		return kv.Errorf(kv.Unavailable, "%d requests to %s are under way: wait for some of them", OpsInFlightMax, l.address)
	case l.queue.bytes > QueueBytesMax:
		return kv.Errorf(kv.Unavailable, "%d bytes wait to be sent to %s: it takes them in too slowly", l.queue.bytes, l.address)
	}
	b := l.queue.tail(observed)
	before := len(b.frames)
	l.lastID++
	c.at = queuePosition{id: l.lastID, batch: b, offset: before, until: now.Add(c.attemptTimeout())}
	if c.router != nil && !c.retrier.Near() {
		c.at.partition = q.Partition
	}
	b.frames = wire.AppendRequest(b.frames, c.at.id, c.end.at.Sub(now), q)
	b.last = c.at.id
	l.queue.bytes += len(b.frames) - before
	if len(l.pending) == 0 && !l.watchdog.missing {
		l.watchdog.received = now
	}
	l.roundTrip.sent(now, q.Read != nil && len(l.pending) == 0)
	l.pending[c.at.id] = c
	if !l.watchdog.armed {
		l.arm()
	}
	return nil
}

// abandonment says what became of a copy that nobody waits for any more.
type abandonment uint8

const (
	inFlight  abandonment = iota // it was sent; a cancel follows it
	withdrawn                    // it had not left the queue, and never will
	answered                     // its answer is in the call's channel, or will be at once
)

// abandon takes a call off the link.
func (l *link) abandon(c *ClientCall) abandonment {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pending[c.at.id] != c {
		return answered
	}
	return l.drop(c)
}

// drop is abandon for a call that is pending. It runs under mu.
func (l *link) drop(c *ClientCall) abandonment {
	delete(l.pending, c.at.id)
	if c.at.id > l.queue.sentUpTo {
		wire.Withdraw(c.at.batch.frames[c.at.offset:])
		return withdrawn
	}
	l.watchdog.missing = true
	b := l.queue.tail(0)
	before := len(b.frames)
	b.frames = wire.AppendCancel(b.frames, c.at.id)
	b.last = l.lastID
	l.queue.bytes += len(b.frames) - before
	l.work.Signal()
	return inFlight
}

// Drained is the What of the error with which a node ends a stream after it has replied to every
// request that it admitted. The requests without a reply were therefore not executed.
const Drained = "drained"

// farewell is why a stream has ended that the node closed with an error.
func (l *link) closedByNode(said *kv.Error) *kv.Error {
	why := kv.Errorf(kv.Unavailable, "%s ended the connection: %s", l.address, said.Message)
	if said.What == Drained {
		why.What = Drained
	}
	return why
}

// fail tells all calls of a stream that has ended: those up to sentUpTo are lost, unless it was drained.
func (l *link) fail(why *kv.Error) {
	l.mu.Lock()
	pending := l.pending
	l.pending = map[uint64]*ClientCall{}
	sent := l.queue.sentUpTo
	l.queue = queue{sentUpTo: l.lastID}
	l.mu.Unlock()
	for id, c := range pending {
		how := refused
		if id <= sent && why.What != Drained {
			how = lost
		}
		c.delivered <- delivery{how: how, err: why} // it never blocks: see ClientCall
	}
}

// close ends the link; run returns soon.
func (l *link) close() {
	l.mu.Lock()
	l.ended = true
	if l.watchdog.timer != nil {
		l.watchdog.timer.Stop()
	}
	if l.watchdog.cut != nil {
		l.watchdog.cut()
	}
	l.work.Broadcast()
	l.mu.Unlock()
}

// lookEvery is how often the watch looks while requests wait.
const checkEvery = probeAfter / 2

// arm makes the watch look again in a while. It runs under mu.
func (l *link) arm() {
	l.watchdog.armed, l.watchdog.due = true, time.Now().Add(checkEvery)
	if l.watchdog.timer == nil {
		l.watchdog.timer = time.AfterFunc(checkEvery, l.checkTimeouts)
	} else {
		l.watchdog.timer.Reset(checkEvery)
	}
}

// look cuts the stream if requests wait and nothing has come for too long, and gives up
// copies that nobody answers though the node is alive. Before that it asks others whether the node still leads.
func (l *link) checkTimeouts() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watchdog.armed = false
	if l.ended || len(l.pending) == 0 {
		return
	}
	now := time.Now()
	silent := now.Sub(l.watchdog.received)
	if now.Sub(l.watchdog.due) > checkEvery { // this process was stalled: replies may be waiting in the socket
		silent = min(silent, SilenceMax)
	}
	if limit := l.watchdog.limit(now); silent > limit && l.watchdog.cut != nil {
		l.watchdog.tolerance, l.watchdog.cutAt = min(2*limit, toleranceMax), now
		l.watchdog.cut()
		return
	}
	for _, c := range l.pending {
		if now.After(c.at.until) {
			l.lose(c, kv.Errorf(kv.Unavailable, "%s has not answered in time", l.address))
		}
	}
	if silent >= probeAfter {
		l.probeLeaders()
	}
	l.arm()
}

// lose gives up the copy of a pending call. It runs under mu.
func (l *link) lose(c *ClientCall, why *kv.Error) {
	d := delivery{how: lost, err: why}
	if l.drop(c) == withdrawn {
		d.how = refused
	}
	c.delivered <- d // it never blocks: see ClientCall
}
