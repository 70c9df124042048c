package overload

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const s = time.Second

func TestThroughputLevelsOff(t *testing.T)         { throughputLevelsOff(t) }
func TestStalledDiskCausesNoRefusals(t *testing.T) { stalledDiskCausesNoRefusals(t) }

func TestFloodEnds(t *testing.T)          { floodEnds(t) }
func TestCallsAreShedUnread(t *testing.T) { callsAreShedUnread(t) }

// The node cannot even read ten times its capacity, so its first refusals come after the deadlines.
func floodEnds(t testing.TB) {
	m := newModel()
	m.readTime = refusalTime
	m.cpuFreeAt = m.now.Add(s)
	m.offer(put(2), 10, 0, 8*s, s)
	during := m.offer(put(2), 10, 8*s, 18*s, s)
	m.run()
	if during.inTime < 10*capacity*6/10 {
		t.Errorf("the writes are %+v", during)
	}
}

// A port reads many headers before any of their calls can enter.
func callsAreShedUnread(t testing.TB) {
	q, now := NewQueue(1<<16), kv.Instant(time.Hour)
	expected := func() (n int) {
		for ; n < 10_000 && q.Expect(now, Call(0), s); n++ {
		}
		return n
	}
	var calls []*Ticket
	for q.Waiting() == 0 {
		calls = append(calls, &Ticket{Work: Call(0)})
		q.Enter(now, calls[len(calls)-1], s)
	}
	now = now.Add(500 * ms)
	for _, late := range calls[:len(calls)-1] {
		q.Done(now, late)
	}
	if n := expected(); n < 10_000 {
		t.Errorf("a pause has limited a burst to %d", n)
	}
	now = now.Add(300 * ms)
	if left := q.Poll(now, nil); len(left) != 1 || left[0].Refusal == nil {
		t.Fatalf("got %+v, want a refusal", left)
	}
	if n := expected(); n == 0 || n > len(calls) {
		t.Errorf("after a refusal, %d calls are read", n)
	}
	now = now.Add(sheddingLasts)
	if n := expected(); n < 10_000 {
		t.Errorf("after the overload, %d calls are read", n)
	}
}

func throughputLevelsOff(t testing.TB) {
	for _, multiple := range []float64{1.2, 2, 10} {
		m := newModel()
		m.offer(put(2), multiple, 0, 2*s, s)
		during := m.offer(put(2), multiple, 2*s, 6*s, s)
		after := m.offer(put(2), 0.7, 7*s, 9*s, s)
		m.run()
		if during.inTime < 4*capacity*85/100 || during.refusals > during.inTime/2 || after.inTime != after.calls {
			t.Errorf("at %v times the capacity: %+v, and afterwards %+v", multiple, during, after)
		}
	}
}

func stalledDiskCausesNoRefusals(t testing.TB) {
	for _, timeout := range []time.Duration{4 * s, 10 * s} {
		m := newModel()
		stalled, resumed := m.now.Add(s), m.now.Add(3*s)
		m.delay = func(q *kv.Request) time.Duration {
			if q.Writes() && m.now > stalled && m.now < resumed {
				return time.Duration(resumed - m.now)
			}
			return ms
		}
		// The window is small already, so that the writes have to wait.
		m.queue.lanes[keyOf(put(2))] = &lane{laneKey: keyOf(put(2)), window: window{congestedUntil: resumed}}
		writes, reads := m.offer(put(2), 0.3, 0, 6*s, timeout), m.offer(get(2), 0.1, s, 3*s-100*ms, s)
		m.run()
		if writes.refusals > 0 || writes.inTime != writes.calls || reads.slowest > 20*ms || reads.inTime != reads.calls {
			t.Errorf("with a timeout of %v, the writes are %+v, and the reads %+v", timeout, writes, reads)
		}
	}
}

func TestOverloadSparesOtherWork(t *testing.T) {
	m := newModel()
	transaction := put(2)
	transaction.Commit.Start = 1
	m.offer(put(2), 5, 0, 6*s, s)
	other, begun := m.offer(put(3), 0.02, 2*s, 6*s, s), m.offer(transaction, 0.3, 2*s, 6*s, s)
	m.run()
	if other.refusals > 0 || other.inTime != other.calls || begun.refusals > 0 || begun.inTime != begun.calls {
		t.Errorf("another partition's writes are %+v, and the transactions that had begun %+v", other, begun)
	}
}

func TestBegunTransactionsPassNewWork(t *testing.T) { begunTransactionsPassNewWork(t) }

// In the model, the client's budget keeps the queue short. This queue has new work waiting.
func begunTransactionsPassNewWork(t testing.TB) {
	q, now := NewQueue(1<<16), kv.Instant(time.Hour)
	for q.Waiting() == 0 {
		q.Enter(now, &Ticket{Work: Request(put(2))}, s)
	}
	transaction := put(2)
	transaction.Commit.Start = 1
	commit := &Ticket{Work: Request(transaction)}
	if waits := q.Enter(now, commit, s); waits || commit.Refusal != nil {
		t.Errorf("the commit waits: %t, or is refused: %v", waits, commit.Refusal)
	}
}

func TestDistanceCausesNoRefusals(t *testing.T) {
	m := newModel()
	m.delay = func(*kv.Request) time.Duration { return 900 * ms }
	n := m.offer(put(2), 0.7, 0, 10*s, 3*s)
	m.run()
	if n.refusals > 0 || n.inTime != n.calls {
		t.Errorf("the writes are %+v", n)
	}
}

func TestBurstWithinItsDeadlineCompletes(t *testing.T) {
	m, n := newModel(), &tally{}
	for range 6 * capacity {
		m.call(put(2), 10*s, n)
	}
	m.run()
	if n.inTime != n.calls {
		t.Errorf("the writes are %+v", n)
	}
}

func TestLongIterationsShrinkTheWindow(t *testing.T) {
	q, now := NewQueue(1<<16), kv.Instant(time.Hour)
	var flying []*Ticket
	for range 20 {
		for q.Waiting() == 0 {
			x := &Ticket{Work: Request(put(2))}
			if !q.Enter(now, x, time.Hour) {
				flying = append(flying, x)
			}
		}
		now = now.Add(2 * lagMax)
		q.Lag += 2 * lagMax
		for _, x := range flying {
			q.Done(now, x)
		}
		flying = q.Poll(now, nil)
	}
	if size := q.size(now, q.lanes[keyOf(put(2))]); size > congestedCost {
		t.Errorf("the window is still %v", size)
	}
}

func TestQueueIsBoundedAndShared(t *testing.T) {
	const waitingMax = 100
	q, now := NewQueue(waitingMax), kv.Instant(time.Hour)
	fill := func(p kv.PartitionID) (waiting int) {
		for range calmCost + waitingMax {
			if q.Enter(now, &Ticket{Work: Request(put(p))}, s) {
				waiting++
			}
		}
		return waiting
	}
	if first, second := fill(2), fill(3); first == 0 || second == 0 {
		t.Errorf("%d requests of one partition wait, and %d of the next", first, second)
	}
	for p := range kv.PartitionID(200) {
		fill(p)
	}
	if q.Waiting() > waitingMax {
		t.Errorf("%d requests wait", q.Waiting())
	}
}

// A client must leave a node whose event loop hangs.
func TestStalledLaneGivesNoAdvice(t *testing.T) {
	q, now := NewQueue(100), kv.Instant(time.Hour)
	for q.Waiting() == 0 {
		q.Enter(now, &Ticket{Work: Request(put(2))}, 4*s)
	}
	left := q.Poll(now.Add(3*s+ms), nil)
	if len(left) != 1 || left[0].Refusal == nil || left[0].Refusal.Overloaded() {
		t.Errorf("got %+v", left)
	}
}

func TestNothingIsLeftBehind(t *testing.T) {
	m := newModel()
	m.offer(put(2), 10, 0, 2*s, s)
	m.offer(get(3), 0.001, 3*s, 20*s, s)
	m.after(20*s, func() { m.call(put(2), s, &tally{}) })
	m.after(40*s, func() { m.call(get(3), s, &tally{}) })
	m.after(60*s, func() { m.call(get(3), s, &tally{}) })
	m.run()
	if q := m.queue; len(q.lanes) != 1 || q.busy != 0 || q.waiting != 0 || len(q.blocked) != 0 || !m.budgets.Empty() {
		t.Errorf("the queue is %+v, and the budgets are %+v", q, m.budgets)
	}
}

func TestFailoverEndsABudget(t *testing.T) {
	var bs Budgets
	now, query := kv.Instant(time.Hour), &kv.Request{Partition: 2, Outcome: &kv.OutcomeOf{}}
	bs.Settle(now, 1, get(2), Wait{s, s}, kv.Errorf(kv.Unavailable, "busy").WithRetryAfter(s))
	if bs.Take(now, 1, get(2), s, false) == nil || bs.Take(now, 1, get(3), s, false) != nil || bs.Take(now, 1, query, s, false) != nil {
		t.Error("the budget must hold back new work for its partition, and nothing else")
	}
	bs.Settle(now, 1, get(2), Wait{s, s}, kv.Errorf(kv.NotLeader, "moved"))
	if bs.Take(now, 1, get(2), s, false) != nil {
		t.Error("the budget has outlived its leader")
	}
}

func TestScatteredTimeoutsBeginNoBudget(t *testing.T) {
	var bs Budgets
	now := kv.Instant(time.Hour)
	for range 10 * missedMax {
		bs.Settle(now, 1, get(2), Wait{s, s}, errDeadline)
		bs.Settle(now, 1, get(3), Wait{s, s}, nil)
		if err := bs.Take(now, 1, get(2), s, false); err != nil {
			t.Fatal(err)
		}
	}
}

func TestBudgetKeepsTheLanesThatItHoldsBack(t *testing.T) {
	var bs Budgets
	began := kv.Instant(time.Hour)
	bs.Settle(began, 1, get(2), Wait{}, kv.Errorf(kv.Unavailable, "busy").WithRetryAfter(s))
	now := began
	held := func() bool {
		bs.Take(now, 1, get(2), s, false) // may pass as a probe
		return bs.Take(now, 1, get(2), s, false) != nil
	}
	for held() {
		bs.Settle(now, 1, get(3), Wait{s, s}, errDeadline)
		now = now.Add(10 * ms)
		if now > began.Add(budgetLastsMax) {
			return
		}
	}
	t.Errorf("the lane has left the budget with all its load after %v", time.Duration(now-began))
}

func TestHealthyLaneLeavesABudget(t *testing.T) {
	m := newModel()
	m.offer(put(2), 5, 0, 12*s, s)
	m.after(2*s, func() {
		m.budgets.Settle(m.now, 1, put(3), Wait{}, kv.Errorf(kv.Unavailable, "busy").WithRetryAfter(0))
	})
	m.offer(put(3), 0.02, 2*s, 6*s, s)
	other := m.offer(put(3), 0.02, 6*s, 12*s, s)
	m.run()
	if other.inTime != other.calls {
		t.Errorf("long after its only refusal, a partition's writes are %+v", other)
	}
}

func TestShortDeadlinesHoldBackNoOtherCaller(t *testing.T) {
	for _, short := range []time.Duration{2 * ms, 120 * ms} {
		m := newModel()
		m.delay = func(*kv.Request) time.Duration { return 150 * ms }
		m.budgets.Settle(m.now, 1, put(2), Wait{}, kv.Errorf(kv.Unavailable, "busy").WithRetryAfter(0))
		m.offer(put(2), 0.2, 0, 12*s, short)
		other := m.offer(put(2), 0.05, 4*s, 12*s, 2*s)
		m.run()
		if other.inTime != other.calls || other.slowest > 200*ms {
			t.Errorf("beside deadlines of %v, the writes are %+v", short, other)
		}
	}
}

func TestCallsThatNeverEnterAreForgotten(t *testing.T) {
	q, now := NewQueue(100), kv.Instant(time.Hour)
	for range 1000 {
		x := &Ticket{Work: Call(0)}
		q.Expect(now, Call(0), s)
		q.Expect(now, Call(0), s)
		q.Enter(now, x, s)
		now = now.Add(10 * ms)
		q.Done(now, x)
	}
	if n := q.lanes[Call(0).key].expected; n > 30 {
		t.Errorf("%d calls are still expected", n)
	}
}

func TestLargeCallsWeighMore(t *testing.T) {
	started := func(bytes int) (n int) {
		q, now := NewQueue(100), kv.Instant(time.Hour)
		for !q.Enter(now, &Ticket{Work: Call(bytes)}, s) {
			n++
		}
		return n
	}
	if small, large, huge := started(100), started(10<<10), started(1<<20); small != 8*large || huge != large {
		t.Errorf("%d small, %d large and %d huge calls start at once", small, large, huge)
	}
}

func TestFirstWindowFollowsTheCPUs(t *testing.T) {
	q, now, started := NewQueue(100), kv.Instant(time.Hour), 0
	q.CPUs = 0.25
	for !q.Enter(now, &Ticket{Work: Request(put(2))}, s) {
		started++
	}
	if started != calmCost/4 {
		t.Errorf("%d requests have started", started)
	}
}

func TestSlowRequestsDoNotHoldUpOthers(t *testing.T) {
	q, now := NewQueue(100), kv.Instant(time.Hour)
	enter := func(request *kv.Request, timeout time.Duration) (*Ticket, bool) {
		x := &Ticket{Work: Request(request)}
		return x, q.Enter(now, x, timeout)
	}
	for p := range kv.PartitionID(64) {
		enter(get(p+10), s)
	}
	large := put(2)
	large.Commit.Writes[0].Value = make([]byte, 5<<20)
	for q.Waiting() == 0 {
		enter(large, 30*s)
	}
	if _, waits := enter(put(2), s); waits {
		t.Error("a small put waits for large commits")
	}
	hurried, _ := enter(large, s)
	if left := q.Poll(now.Add(s-100*ms), nil); len(left) != 1 || left[0] != hurried || hurried.Refusal == nil {
		t.Errorf("a request was not refused before its deadline: %+v", left)
	}
	brief, _ := enter(get(3), 2*ms)
	q.Done(now.Add(3*ms), brief)
	if brief.lane.congestedUntil != 0 {
		t.Error("a request that had no time has marked its lane as congested")
	}
}
