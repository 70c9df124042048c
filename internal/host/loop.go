package host

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/host/link"
	"github.com/kvd-db/kvd/internal/logging"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/resource/pace"
	"github.com/kvd-db/kvd/kv"
)

// loop is an event loop. It owns one node.Node, which holds some or all of the node's replicas.
// Each iteration takes all queued inputs, reads the clock, passes the inputs to the node, calls
// Flush, and dispatches the resulting effects. New inputs accumulate during an iteration, so
// batches grow with the load.
type loop struct {
	node      *node.Node
	self      kv.NodeID
	inbox     *inbox
	admitter  *admitter
	clock     *Clock
	pacing    *pace.Controller
	wall      func() time.Time
	executors executors
	requests  requestTable
	responder responder

	in      inputs  // inputs of the current iteration
	carried carried // left over from the previous iteration
	scratch scratch
	tickTimer
	usage     cpuUsage
	used      int // the last result of usage.measure
	published published
	logger    hclog.Logger
	leaderLog hclog.Logger // limits the lines about changes of leaders; set by run

	all     loops // all loops of the node
	index   int   // position in all
	support kv.Instant
	stalled bool // loop 0 only: another loop was reported as stalled
}

// carried holds the work that one iteration leaves for the next, which then starts immediately.
type carried struct {
	messages []node.Message // messages that the loop sent to itself
	reads    []*node.Read   // finished reads from the version cache
}

func (o *carried) empty() bool { return len(o.messages)+len(o.reads) == 0 }

// tickTimer schedules the loop's ticks.
type tickTimer struct {
	ticker    *time.Ticker
	tickEvery time.Duration // current period of ticker
	tickAt    kv.Instant    // earliest time of the next tick
}

// executors holds the components that carry out the node's effects.
type executors struct {
	disk      *disk
	applier   *applier
	readers   *readers
	peers     *link.Peers
	snapshots *snapshots
	registry  func(info kv.NodeInfo, nodes []kv.NodeInfo)
	versions  func(node.Versions)
	expiry    func(loop int, r node.ExpiryReport) // may be nil
	fail      func(error)                         // reports a fatal error

	contradict func(why string)
}

// scratch holds buffers that are reused across iterations.
type scratch struct {
	disk        []diskWork
	reads       []readWork
	cachedReads []readWork // reads served from the version cache
	back        []*node.Read
	touched     []*link.Peer
}

// published holds the values that the loop publishes to other goroutines after each iteration.
type published struct {
	observed   atomic.Uint64
	farthest   atomic.Int64 // see Host.Farthest
	answered   atomic.Int64 // time of the oracle's last response; 0 if none
	iterations atomic.Uint64
	inputs     atomic.Uint64
	iteratedAt atomic.Int64 // start of the last iteration, by the node's clock
	open       atomic.Int64 // requests in flight
	loopLoad
	faulty atomic.Int64
	won    atomic.Int64 // leaderships won
}

// run iterates until the inbox is closed.
func (l *loop) run() {
	const leaderLinesBurst = 60 // enough for a rolling restart
	l.leaderLog = logging.RareAfter(l.logger, leaderLinesBurst)
	labelLoop(l.index)
	defer l.responder.start(l.index, l.requests.metrics)()
	l.tickEvery = tickInterval
	l.ticker = time.NewTicker(tickInterval)
	defer l.ticker.Stop()
	l.usage.wake()
	for {
		closed := l.inbox.take(&l.in, l.requests.ended)
		l.requests.ended = l.requests.ended[:0]
		began := stopwatch()
		l.iterate(l.clock.Now())
		if took := time.Duration(stopwatch() - began); took >= longIteration {
			l.published.lag.Add(int64(took))
		}
		if closed {
			l.endRequests()
			return
		}
		idle := l.trySleep()
		if !idle {
			continue
		}
		l.usage.sleep()
		select {
		case <-l.inbox.wake:
			l.pacing.YieldForBatch() // let runnable goroutines add to the batch
		case <-l.ticker.C:
			l.inbox.wokenByTimer()
		}
		l.usage.wake()
	}
}

// trySleep reports whether the loop has no work and may block.
func (l *loop) trySleep() bool {
	if !l.carried.empty() {
		return false
	}
	return l.inbox.trySleep()
}

// iterate runs one iteration. now must have been read after the inputs were taken.
func (l *loop) iterate(now kv.Instant) {
	n, in := l.node, &l.in
	ticks := now >= l.tickAt
	if ticks {
		l.tickAt = now.Add(tickInterval)
		l.learnFromLoops(now)
		used, ok := l.usage.measure(now)
		if ok {
			l.published.saturated.Store(l.usage.saturated(now, max(l.used, used)))
			l.used = used
			l.published.capacity.Store(int64(l.usage.capacity))
			n.InUse(now, used)
			n.Capacity(now, l.usage.capacity)
			n.Refusing(now, l.inbox.metrics.overloads.recent() != nil)
		}
		n.DiskTimes(now, l.executors.disk.health.times())
		n.Tick(now, l.wall().UnixMilli())
	}
	for _, fn := range in.functions {
		fn(now)
	}
	for _, s := range in.stored {
		n.Stored(now, s.appends, s.positions)
	}
	if len(in.applied) > 0 {
		n.Applied(now, in.applied)
	}
	l.receive(now)
	l.readsDone(now)
	l.admit(now)
	l.published.inputs.Add(uint64(len(in.requests) + len(in.received)))
	in.reset()
	l.dispatch(n.Flush(now))
	l.pace(ticks)
	l.published.iterations.Add(1)
	l.published.iteratedAt.Store(int64(now))
	l.published.open.Store(int64(l.requests.open))
}

// pace adjusts the ticker to the period that the node asks for.
func (l *loop) pace(ticked bool) {
	every := l.node.TickEvery()
	if every > tickInterval && l.requests.open == 0 && l.executors.disk.lull.portless {
		every = lullTick
	}
	l.setPeriod(every, ticked)
}

// setPeriod applies a shorter period immediately, and a longer one only after a tick.
//
// An idle loop counts the period from its last tick, even if a message caused that tick. That saves
// wake-ups by the ticker. It also brings idle nodes into step, so that each wakes once for the
// heartbeats of all.
func (t *tickTimer) setPeriod(every time.Duration, ticked bool) {
	if every < t.tickEvery || ticked && (every > t.tickEvery || every > tickInterval) {
		t.tickEvery = every
		t.ticker.Reset(every)
	}
}

func (l *loop) receive(now kv.Instant) {
	own := l.carried.messages
	l.carried.messages = nil
	for i := range own {
		l.node.Receive(now, l.self, own[i])
	}
	for _, r := range l.in.received {
		for i := range r.messages {
			l.node.Receive(now, r.from, r.messages[i])
		}
	}
}

// readsDone passes finished reads that still need a response to the node, and releases the requests
// that the readers have responded to.
func (l *loop) readsDone(now kv.Instant) {
	back := append(l.scratch.back[:0], l.carried.reads...)
	clear(l.carried.reads)
	l.carried.reads = l.carried.reads[:0]
	for _, d := range l.in.reads {
		if d.charge != nil {
			l.requests.hold(uint64(d.read.Task.Request), d.charge)
		}
		if d.request != nil {
			d.request.reading--
			l.requests.end(d.request)
		}
		if d.back {
			back = append(back, d.read)
		}
	}
	if len(back) > 0 {
		l.node.ReadDone(now, back)
	}
	clear(back)
	l.scratch.back = back[:0]
}

func (l *loop) admit(now kv.Instant) {
	for i := range l.in.requests {
		r := &l.in.requests[i]
		l.requests.add(r.id, r.Submission, nil)
		if r.prepared != nil {
			// The rows were read before the request was queued, and may be outdated (rule R1a).
			r.prepared.Refresh(l.inbox.engine.Newest())
		}
		l.node.Request(now, node.RequestID(r.id), r.Request, r.prepared)
	}
	for i := range l.in.admins {
		a := &l.in.admins[i]
		l.requests.add(a.id, nil, a.answer)
		l.node.Admin(now, node.RequestID(a.id), a.req)
	}
	// Cancellations come last, because a request and its cancellation may arrive in the same
	// iteration.
	for _, id := range l.in.cancels {
		c := l.requests.get(id)
		if c == nil || c.answered.Load() {
			continue
		}
		p := kv.PartitionID(0)
		if c.submission != nil {
			p = c.submission.Request.Partition
		}
		l.node.Cancel(now, node.RequestID(id), p)
		l.answer(c, nil, nil, kv.Errorf(kv.Timeout,
			"the deadline passed or the caller canceled before the response was ready"))
	}
}

// answer sends the response to a request, unless it already has one, and releases the request.
func (l *loop) answer(c *openRequest, resp *kv.Response, admin *kv.AdminResponse, err *kv.Error) {
	if c.admin == nil {
		c.answer(resp, err)
	} else {
		first := c.answered.CompareAndSwap(false, true)
		if first {
			c.admin <- adminAnswer{admin, err}
		}
	}
	l.requests.end(c)
}

// dispatch hands the effects of an iteration to the executors, the most latency-sensitive first.
func (l *loop) dispatch(e *node.Effects) {
	l.published.observed.Store(uint64(l.node.Observed()))
	l.published.farthest.Store(int64(l.node.Farthest()))
	l.published.answered.Store(int64(l.node.Answered()))
	l.send(e)
	if len(e.Appends) > 0 || e.ReleaseLog != 0 {
		work := l.scratch.disk[:0]
		for _, a := range e.Appends {
			work = append(work, diskWork{append: a})
		}
		if e.ReleaseLog != 0 {
			work = append(work, diskWork{release: e.ReleaseLog, loop: l.index})
		}
		l.executors.disk.work.put(work...)
		clear(work)
		l.scratch.disk = work[:0]
	}
	l.startReads(e)
	l.respond(e.Replies)
	if len(e.Applies) > 0 {
		l.executors.applier.lanes[l.index].work.put(e.Applies...)
	}
	l.dispatchRare(e)
	l.node.Recycle(e)
}

// dispatchRare handles the effects that most iterations do not produce.
func (l *loop) dispatchRare(e *node.Effects) {
	for i := range e.AdminReplies {
		r := &e.AdminReplies[i]
		if c := l.requests.get(uint64(r.ID)); c != nil {
			l.answer(c, nil, r.Response, r.Err)
		}
	}
	for _, s := range e.Snapshots {
		l.executors.snapshots.send(s)
	}
	for _, s := range e.Discards {
		l.executors.snapshots.discard(s)
	}
	for _, t := range e.Collects {
		l.executors.applier.collect(t)
	}
	if e.Plan != nil {
		l.executors.applier.plans.put(e.Plan)
	}
	if e.FlushEngine {
		l.executors.applier.flush()
	}
	for _, f := range e.Faulty {
		l.published.faulty.Add(1)
		l.logger.Error("replica is damaged and has been stopped", "replica", f)
	}
	if e.LeaderChanges != "" {
		l.published.won.Store(l.node.LeadershipsWon())
		l.leaderLog.Info("leaderships changed", "what", e.LeaderChanges)
	}
	for _, w := range e.Warnings {
		l.logger.Warn(w)
	}
	for i := 0; l.executors.expiry != nil && i < len(e.Expiry); i++ {
		l.executors.expiry(l.index, e.Expiry[i])
	}
	if e.Nodes != nil {
		l.executors.registry(l.node.Info(), e.Nodes)
	}
	if e.Core != nil {
		l.announceCoreLeader(e.Core)
	}
	if e.Versions != nil {
		l.executors.versions(*e.Versions)
	}
	if e.Contradiction != "" {
		l.executors.contradict(e.Contradiction)
	}
	if e.Unknown != nil {
		l.executors.fail(e.Unknown)
	}
}

// send queues outgoing messages and wakes the sending goroutine of each affected peer once.
func (l *loop) send(e *node.Effects) {
	var fresh kv.Instant
	touched := l.scratch.touched[:0]
	for i := range e.Sends {
		s := &e.Sends[i]
		if s.Guard != nil {
			if fresh == 0 {
				fresh = l.clock.Now() // check the leader's lease against a fresh clock reading (L17)
			}
			if !s.Guard.Holds(fresh) {
				continue
			}
		}
		if s.To == l.self {
			l.sendLocal(&s.Message)
			continue
		}
		p := l.executors.peers.Get(s.To)
		if p == nil {
			continue
		}
		l.executors.peers.Send(p, &s.Message)
		if !slices.Contains(touched, p) { // linear search, because there are few peers
			touched = append(touched, p)
		}
	}
	for _, p := range touched {
		l.executors.peers.Flush(p)
	}
	clear(touched)
	l.scratch.touched = touched[:0]
}

// startReads runs the reads that the version cache can serve, and passes the others to the reader
// pool. A reader may respond to a request directly.
func (l *loop) startReads(e *node.Effects) {
	if len(e.Reads)+len(e.Digests) == 0 {
		return
	}
	work, here := l.scratch.reads[:0], l.scratch.cachedReads[:0]
	view := l.executors.readers.engine.Newest()
	for _, r := range e.Reads {
		w := readWork{read: r}
		if r.Task.Serve && r.Task.Request&node.InboundRequest == 0 {
			w.request = l.requests.get(uint64(r.Task.Request))
			if w.request == nil {
				continue // the request has ended
			}
		}
		done := r.RunCached(view)
		if done {
			here = append(here, w)
			continue
		}
		l.requests.prepareRead(&w)
		if w.request != nil {
			w.request.reading++
			r.Task.Time()
		}
		work = append(work, w)
	}
	for _, d := range e.Digests {
		if d.Background() {
			l.executors.readers.comparer.start(d)
			continue
		}
		work = append(work, readWork{digest: d})
	}
	if len(work) > 0 {
		l.executors.readers.put(work)
	}
	l.finishReads(here)
	clear(work)
	clear(here)
	l.scratch.reads = work[:0]
	l.scratch.cachedReads = here[:0]
}

// finishReads responds to the reads that ran in the loop. It checks the lease against a clock
// reading taken after the reads (L17). With the reading from the start of the iteration, a process
// that was paused since then could return old data after another node has become the leader.
func (l *loop) finishReads(here []readWork) {
	if len(here) == 0 {
		return
	}
	fresh := l.clock.Now()
	for i := range here {
		w := &here[i]
		if w.request != nil {
			if l.requests.get(uint64(w.read.Task.Request)) != w.request {
				continue // another read in this iteration has responded
			}
			reply, ok := w.read.Finish(fresh)
			if ok {
				l.answer(w.request, reply.Response, nil, reply.Err)
				continue
			}
		}
		l.carried.reads = append(l.carried.reads, w.read)
	}
}

// endRequests fails all requests that are still in flight when the node stops.
func (l *loop) endRequests() {
	for _, c := range l.requests.bySlot {
		if c == nil {
			continue
		}
		l.answer(c, nil, nil, shutdownError(c.submission))
	}
}

// shutdownError returns the error for a request that is in flight when the node stops; s is nil for
// an admin request. A write gets kv.Ambiguous, because it may already be in other nodes' logs.
// Reporting it as failed could make the client apply it twice.
func shutdownError(s *kv.Submission) *kv.Error {
	switch {
	case s == nil || !s.Request.Writes():
		return errStopping
	case s.Request.Commit != nil:
		err := kv.Errorf(kv.Ambiguous,
			"this node stopped before the outcome of commit %v was known; query another node for the outcome", s.Request.Commit.ID)
		err.ID = s.Request.Commit.ID
		return err
	}
	return kv.Errorf(kv.Ambiguous,
		"this node stopped before the outcome of a write was known; read the keys to find out whether it was applied")
}
