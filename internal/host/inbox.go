package host

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/internal/revision"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/replication"
)

// inbox collects the inputs of one event loop. A producer adds a whole batch under one lock, and
// the loop takes everything at once.
type inbox struct {
	mu      sync.Mutex
	room    sync.Cond // signaled when the loop takes the queued messages
	in      inputs
	ids     requestIDs
	waiting int  // receivers waiting on room
	awake   bool // the loop is running, or a wake-up is pending
	closed  bool
	wake    chan struct{} // capacity 1
	metrics *requestMetrics
	engine  *mvcc.Engine // for preparing requests
}

// inputs holds the work for one loop iteration. Each list is in arrival order.
type inputs struct {
	requests     []request
	admins       []adminRequest
	cancels      []uint64
	received     []received
	messageBytes int
	stored       []stored
	applied      []*node.Apply
	reads        []readDone
	functions    []func(now kv.Instant)
}

// request is an admitted submission.
type request struct {
	*kv.Submission
	id       uint64
	prepared *revision.Prepared // nil unless the request is a small write to a revisioned keyspace
}

type adminRequest struct {
	id     uint64
	req    *kv.AdminRequest
	answer chan adminAnswer
}

// received holds messages from one node, in the order in which they were sent.
type received struct {
	from     kv.NodeID
	messages []node.Message
}

// stored holds completed log writes. Those that requested a sync are durable.
type stored struct {
	appends   []*replication.Append
	positions [][]wal.Position
}

// readDone is a read that the reader pool has finished. Reads served from the version cache run in
// the loop and do not appear here (see loop.startReads).
type readDone struct {
	read    *node.Read
	request *openRequest   // nil if the read evaluated a write
	charge  *memory.Charge // memory charged for the result
	// back is set if the reader could not respond and the node must process the result.
	back bool
}

// inboxMessageBytesMax limits the total size of peer messages queued in all inboxes. Each loop gets
// an equal share; beyond it, the receivers stop reading from their links.
const inboxMessageBytesMax = 64 << 20

// newInbox returns the inbox of one loop. Its requests count against a budget that all loops share.
func newInbox(loop int, shared *budget, metrics *requestMetrics) *inbox {
	b := &inbox{
		metrics: metrics,
		wake:    make(chan struct{}, 1),
		ids:     requestIDs{budget: shared, loop: uint64(loop) << loopShift},
	}
	b.room.L = &b.mu
	return b
}

// unlockAndWake releases b.mu after an addition and wakes the loop. It uses the channel only if the
// loop is asleep.
func (b *inbox) unlockAndWake() {
	wake := !b.awake
	b.awake = true
	b.mu.Unlock()
	if wake {
		b.wake <- struct{}{}
	}
}

// take swaps the collected inputs with an empty set and frees the IDs of ended requests. It reports
// whether the inbox is closed.
func (b *inbox) take(empty *inputs, ended []uint64) (closed bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, id := range ended {
		b.ids.give(id)
	}
	b.in, *empty = *empty, b.in
	b.in.messageBytes = 0
	if b.waiting > 0 {
		b.room.Broadcast()
	}
	return b.closed
}

// trySleep marks the loop as asleep, or returns false if there is work. The loop calls it before it
// blocks. The check and the mark share one lock, so no wake-up is lost: a producer either adds its
// input before the check, or finds the loop asleep.
func (b *inbox) trySleep() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.in.empty() || b.closed {
		return false
	}
	b.awake = false
	return true
}

// wokenByTimer marks the loop as awake after its ticker, rather than the inbox, woke it. If a
// producer was waking it at the same moment, it consumes that wake-up, which would otherwise end
// the next sleep for nothing.
func (b *inbox) wokenByTimer() {
	b.mu.Lock()
	owed := b.awake // a producer has sent or is about to send a wake-up
	b.awake = true
	b.mu.Unlock()
	if owed {
		<-b.wake
	}
}

func (in *inputs) empty() bool {
	return len(in.requests)+len(in.admins)+len(in.cancels)+len(in.received)+
		len(in.stored)+len(in.applied)+len(in.reads)+len(in.functions) == 0
}

// reset empties the lists and drops their references, but keeps their capacity.
func (in *inputs) reset() {
	clear(in.requests)
	clear(in.admins)
	clear(in.received)
	clear(in.stored)
	clear(in.applied)
	clear(in.reads)
	clear(in.functions)
	*in = inputs{
		requests: in.requests[:0], admins: in.admins[:0], cancels: in.cancels[:0], received: in.received[:0],
		stored: in.stored[:0], applied: in.applied[:0], reads: in.reads[:0], functions: in.functions[:0],
	}
}

var errStopping = kv.Errorf(kv.Unavailable, "this node is stopping; use another node")

// submit queues requests for the loop. It immediately rejects those that exceed the budget or
// arrive after close.
func (b *inbox) submit(batch []*kv.Submission) {
	refused := 0
	requests := b.prepare(make([]request, 0, 16), batch) // the capacity keeps most batches off the heap
	b.mu.Lock()
	closed := b.closed
	for i, s := range requests {
		var id uint64
		ok := !closed
		if ok {
			id, ok = b.ids.take(s.Request.Precedence())
		}
		if !ok {
			// The refused requests gather at the front of batch. They get their errors only after
			// b.mu is released, because a caller's Answer may take locks that are held while it
			// cancels requests (gathering.giveUp).
			batch[refused], batch[i] = batch[i], batch[refused]
			refused++
			continue
		}
		s.id = id
		if atomic.SwapUint64(&s.Handle, id) == handleCanceled { // Cancel may run concurrently
			b.in.cancels = append(b.in.cancels, id)
		}
		b.in.requests = append(b.in.requests, s)
	}
	err := errStopping
	if !closed && refused > 0 {
		err = b.overloaded()
	}
	b.unlockAndWake()
	for _, s := range batch[:refused] {
		b.metrics.refuse(s, err)
	}
}

// prepare appends the requests of a batch to dst. It runs on the submitter's goroutine, which spares
// the loop the work that needs none of its state.
func (b *inbox) prepare(dst []request, batch []*kv.Submission) []request {
	for _, s := range batch {
		r := request{Submission: s}
		if q := s.Request.Revisioned; q != nil && b.engine != nil {
			r.prepared = revision.Prepare(q, b.engine.Newest())
		}
		dst = append(dst, r)
	}
	return dst
}

func (b *inbox) overloaded() *kv.Error {
	return kv.Errorf(kv.Unavailable, "this node is overloaded with %d requests in flight, which is the limit (requests-max)",
		b.ids.budget.max).WithRemedy("; try again later")
}

// admin queues an admin request and returns its ID.
func (b *inbox) admin(req *kv.AdminRequest, answer chan adminAnswer) (uint64, *kv.Error) {
	b.mu.Lock()
	if b.closed {
		b.mu.Unlock()
		return 0, errStopping
	}
	id, ok := b.ids.take(kv.Finishing)
	if !ok {
		err := b.overloaded()
		b.mu.Unlock()
		return 0, err
	}
	b.in.admins = append(b.in.admins, adminRequest{id: id, req: req, answer: answer})
	b.unlockAndWake()
	return id, nil
}

func (b *inbox) cancel(id uint64) {
	b.mu.Lock()
	b.in.cancels = append(b.in.cancels, id)
	b.unlockAndWake()
}

// receive queues messages from another node. It blocks while the loop is behind, which applies
// backpressure to the sender. It returns false if the node is stopping.
func (b *inbox) receive(from kv.NodeID, messages []node.Message, bytes int) bool {
	b.mu.Lock()
	// The new messages do not count here, so a message that is larger than the loop's share still
	// gets in.
	for b.in.messageBytes > inboxMessageBytesMax/max(b.ids.budget.loops, 1) && !b.closed {
		b.waiting++
		b.room.Wait()
		b.waiting--
	}
	if b.closed {
		b.mu.Unlock()
		return false
	}
	b.in.messageBytes += bytes
	b.in.received = append(b.in.received, received{from: from, messages: messages})
	b.unlockAndWake()
	return true
}

// handOver queues a message from another loop of this node. It never blocks, because loops that
// wait for each other could deadlock. The number of such messages is bounded by the loops'
// outstanding requests.
func (b *inbox) handOver(self kv.NodeID, m node.Message) {
	b.mu.Lock()
	b.in.received = append(b.in.received, received{from: self, messages: []node.Message{m}})
	b.unlockAndWake()
}

func (b *inbox) storedNow(s stored) {
	b.mu.Lock()
	b.in.stored = append(b.in.stored, s)
	b.unlockAndWake()
}

// appliedNow returns completed applies to the loop. It does not wake the loop if all of them are
// deferred.
func (b *inbox) appliedNow(applies []*node.Apply) {
	b.mu.Lock()
	b.in.applied = append(b.in.applied, applies...)
	if allDeferred(applies) {
		b.mu.Unlock()
		return
	}
	b.unlockAndWake()
}

// allDeferred reports whether all applies are deferred, that is, no request waits for them.
func allDeferred(as []*node.Apply) bool {
	return !slices.ContainsFunc(as, func(a *node.Apply) bool { return !a.Deferred() })
}

// readsDone returns finished reads to the loop. It wakes the loop only if the node must process one
// of them; otherwise the next iteration releases their requests.
func (b *inbox) readsDone(done []readDone) {
	urgent := false
	for _, d := range done {
		urgent = urgent || d.back
	}
	b.mu.Lock()
	b.in.reads = append(b.in.reads, done...)
	if urgent {
		b.unlockAndWake()
		return
	}
	b.mu.Unlock()
}

// do schedules fn to run at the start of the loop's next iteration. It is meant for rare events.
func (b *inbox) do(fn func(now kv.Instant)) {
	b.mu.Lock()
	b.in.functions = append(b.in.functions, fn)
	b.unlockAndWake()
}

// close rejects further requests and peer messages, and makes the loop exit after one more
// iteration.
func (b *inbox) close() {
	b.mu.Lock()
	b.closed = true
	b.room.Broadcast()
	b.unlockAndWake()
}
