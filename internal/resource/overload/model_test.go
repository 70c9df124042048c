package overload

import (
	"container/heap"
	"math/rand/v2"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	ms = time.Millisecond
	// capacity is the requests per second that the model's CPU serves.
	capacity = 4000
	// refusalTime is the CPU time of a refusal, a fifth of that of a request.
	refusalTime = time.Second / capacity / 5
)

// model is a node with one CPU that serves its requests in order, behind a Queue and a client's Budgets.
type model struct {
	now     kv.Instant
	events  events
	rng     *rand.Rand
	queue   *Queue
	budgets Budgets

	cpuFreeAt kv.Instant
	// readTime is the CPU time for reading a request, which waits for it in the socket.
	readTime time.Duration
	// delay returns the time that a request spends on the disk or the network after its CPU time.
	delay func(*kv.Request) time.Duration
}

// tally counts the calls of one load.
type tally struct {
	calls, inTime, refusals int
	slowest                 time.Duration
}

type event struct {
	at  kv.Instant
	run func()
}

type events []event

func (e events) Len() int           { return len(e) }
func (e events) Less(i, j int) bool { return e[i].at < e[j].at }
func (e events) Swap(i, j int)      { e[i], e[j] = e[j], e[i] }
func (e *events) Push(x any)        { *e = append(*e, x.(event)) }

func (e *events) Pop() any {
	last := (*e)[len(*e)-1]
	*e = (*e)[:len(*e)-1]
	return last
}

func newModel() *model {
	return &model{
		now: kv.Instant(time.Hour), rng: rand.New(rand.NewPCG(1, 2)), queue: NewQueue(65536),
		delay: func(*kv.Request) time.Duration { return ms },
	}
}

func (m *model) after(d time.Duration, run func()) { heap.Push(&m.events, event{m.now.Add(d), run}) }

// run processes events until there are none.
func (m *model) run() {
	for next := m.now; len(m.events) > 0; {
		if m.events[0].at > next {
			m.now = next
			m.poll()
			next = next.Add(20 * ms)
			continue
		}
		e := heap.Pop(&m.events).(event)
		m.now = e.at
		e.run()
	}
}

// offer starts calls at random times between from and to, at a multiple of the capacity.
func (m *model) offer(q *kv.Request, multiple float64, from, to, timeout time.Duration) *tally {
	n := &tally{}
	end := m.now.Add(to)
	var arrive func()
	arrive = func() {
		if m.now < end {
			m.call(q, timeout, n)
			m.after(time.Duration(m.rng.ExpFloat64()*float64(time.Second)/capacity/multiple), arrive)
		}
	}
	m.after(from, arrive)
	return n
}

type modelCall struct {
	request               *kv.Request
	began, sent, deadline kv.Instant
	refused               bool
	inFlight              bool
	tally                 *tally
}

func (m *model) call(q *kv.Request, timeout time.Duration, n *tally) {
	n.calls++
	m.send(&modelCall{request: q, began: m.now, deadline: m.now.Add(timeout), tally: n})
}

func (m *model) send(c *modelCall) {
	timeout := time.Duration(c.deadline - m.now)
	if err := m.budgets.Take(m.now, 1, c.request, timeout, !c.refused && c.request.Precedence() == kv.Continuing); err != nil {
		m.retry(c, err)
		return
	}
	c.inFlight, c.sent = true, m.now
	m.after(timeout+1, func() { m.settle(c, errDeadline) })
	if m.readTime == 0 {
		m.enter(c, timeout)
	} else {
		m.after(m.compute(m.readTime), func() { m.enter(c, timeout) })
	}
}

var errDeadline = kv.Errorf(kv.Timeout, "no response")

// settle reports whether the client was still waiting for the result.
func (m *model) settle(c *modelCall, err *kv.Error) bool {
	if !c.inFlight {
		return false
	}
	c.inFlight = false
	m.budgets.Settle(m.now, 1, c.request, Wait{time.Duration(m.now - c.sent), time.Duration(c.deadline - c.sent)}, err)
	return true
}

func (m *model) enter(c *modelCall, timeout time.Duration) {
	t := &Ticket{Work: Request(c.request), Owner: c}
	if waits := m.queue.Enter(m.now, t, timeout); waits {
		m.after(timeout, func() {}) // the model polls until then
		return
	}
	m.decided(t)
}

func (m *model) retry(c *modelCall, err *kv.Error) {
	c.refused = true
	d := max(err.RetryAfter, ms)
	d += time.Duration(m.rng.Int64N(int64(d)))
	if !TooLate(time.Duration(c.deadline-c.began), time.Duration(c.deadline-m.now)-d) {
		m.after(d, func() { m.send(c) })
	}
}

func (m *model) poll() {
	for _, t := range m.queue.Poll(m.now, nil) {
		m.decided(t)
	}
}

// compute returns the time until the CPU has done d more work.
func (m *model) compute(d time.Duration) time.Duration {
	m.cpuFreeAt = max(m.cpuFreeAt, m.now).Add(d)
	return time.Duration(m.cpuFreeAt - m.now)
}

func (m *model) decided(t *Ticket) {
	c := t.Owner.(*modelCall)
	if t.Refusal != nil {
		c.tally.refusals++
		m.compute(refusalTime)
		if m.settle(c, t.Refusal) {
			m.retry(c, t.Refusal)
		}
		return
	}
	m.after(m.compute(time.Duration(t.cost)*time.Second/capacity)+m.delay(c.request), func() {
		if m.settle(c, nil) {
			c.tally.inTime++
			c.tally.slowest = max(c.tally.slowest, time.Duration(m.now-c.began))
		}
		if m.queue.Done(m.now, t) {
			m.poll()
		}
	})
}

func put(p kv.PartitionID) *kv.Request {
	return &kv.Request{Partition: p, Commit: &kv.Commit{Writes: []kv.Write{{Key: kv.Key("k")}}}}
}

func get(p kv.PartitionID) *kv.Request {
	return &kv.Request{Partition: p, Read: &kv.Read{Keys: []kv.Key{kv.Key("k")}}}
}
