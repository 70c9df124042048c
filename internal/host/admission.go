package host

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/resource/overload"
	"github.com/kvd-db/kvd/kv"
)

// longIteration is the duration from which an iteration counts toward overload.Queue.Lag. A loop that
// keeps up takes a small fraction of it.
const longIteration = 10 * time.Millisecond

// loopLoad is what an event loop publishes for the admitters.
type loopLoad struct {
	lag       atomic.Int64 // total duration of the iterations that took longIteration or more
	capacity  atomic.Int64 // thousandths of a CPU that the process may use
	saturated atomic.Bool  // the process is starved, or one of the last two utilizations reached saturatedShare
}

// admitter puts an overload.Queue in front of one event loop. Waiting and refused requests cost that
// loop nothing.
type admitter struct {
	start   func([]*kv.Submission)
	metrics *requestMetrics
	load    *loopLoad
	wake    chan struct{} // capacity 1

	mu      sync.Mutex
	queue   *overload.Queue
	waiting map[*kv.Submission]*admissionTicket
	stopped bool
}

// admissionTicket is the kv.Submission.Admission of a request that has passed through an admitter.
type admissionTicket struct {
	overload.Ticket
	by         *admitter
	submission *kv.Submission // nil if a goroutine waits instead
	decided    chan struct{}  // closed when that goroutine may go on
}

func newAdmitter(waitingMax int, load *loopLoad, metrics *requestMetrics, start func([]*kv.Submission)) *admitter {
	return &admitter{
		start: start, metrics: metrics, load: load, wake: make(chan struct{}, 1),
		queue: overload.NewQueue(waitingMax), waiting: map[*kv.Submission]*admissionTicket{},
	}
}

// lock locks a.mu, and returns the time for the calls of the queue.
func (a *admitter) lock() kv.Instant {
	a.mu.Lock()
	a.queue.Lag = time.Duration(a.load.lag.Load())
	a.queue.CPUs = float64(a.load.capacity.Load()) / 1000
	return stopwatch()
}

func (a *admitter) signal() {
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

// submit starts, queues or refuses each request. It overwrites the elements of batch.
func (a *admitter) submit(batch []*kv.Submission) {
	tickets, starting := make([]admissionTicket, len(batch)), batch[:0]
	var refused []*admissionTicket
	now := a.lock()
	for i, s := range batch {
		s.Arrived = now
		if a.stopped || overload.Exempt(s.Request) {
			starting = append(starting, s)
			continue
		}
		t := &tickets[i]
		t.submission = s
		switch waits := a.enter(now, t, overload.Request(s.Request), s.Timeout); {
		case waits:
			a.waiting[s] = t
		case t.Refusal != nil:
			refused = append(refused, t)
		default:
			s.Admission = t
			starting = append(starting, s)
		}
	}
	a.mu.Unlock()
	a.release(starting, refused)
}

// enter must be called with a.mu held.
func (a *admitter) enter(now kv.Instant, t *admissionTicket, w overload.Work, timeout time.Duration) (waits bool) {
	t.by = a
	t.Owner = t
	t.Work = w
	waits = a.queue.Enter(now, &t.Ticket, cmp.Or(timeout, kv.RequestTimeoutDefault))
	if waits && a.queue.Waiting() == 1 {
		a.signal()
	}
	return waits
}

// AdmitUpload implements admission.Shedder.
func (h *Host) AdmitUpload(
	ctx context.Context, p kv.PartitionID, bytes int, timeout time.Duration,
) (kv.Admission, *kv.Error) {
	r := h.running.Load()
	if r == nil {
		return uncounted{}, nil
	}
	t, err := r.loops.of(p).admitter.await(ctx, r.ended, overload.Upload(p, bytes), timeout)
	if err != nil {
		return nil, err
	}
	return t, nil
}

// saturatedShare is the utilization, in thousandths, from which calls need admission. On a node with CPU
// time to spare, late calls are waiting for a partition, and must not hold up those for the others.
const saturatedShare = 750

// refusedCallLasts is how long a call keeps its place after a partition has refused it. Such a refusal can
// take no time at all, and the window would then not limit their rate.
const refusedCallLasts = kv.RetryAfterMax / 2

// ExpectCall implements admission.Shedder.
func (h *Host) ExpectCall(timeout time.Duration) bool {
	r := h.running.Load()
	if r == nil || !r.calls.load.saturated.Load() {
		return true
	}
	now := r.calls.lock()
	defer r.calls.mu.Unlock()
	return r.calls.queue.Expect(now, overload.Call(0), timeout)
}

// AdmitCall implements admission.Shedder.
func (h *Host) AdmitCall(
	ctx context.Context, bytes int, timeout time.Duration,
) (done func(refused bool), _ *kv.Error) {
	r := h.running.Load()
	if r == nil || !r.calls.load.saturated.Load() {
		return func(bool) {}, nil
	}
	t, err := r.calls.await(ctx, r.ended, overload.Call(bytes), timeout)
	return func(refused bool) {
		t.Failed = refused
		if refused {
			time.AfterFunc(refusedCallLasts, t.Done)
		} else {
			t.Done()
		}
	}, err
}

// uncounted is the admission of work that no queue tracks.
type uncounted struct{}

func (uncounted) Done() {}

// CountRefusal implements admission.Shedder.
func (h *Host) CountRefusal(err *kv.Error) { h.metrics.requests.countRefusal(err) }

// await blocks until work that has a goroutine of its own may start, or is refused.
func (a *admitter) await(
	ctx context.Context, ended <-chan struct{}, w overload.Work, timeout time.Duration,
) (*admissionTicket, *kv.Error) {
	t := &admissionTicket{}
	waits := a.enter(a.lock(), t, w, timeout)
	if waits {
		t.decided = make(chan struct{})
	}
	a.mu.Unlock()
	if waits {
		select {
		case <-t.decided:
		case <-ctx.Done():
		case <-ended:
		}
		a.mu.Lock()
		if a.queue.Cancel(&t.Ticket) {
			t.Refusal = errCanceledInQueue
		}
		a.mu.Unlock()
	}
	if t.Refusal != nil {
		a.metrics.countRefusal(t.Refusal)
		return nil, t.Refusal
	}
	return t, nil
}

// release must be called without a.mu, because a response may cancel or finish other requests.
func (a *admitter) release(starting []*kv.Submission, refused []*admissionTicket) {
	if len(starting) > 0 {
		a.start(starting)
	}
	for _, t := range refused {
		a.metrics.refuse(t.submission, t.Refusal)
	}
}

// Done implements kv.Admission.
func (t *admissionTicket) Done() {
	a := t.by
	poll := a.queue.Done(a.lock(), &t.Ticket)
	a.mu.Unlock()
	if poll {
		a.signal()
	}
}

var errCanceledInQueue = kv.Errorf(kv.Unavailable, "the request was canceled while it waited to start")

// cancel responds to a request if it is still waiting, and reports whether it was.
func (a *admitter) cancel(s *kv.Submission) bool {
	a.mu.Lock()
	t := a.waiting[s]
	if t != nil {
		a.queue.Cancel(&t.Ticket)
		delete(a.waiting, s)
	}
	a.mu.Unlock()
	if t != nil {
		a.metrics.refuse(s, errCanceledInQueue)
	}
	return t != nil
}

// run starts and refuses the waiting requests until the loops have ended.
func (a *admitter) run(ended <-chan struct{}) {
	var tick <-chan time.Time
	for {
		select {
		case <-a.wake:
		case <-tick:
			tick = nil
		case <-ended:
			a.stop()
			return
		}
		if waiting := a.poll(); waiting && tick == nil {
			tick = time.After(overload.PollEvery)
		}
	}
}

// poll reports whether requests are still waiting.
func (a *admitter) poll() (waiting bool) {
	var starting []*kv.Submission
	var refused []*admissionTicket
	for _, x := range a.queue.Poll(a.lock(), nil) {
		t := x.Owner.(*admissionTicket)
		delete(a.waiting, t.submission)
		switch {
		case t.submission == nil:
			close(t.decided)
		case t.Refusal != nil:
			refused = append(refused, t)
		default:
			t.submission.Admission = t
			starting = append(starting, t.submission)
		}
	}
	waiting = a.queue.Waiting() > 0
	a.mu.Unlock()
	a.release(starting, refused)
	return waiting
}

// stop refuses the waiting requests. Later ones go to the closed inbox, which refuses them.
func (a *admitter) stop() {
	a.mu.Lock()
	a.stopped = true
	waiting := a.waiting
	a.waiting = nil
	a.mu.Unlock()
	for s := range waiting {
		a.metrics.refuse(s, errStopping)
	}
}

// overloadLasts is how long a node counts as overloaded after its last refusal. Clients probe an
// overloaded partition more often than that.
const overloadLasts = 5 * time.Second

// overloads remembers the last request that was refused because of overload.
type overloads struct {
	last atomic.Pointer[kv.Error]
	at   atomic.Int64 // by the stopwatch
}

func (o *overloads) note(err *kv.Error) {
	if err.Overloaded() {
		o.at.Store(int64(stopwatch()))
		o.last.Store(err)
	}
}

// recent returns the last refusal, or nil if it is older than overloadLasts.
func (o *overloads) recent() *kv.Error {
	if stopwatch() > kv.Instant(o.at.Load()).Add(overloadLasts) {
		return nil
	}
	return o.last.Load()
}

// check returns a health check that reports recent refusals. It logs when they begin and end.
func (o *overloads) check(log hclog.Logger) func() []kv.Problem {
	refusing := false
	return func() []kv.Problem {
		last, was := o.recent(), refusing
		refusing = last != nil
		if !refusing {
			if was {
				log.Info("the node is no longer overloaded")
			}
			return nil
		}
		if !was {
			log.Warn("the node is overloaded and refuses requests; find the source with kvcli clients", "cause", last.Cause)
		}
		return []kv.Problem{{Sort: kv.ProblemOverload, Text: fmt.Sprintf(
			"it refuses requests (%s); find the source with kvcli clients, and limit it, or add nodes or CPUs", last.Cause)}}
	}
}
