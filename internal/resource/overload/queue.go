package overload

import (
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// The busy lanes of a Queue divide these amounts among themselves. Each may have its share in flight,
// however small its own window is.
const (
	// calmCost lets a burst start at once, as long as no response is late. It is about 100 ms of work for a
	// CPU, so a node with a fraction of one gets that fraction.
	calmCost = 4096
	// calmRequests is not divided. It lets a request pass one that waits for a lock.
	calmRequests = 2
	// congestedCost and congestedRequests keep the batches large, and all stages of the node busy.
	congestedCost     = 256
	congestedRequests = 4
)

// queueWaitMax limits WaitMax in a Queue. It is below the time after which a client sends its request
// again.
const queueWaitMax = 2 * time.Second

// scanStartEvery is how often a new scan starts while the pages of others wait.
const scanStartEvery = 100 * time.Millisecond

// sheddingLasts is how long after a refusal Expect may refuse too. It never begins to refuse by itself,
// because a short pause would then cost requests that could still finish in time.
const sheddingLasts = time.Second

// PollEvery is how often Poll must be called while requests wait.
const PollEvery = 20 * time.Millisecond

// Ticket is one request in a Queue.
type Ticket struct {
	Work
	Owner any // for the caller
	// Refusal is set if Queue.Poll or Queue.Enter has refused the request.
	Refusal *kv.Error
	// Failed is set by the caller before Queue.Done if a later queue has refused the request. It then
	// counts as late, however quick it was.
	Failed bool

	lane  *lane
	waits bool

	arrived, started, deadline kv.Instant
	beside                     int           // the lane's cost in flight at the start, including its own
	lag                        time.Duration // Queue.Lag at the start
}

// Queue holds the requests for the partitions of one event loop until they may start.
type Queue struct {
	// Lag is the total time that the loop has spent in long iterations. The caller keeps it current.
	Lag time.Duration
	// CPUs is how many the node may use, or 0 if that is not known. The caller keeps it current.
	CPUs float64

	waitingMax int
	lanes      map[laneKey]*lane
	blocked    []*lane // the lanes with waiting requests
	busy       int     // number of lanes with requests in flight
	waiting    int
	sweptAt    kv.Instant
	checkedAt  kv.Instant // when Poll last checked every waiting request
}

type lane struct {
	laneKey
	window
	levels        [kv.Finishing]level // by precedence
	blocked       bool
	movingSince   kv.Instant // the first response since requests began to wait; 0 if there is none
	answeredAt    kv.Instant // the last response, or the time when the lane became busy
	startedAt     kv.Instant // when new work last started
	refusal       *kv.Error  // the last one built
	refusedAt     kv.Instant
	sheddingUntil kv.Instant // see sheddingLasts
	expected      int        // the requests that Expect has let pass, and that have not entered yet
	expectedAt    kv.Instant // since when that has been above 0; some requests never enter
	lastCost      int        // of the last request that has entered; the estimate for the expected ones
}

// level holds the requests of one precedence in a lane.
type level struct {
	queue                   []*Ticket // in arrival order; includes canceled tickets
	waitingCost, flightCost int
	flying                  int
}

func (l *lane) flying() int { return l.levels[kv.Starting].flying + l.levels[kv.Continuing].flying }

// NewQueue returns a Queue in which about waitingMax requests can wait.
func NewQueue(waitingMax int) *Queue {
	return &Queue{waitingMax: waitingMax, lanes: map[laneKey]*lane{}}
}

// Waiting returns the number of waiting requests.
func (q *Queue) Waiting() int { return q.waiting }

// Expect reports whether a request that has not been read yet is worth reading. A refusal from its headers
// costs a fraction of one from Enter or Poll. The request need not enter afterward.
func (q *Queue) Expect(now kv.Instant, w Work, timeout time.Duration) bool {
	l := q.lanes[w.key]
	if l == nil {
		return true
	}
	waitMax := min(WaitMax(timeout), queueWaitMax)
	if now > l.expectedAt.Add(waitMax) {
		l.expected = 0
	}
	v, size := &l.levels[w.precedence], q.size(now, l)
	ahead := float64(v.flightCost+v.waitingCost+l.expected*l.lastCost) - size
	// The limit is half of the one in Poll, so that few requests are refused after all.
	if now < l.sheddingUntil && float64(l.latency)*ahead/size > float64(waitMax/4) {
		l.sheddingUntil = now.Add(sheddingLasts)
		return false
	}
	if l.expected == 0 {
		l.expectedAt = now
	}
	l.expected++
	return true
}

// Enter adds a request, and reports whether it waits. If not, it is either refused or in flight.
// The caller must pass each request in flight to Done.
func (q *Queue) Enter(now kv.Instant, t *Ticket, timeout time.Duration) (waits bool) {
	q.sweep(now)
	l := q.lanes[t.key]
	if l == nil {
		l = &lane{laneKey: t.key}
		q.lanes[t.key] = l
	}
	l.expected = max(l.expected-1, 0)
	l.lastCost = t.cost
	t.lane = l
	t.arrived = now
	t.deadline = now.Add(timeout)

	v := &l.levels[t.precedence]
	if v.waitingCost == 0 && q.fits(now, t) {
		q.start(now, t)
		return false
	}
	// A queue that has stood for a while predicts the wait, which saves the request from it.
	delay := time.Duration(float64(l.latency) * float64(v.waitingCost) / q.size(now, l))
	// Once half of the room is taken, the rest is for the lanes with less than their share.
	crowded := q.waiting >= q.waitingMax/2 && len(v.queue) >= q.waitingMax/(2*len(q.blocked)+2)
	if l.standing(now, t.waitMax()) && delay > t.waitMax()/2 || crowded || q.waiting >= q.waitingMax {
		t.refuse(now, delay)
		return false
	}
	t.waits = true
	v.queue = append(v.queue, t)
	v.waitingCost += t.cost
	q.waiting++
	if !l.blocked {
		l.blocked = true
		q.blocked = append(q.blocked, l)
	}
	return true
}

func (t *Ticket) waitMax() time.Duration {
	return min(WaitMax(time.Duration(t.deadline-t.arrived)), queueWaitMax)
}

// refuse sets the refusal. That of a stalled lane gives no advice, so that the client looks for
// another leader.
func (t *Ticket) refuse(now kv.Instant, delay time.Duration) {
	l := t.lane
	l.sheddingUntil = now.Add(sheddingLasts)
	switch {
	case l.refusal != nil && now < l.refusedAt.Add(kv.RetryAfterMin): // an error costs more than a get
		t.Refusal = l.refusal
		return
	case now > l.answeredAt.Add(queueWaitMax):
		t.Refusal = kv.Errorf(kv.Unavailable, "%v has not answered its requests for %v", l.laneKey, queueWaitMax).
			WithRemedy("; the request had no effect; try again")
	default:
		t.Refusal = kv.Errorf(kv.Unavailable, "%v is overloaded: its requests wait too long to start", l.laneKey).
			WithRetryAfter(delay + l.latency)
	}
	t.Refusal.Partition = l.partition
	l.refusal = t.Refusal
	l.refusedAt = now
}

// size returns the cost that a lane may have in flight.
func (q *Queue) size(now kv.Instant, l *lane) float64 {
	shared := float64(congestedCost)
	if now >= l.congestedUntil {
		shared = max(shared, calmCost*min(cmp.Or(q.CPUs, 1), 1))
	}
	return max(l.size, shared/float64(max(q.busy, 1)))
}

// fits reports whether a request may start. Continuing requests do not count the new work in flight,
// so they never wait for it. While they wait, only a few new requests start (rule M12).
func (q *Queue) fits(now kv.Instant, t *Ticket) bool {
	l := t.lane
	own := &l.levels[t.precedence]
	busy := max(q.busy, 1)
	cost := own.flightCost + t.cost
	switch {
	// A first page is quick, so even a few in flight would begin more scans than can finish.
	case l.kind == scans && t.precedence == kv.Starting && l.continuingWaits():
		return now >= l.startedAt.Add(scanStartEvery)
	case own.flying*busy < congestedRequests || own.flying < calmRequests && now >= l.congestedUntil:
		return true
	case t.precedence == kv.Continuing:
	case l.continuingWaits() || l.kind != writes && l.kind != uploads && q.commitsWait(l.partition):
		return false
	default:
		cost += l.levels[kv.Continuing].flightCost
	}
	return float64(cost) <= q.size(now, l)
}

// commitsWait reports whether transactions that have read are waiting to commit in a partition.
func (q *Queue) commitsWait(p kv.PartitionID) bool {
	return len(q.blocked) > 0 &&
		(q.lanes[laneKey{p, writes, false}].continuingWaits() || q.lanes[laneKey{p, writes, true}].continuingWaits())
}

func (l *lane) continuingWaits() bool { return l != nil && l.levels[kv.Continuing].waitingCost > 0 }

func (q *Queue) start(now kv.Instant, t *Ticket) {
	l := t.lane
	if l.flying() == 0 {
		q.busy++
		l.answeredAt = now
	}
	v := &l.levels[t.precedence]
	v.flying++
	v.flightCost += t.cost
	if t.precedence == kv.Starting {
		l.startedAt = now
	}
	t.started = now
	t.lag = q.Lag
	t.beside = l.levels[kv.Starting].flightCost + l.levels[kv.Continuing].flightCost
}

// Done ends a request in flight, whatever its result. It reports whether Poll may now have work.
func (q *Queue) Done(now kv.Instant, t *Ticket) (poll bool) {
	l := t.lane
	v := &l.levels[t.precedence]
	v.flying--
	v.flightCost -= t.cost
	if l.flying() == 0 {
		q.busy--
	}
	l.answeredAt = now
	l.adapt(now, t, q.Lag-t.lag)
	if l.blocked && l.movingSince == 0 {
		l.movingSince = now
	}
	return l.blocked
}

// Cancel removes a request if it is still waiting, and reports whether it was.
func (q *Queue) Cancel(t *Ticket) bool {
	if !t.waits {
		return false
	}
	t.waits = false
	t.lane.levels[t.precedence].waitingCost -= t.cost
	q.waiting--
	return true
}

// Poll appends the requests that stop waiting to out. Each is either refused or in flight. While
// requests wait, the caller must also call it at every PollEvery.
func (q *Queue) Poll(now kv.Instant, out []*Ticket) []*Ticket {
	// Deadlines differ, so a request can become overdue behind one that keeps waiting.
	checkAll := now >= q.checkedAt.Add(PollEvery)
	if checkAll {
		q.checkedAt = now
	}
	leaves := func(t *Ticket, mayStart bool) bool {
		switch {
		case !t.waits:
			return true
		case t.overdue(now):
			t.refuse(now, time.Duration(now-t.arrived))
		case mayStart && q.fits(now, t):
			q.start(now, t)
		default:
			return false
		}
		q.Cancel(t)
		out = append(out, t)
		return true
	}
	q.blocked = slices.DeleteFunc(q.blocked, func(l *lane) bool {
		l.blocked = false
		for _, v := range [...]*level{&l.levels[kv.Continuing], &l.levels[kv.Starting]} {
			for len(v.queue) > 0 && leaves(v.queue[0], true) {
				v.queue[0] = nil
				v.queue = v.queue[1:]
			}
			if checkAll {
				v.queue = slices.DeleteFunc(v.queue, func(t *Ticket) bool { return leaves(t, false) })
			}
			l.blocked = l.blocked || len(v.queue) > 0
		}
		if !l.blocked {
			l.movingSince = 0
		}
		return !l.blocked
	})
	return out
}

// overdue reports whether a waiting request must be refused (rule M9). The time in which its lane has
// answered nothing does not count, because that is a stall and not an overload. The request then waits
// until it could hardly finish. Neither does a request start with less time than the others need.
func (t *Ticket) overdue(now kv.Instant) bool {
	l := t.lane
	return now.Add(t.waitMax()) > t.deadline || l.movingSince != 0 && now.Add(l.latency) > t.deadline ||
		l.standing(now, t.waitMax()) && now > t.arrived.Add(t.waitMax()/2)
}

// standing reports whether the lane's queue has not emptied for long, although it is being served. It is
// then no longer a burst, and a long wait would only add latency.
func (l *lane) standing(now kv.Instant, waitMax time.Duration) bool {
	return l.movingSince != 0 && now > l.movingSince.Add(waitMax)
}

// sweep forgets the lanes that are no longer used. The order of the map has no effect.
func (q *Queue) sweep(now kv.Instant) {
	if now < q.sweptAt.Add(congestionLasts) {
		return
	}
	for key, l := range q.lanes {
		if l.answeredAt < q.sweptAt && l.flying() == 0 && !l.blocked {
			delete(q.lanes, key)
		}
	}
	q.sweptAt = now
}
