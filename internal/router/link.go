package router

import (
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/resource/overload"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// link is a connection to one node. It has at most one stream, with a sender goroutine and a
// receiver goroutine.
type link struct {
	router  *Router
	address string
	route   *route
	conn    *grpc.ClientConn
	kv      kvpb.KVClient
	admin   kvpb.AdminClient

	mu       sync.Mutex
	work     sync.Cond // signaled when frames are queued or the link is closed
	pending  map[uint64]*ClientCall
	queue    queue
	lastID   uint64
	watchdog watchdog
	probing  map[kv.PartitionID]bool // partitions with a leader probe in flight
	ended    bool
	retired  bool // another link has taken its place

	assembling map[uint64]*wire.Assembly // partly received responses; owned by run
	presented  []byte                    // the credentials of the current stream; owned by run

	calls    atomic.Int32                   // gRPC calls in flight
	tunneled atomic.Bool                    // the latest connection of conn is relayed
	heard    atomic.Int64                   // time of the last received batch, in Unix nanoseconds
	spare    atomic.Int64                   // when the node's rest ends (see spared), in Unix nanoseconds
	mismatch atomic.Pointer[certs.Mismatch] // TLS mismatch in the last handshake of conn
}

// open reports whether a stream to the node is established.
func (l *link) open() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.watchdog.cut != nil
}

// queue holds the batches that wait for the sender.
//
// Request IDs rise in queue order, so sentUpTo divides the attempts in two. Those above it have
// certainly not reached the node in full, and may be reported as not executed. Those at or below it
// may have been executed. A batch counts as sent as soon as it is taken, because a write that fails
// may still have delivered it. An upload counts only once its last byte has been read.
type queue struct {
	batches  []*batch // all but the last one are full
	bytes    int      // total size of the batches
	spare    *batch   // previously sent batch, kept for reuse
	sentUpTo uint64   // highest request ID that the sender has taken in full
}

// batch is an outgoing message that is being filled.
//
// The queue's sentUpTo becomes last when the batch is taken. Whoever adds a frame that is not a
// request, such as a cancel or a heartbeat, must therefore set last to link.lastID. Otherwise
// sentUpTo could move back, and a request in flight would count as unsent.
type batch struct {
	frames []byte
	last   uint64  // highest request ID in the batch
	upload *upload // replaces frames if the batch is one large commit
	owner  string  // in the last owner frame, if named is set
	named  bool
}

func (b *batch) bytes() int {
	if b.upload != nil {
		return b.upload.bytes
	}
	return len(b.frames)
}

// watchdog holds the state for detecting an unresponsive stream.
type watchdog struct {
	timer *time.Timer
	armed bool
	// received is when the node's silence began: the last message from it, or the first request
	// after an idle period.
	received time.Time
	// missing is set if a request was abandoned since the node's last message. The link then does
	// not count as idle, so new requests do not reset received.
	missing bool
	cut     func()    // closes the current stream
	due     time.Time // when the timer should fire

	// tolerance replaces SilenceMax for toleranceAge after the watchdog has closed a stream.
	// Otherwise a node that is merely slow would be disconnected repeatedly, at the cost of a
	// handshake each time.
	tolerance time.Duration
	cutAt     time.Time
}

const (
	toleranceMax = 4 * SilenceMax
	toleranceAge = time.Minute
)

// limit returns how long the node may be unresponsive before the stream is closed.
func (w *watchdog) limit(now time.Time) time.Duration {
	if now.Sub(w.cutAt) < toleranceAge {
		return w.tolerance
	}
	return SilenceMax
}

// tail returns the batch for the next frame, starting a new batch if needed.
func (q *queue) tail(observed kv.Timestamp) *batch {
	if n := len(q.batches); n > 0 && q.batches[n-1].bytes() < wire.BatchBytes {
		return q.batches[n-1]
	}
	b := q.spare
	q.spare = nil
	if b == nil {
		b = &batch{}
	}
	b.frames = wire.AppendHead(b.frames[:0], observed)
	b.named = false
	q.batches = append(q.batches, b)
	return b
}

// take removes and returns the oldest batch.
func (q *queue) take() *batch {
	b := q.batches[0]
	n := copy(q.batches, q.batches[1:])
	q.batches[n] = nil
	q.batches = q.batches[:n]
	q.bytes -= b.bytes()
	if b.upload != nil {
		b.upload.started = true
	} else {
		q.sentUpTo = b.last
	}
	return b
}

// recycle keeps the buffer of a sent batch for reuse, unless it has grown large.
func (q *queue) recycle(b *batch) {
	if b.upload == nil && cap(b.frames) <= 2*wire.BatchBytes {
		q.spare = b
	}
}

// submit queues one attempt. If it returns an error, nothing was queued.
func (l *link) submit(c *ClientCall, q *kv.Request, now time.Time, observed kv.Timestamp) *kv.Error {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.work.Signal()
	return l.add(c, q, now, observed)
}

// submitAll queues the first attempts of calls whose responses are needed together. It stores each
// call's error in started.refused.
func (l *link) submitAll(calls []*ClientCall, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.work.Signal()
	var before *ClientCall
	for _, c := range calls {
		c.started.refused = l.add(c, c.started.action.Request, now, c.started.observed)
		if c.started.refused != nil {
			continue
		}
		if before != nil && before.at.batch == c.at.batch {
			wire.Together(c.at.batch.frames[before.at.offset:])
		}
		before = c
	}
}

// add queues one attempt. The caller must hold l.mu and signal the sender.
func (l *link) add(c *ClientCall, q *kv.Request, now time.Time, observed kv.Timestamp) *kv.Error {
	switch {
	case l.retired:
		return kv.Errorf(kv.Unavailable, "reconnecting to %s by another route", l.address)
	case l.ended:
		return errClosed()
	case len(l.pending) >= q.Precedence().Limit(OpsInFlightMax):
		return kv.Errorf(kv.Unavailable, "%d requests to %s are in flight, which is the limit",
			OpsInFlightMax, l.address).WithRetryAfter(0)
	case l.queue.bytes > q.Precedence().Limit(QueueBytesMax):
		return kv.Errorf(kv.Unavailable, "%d bytes are queued for %s, which is receiving too slowly",
			l.queue.bytes, l.address).WithRetryAfter(0)
	}
	if c.router != nil && c.router.config.Local != nil {
		l.nameOwner(c.owner, observed)
	}
	l.lastID++
	c.at = queuePosition{
		id: l.lastID, queued: now, until: now.Add(c.attemptTimeout()), left: c.end.at.Sub(now),
		exempt: overload.Exempt(q),
	}
	if c.router != nil && !c.retrier.Near() {
		c.at.partition = q.Partition
	}
	if q.Commit != nil && q.WriteBytes() > uploadBytesMin {
		c.at.batch = &batch{upload: newUpload(l, c, q, now, observed)}
		l.queue.batches = append(l.queue.batches, c.at.batch)
	} else {
		b := l.queue.tail(observed)
		c.at.batch = b
		c.at.offset = len(b.frames)
		b.last = c.at.id
		b.frames = wire.AppendRequest(b.frames, c.at.id, c.end.left(now), q)
	}
	l.queue.bytes += c.at.batch.bytes() - c.at.offset
	// An idle node owes no response, so its silence counts from this request. That does not hold
	// after an abandoned one: callers with short deadlines would keep restarting the count, and a
	// dead connection would never be closed.
	if len(l.pending) == 0 && !l.watchdog.missing {
		l.watchdog.received = now
	}
	l.pending[c.at.id] = c
	if !l.watchdog.armed {
		l.arm()
	}
	return nil
}

// abandonment is the state of an attempt at the time its caller stopped waiting.
type abandonment uint8

const (
	inFlight  abandonment = iota // already sent; a cancel frame follows
	withdrawn                    // never sent, or only in part
	answered                     // the result is, or is about to be, in the call's channel
)

// abandon removes a call from the link and returns the state of its attempt.
func (l *link) abandon(c *ClientCall) abandonment {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pending[c.at.id] != c {
		return answered
	}
	return l.drop(c)
}

// drop abandons a pending call. l.mu must be held.
func (l *link) drop(c *ClientCall) abandonment {
	if invariant.Expensive {
		invariant.Check(l.pending[c.at.id] == c, "attempt %d at %s gets a second result", c.at.id, l.address)
	}
	delete(l.pending, c.at.id)
	// An unsent frame becomes a cancel in place. Removing it would shift the offsets of the later
	// attempts in its batch.
	if c.at.id > l.queue.sentUpTo {
		if b := c.at.batch; b.upload != nil {
			b.upload.withdraw()
		} else {
			wire.Withdraw(b.frames[c.at.offset:])
		}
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

// Drained is the What field of the error with which a node closes a stream after replying to every
// request that it admitted. Requests without a reply were therefore not executed.
const Drained = "drained"

// closedByNode returns the error for a stream that the node closed with an error frame.
func (l *link) closedByNode(said *kv.Error) *kv.Error {
	why := kv.Errorf(kv.Unavailable, "%s closed the connection: %s", l.address, said.Quote())
	if said.What == Drained {
		why.What = Drained
	}
	return why
}

// fail fails all pending calls after a stream has closed. Attempts up to sentUpTo count as lost
// unless the node drained the stream. The others count as refused.
func (l *link) fail(why *kv.Error) {
	l.mu.Lock()
	pending := l.pending
	l.pending = map[uint64]*ClientCall{}
	sent := l.queue.sentUpTo
	// The unsent frames are discarded, because their calls are told that they had no effect. The
	// next stream must not send them.
	l.queue = queue{sentUpTo: l.lastID}
	l.mu.Unlock()
	for id, c := range pending {
		how := refused
		if id <= sent && why.What != Drained {
			how = lost
		}
		c.delivered <- delivery{how: how, err: why} // never blocks: see ClientCall.delivered
	}
}

// retireIfIdle makes the link refuse further attempts, unless it has requests in flight.
func (l *link) retireIfIdle() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.retired = len(l.pending) == 0 && l.calls.Load() == 0
	return l.retired
}

// close shuts down the link and makes run return.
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

// checkEvery is the interval of the watchdog while requests are pending.
const checkEvery = probeAfter / 2

// arm schedules the next checkTimeouts. l.mu must be held.
func (l *link) arm() {
	now, wait := time.Now(), checkEvery
	if untilProbe := l.watchdog.received.Add(probeAfter).Sub(now); untilProbe > 0 {
		wait = min(wait, untilProbe) // a later probe could miss the end of the election
	}
	l.watchdog.armed = true
	l.watchdog.due = now.Add(wait)
	if l.watchdog.timer == nil {
		l.watchdog.timer = time.AfterFunc(wait, l.checkTimeouts)
	} else {
		l.watchdog.timer.Reset(wait)
	}
}

// checkTimeouts closes the stream if requests are pending and nothing has been received for too
// long. Otherwise it fails the attempts that have timed out and, if the node is unresponsive,
// probes other replicas for new leaders.
func (l *link) checkTimeouts() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watchdog.armed = false
	if l.ended || len(l.pending) == 0 {
		return
	}
	now := time.Now()
	silent := now.Sub(l.watchdog.received)
	// No limit is below SilenceMax, so a timer that fires late never closes the stream. The
	// receiver has until the next check to catch up.
	if now.Sub(l.watchdog.due) > checkEvery { // this process was stalled: replies may be waiting in the socket
		silent = min(silent, SilenceMax)
	}
	if limit := l.watchdog.limit(now); silent > limit && l.watchdog.cut != nil {
		l.watchdog.tolerance = min(2*limit, toleranceMax)
		l.watchdog.cutAt = now
		l.watchdog.cut()
		return
	}
	for _, c := range l.pending {
		if now.After(c.at.until) {
			l.lose(c, kv.Errorf(kv.Unavailable, "%s did not respond in time", l.address))
		}
	}
	if silent >= probeAfter {
		l.probeLeaders()
	}
	l.arm()
}

// lose fails the attempt of a pending call. l.mu must be held.
func (l *link) lose(c *ClientCall, why *kv.Error) {
	d := delivery{how: lost, err: why}
	outcome := l.drop(c)
	if outcome == withdrawn {
		d.how = refused
	}
	c.delivered <- d // never blocks: see ClientCall.delivered
}

// queuePosition locates an attempt in a link's send queue.
type queuePosition struct {
	id     uint64
	batch  *batch
	offset int // offset of the frame in the batch
	queued time.Time
	until  time.Time // the attempt counts as lost after this time
	exempt bool      // the attempt is sent however long it has waited
	// partition is the partition whose leader must respond. It is 0 if any replica may respond, and
	// for a call without a retrier, such as a leader probe. Such attempts cause no probes.
	partition kv.PartitionID
	// left is the time from queued to the call's deadline, which only the call's own goroutine may read.
	left time.Duration
}
