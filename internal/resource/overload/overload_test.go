package overload

import (
	"fmt"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const s = time.Second

// These properties return a description of their violation, so that planted bugs can be run against them.

func levelsOff(multiple float64) (violation string) {
	m := newModel()
	m.offer(put(2), multiple, 0, 2*s, s)
	during := m.offer(put(2), multiple, 2*s, 6*s, s)
	after := m.offer(put(2), 0.7, 7*s, 9*s, s)
	m.run()
	switch {
	case during.inTime < 4*capacity*85/100:
		return describe("too few requests were served in time", during)
	case during.refusals > during.inTime/2:
		return describe("the client has sent too many requests that were refused", during)
	case after.inTime != after.calls:
		return describe("requests failed after the overload", after)
	}
	return ""
}

func TestThroughputLevelsOff(t *testing.T) {
	for _, multiple := range []float64{1.2, 2, 10} {
		if v := levelsOff(multiple); v != "" {
			t.Errorf("at %v times the capacity: %s", multiple, v)
		}
	}
}

func stallIsNoOverload(timeout time.Duration) (violation string) {
	m := newModel()
	stalled, resumed := m.now.Add(s), m.now.Add(3*s)
	m.delay = func(q *kv.Request) time.Duration {
		if q.Writes() && m.now > stalled && m.now < resumed {
			return time.Duration(resumed - m.now)
		}
		return ms
	}
	writes, reads := m.offer(put(2), 0.4, 0, 6*s, timeout), m.offer(get(2), 0.1, s, 3*s-100*ms, s)
	m.queue.lanes[keyOf(put(2))] = &lane{laneKey: keyOf(put(2)), window: window{congestedUntil: resumed}}
	m.run()
	switch {
	case writes.refusals > 0 || writes.inTime != writes.calls:
		return describe("writes failed", writes)
	case reads.slowest > 20*ms || reads.inTime != reads.calls:
		return describe("reads waited for the writes", reads)
	}
	return ""
}

func TestStalledDiskCausesNoRefusals(t *testing.T) {
	for _, timeout := range []time.Duration{4 * s, 10 * s} {
		if v := stallIsNoOverload(timeout); v != "" {
			t.Errorf("with a timeout of %v: %s", timeout, v)
		}
	}
}

func TestDistanceCausesNoRefusals(t *testing.T) {
	m := newModel()
	m.delay = func(*kv.Request) time.Duration { return 900 * ms }
	n := m.offer(put(2), 0.7, 0, 10*s, 3*s)
	m.run()
	if n.refusals > 0 || n.inTime != n.calls {
		t.Error(describe("writes failed", n))
	}
}

func TestBurstWithinItsDeadlineCompletes(t *testing.T) {
	m, n := newModel(), &tally{}
	for range 6 * capacity {
		m.call(put(2), 10*s, n)
	}
	m.run()
	if n.inTime != n.calls {
		t.Error(describe("writes failed", n))
	}
}

func othersGoOn() (violation string) {
	m := newModel()
	transaction := put(2)
	transaction.Commit.Start = 1
	m.offer(put(2), 5, 0, 6*s, s)
	other, begun := m.offer(put(3), 0.02, 2*s, 6*s, s), m.offer(transaction, 0.05, 2*s, 6*s, s)
	m.run()
	switch {
	case other.refusals > 0 || other.inTime != other.calls:
		return describe("another partition's writes failed", other)
	case begun.refusals > 0 || begun.inTime != begun.calls:
		return describe("transactions that had begun failed", begun)
	}
	return ""
}

func TestOverloadSparesOtherWork(t *testing.T) {
	if v := othersGoOn(); v != "" {
		t.Error(v)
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
	bs.Settle(now, get(2), kv.Errorf(kv.Unavailable, "busy").WithRetryAfter(s))
	if bs.Take(now, get(2), false) == nil || bs.Take(now, get(3), false) != nil || bs.Take(now, query, true) != nil {
		t.Error("the budget must hold back new work for its partition, and nothing else")
	}
	bs.Settle(now, get(2), kv.Errorf(kv.NotLeader, "moved"))
	if !bs.Empty() {
		t.Error("the budget has outlived its leader")
	}
}

func describe(what string, n *tally) string { return fmt.Sprintf("%s: %+v", what, *n) }
