package overload

import (
	"maps"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	// A served request returns its token. New work adds a surplus, which probes for more capacity. The
	// node's refusals follow only after many round trips, so the surplus is small at first. After rampTime
	// without a failure it begins to grow, and after twice that time it is a whole token.
	surplusMin = 0.04
	rampTime   = time.Second
	// budgetLasts is how long a lane stays under a budget after its last failure. While it holds back many
	// calls, it stays for up to budgetLastsMax after the last failure of any lane.
	budgetLasts    = 3 * rampTime
	budgetLastsMax = 10 * rampTime
	reviewEvery    = rampTime / 4
	// debtMax limits what new work must repay for the overdrafts that have failed.
	debtMax = 32
	// missedMax is by how many a node's missed deadlines must outnumber its responses to count as a refusal.
	// A flooded node reads its requests too late to refuse them.
	missedMax = 64
	// missedAfterMin is how long they must have waited on average. Less says nothing about the node.
	missedAfterMin = 100 * time.Millisecond
)

// Budgets limits what all calls of one client send to overloaded nodes (rule M14). A node has a budget
// only from a failure until shortly after the last, and it covers only the lanes that have failed. The
// zero value is ready for use.
type Budgets struct {
	byNode     map[kv.NodeID]*budget
	reviewedAt kv.Instant
}

type budget struct {
	lanes    map[laneKey]*covered
	tokens   float64
	beganAt  kv.Instant
	failedAt kv.Instant    // the last refusal or missed deadline
	advice   time.Duration // of the last refusal
	refusal  *kv.Error     // for the requests that are held back
	probeAt  kv.Instant    // from this time, one request may be sent without a token

	refusedUntil kv.Instant    // budgetLasts after the last refusal
	missed       int           // deadlines, less one for each later response
	missedAfter  time.Duration // moving average of how long those requests waited
}

// covered is a lane under a budget.
type covered struct {
	until kv.Instant
	held  int // calls since the last review
}

// review ends the budget of the lanes that no longer need it. One with a large share of the held calls
// stays, because they would all arrive at once. One with a small share is not the cause of the overload.
func (b *budget) review(now kv.Instant) {
	held, lanes := 0, len(b.lanes)
	for _, l := range b.lanes {
		held += l.held
	}
	for key, l := range b.lanes {
		if 2*l.held*lanes > held {
			l.until = max(l.until, min(now.Add(rampTime), b.failedAt.Add(budgetLastsMax)))
		}
		l.held = 0
		if now > l.until {
			delete(b.lanes, key)
		}
	}
}

// binds reports whether the budget applies to a request with the given timeout. Without a refusal, it does
// so only if that is similar to the missed ones. One caller's short deadlines must not hold back the others.
func (b *budget) binds(now kv.Instant, timeout time.Duration) bool {
	return b != nil && (now < b.refusedUntil || b.missedAfter >= missedAfterMin && timeout <= 2*b.missedAfter)
}

// Empty reports whether no node has a budget.
func (bs *Budgets) Empty() bool { return len(bs.byNode) == 0 }

// covering returns the budget that covers a lane, or nil.
func (bs *Budgets) covering(now kv.Instant, n kv.NodeID, key laneKey) *budget {
	if now > bs.reviewedAt.Add(reviewEvery) { // the order of the maps has no effect
		bs.reviewedAt = now
		maps.DeleteFunc(bs.byNode, func(_ kv.NodeID, b *budget) bool {
			b.review(now)
			return len(b.lanes) == 0 && now > b.failedAt.Add(budgetLasts)
		})
	}
	if b := bs.byNode[n]; b != nil && b.lanes[key] != nil {
		return b
	}
	return nil
}

// HasToken reports whether a read of a partition would be sent to a node now.
func (bs *Budgets) HasToken(now kv.Instant, n kv.NodeID, p kv.PartitionID, timeout time.Duration) bool {
	b := bs.covering(now, n, laneKey{partition: p, kind: reads})
	return !b.binds(now, timeout) || b.tokens >= 1
}

// Take is called before a request is sent to a node. If it returns an error, the request must be handled
// as if the node had refused it. An overdraft is at the expense of new work.
func (bs *Budgets) Take(now kv.Instant, n kv.NodeID, q *kv.Request, timeout time.Duration, overdraw bool) *kv.Error {
	key := keyOf(q)
	b := bs.covering(now, n, key)
	switch {
	case !b.binds(now, timeout) || Exempt(q):
	case b.tokens >= 1 || overdraw:
		b.tokens--
	case now >= b.probeAt:
		b.probeAt = now.Add(b.advice)
	default:
		b.lanes[key].held++
		b.lengthenAdvice(now, n)
		return b.refusal
	}
	return nil
}

// lengthenAdvice makes held calls pause for longer as the overload goes on. Those with a short deadline
// then fail at once.
func (b *budget) lengthenAdvice(now kv.Instant, n kv.NodeID) {
	age := time.Duration(now - b.beganAt)
	if b.refusal == nil || b.refusal.RetryAfter < kv.RetryAfterMax && age > 3*b.refusal.RetryAfter {
		b.refusal = kv.Errorf(kv.Unavailable, "node %d is overloaded, so requests to it are held back", n).
			WithRetryAfter(max(age, 2*b.advice))
	}
}

// Wait is how long a request has waited for its result, out of the timeout with which it was sent.
type Wait struct{ Took, Timeout time.Duration }

// Settle is called with the result of a request that was sent to a node. err is nil for a response.
func (bs *Budgets) Settle(now kv.Instant, n kv.NodeID, q *kv.Request, w Wait, err *kv.Error) {
	key := keyOf(q)
	isCovered := bs.covering(now, n, key) != nil
	b := bs.byNode[n]
	if b != nil && err == nil {
		b.missed = max(b.missed-1, 0)
	}
	switch {
	case Exempt(q):
	case err.Overloaded():
		b = bs.open(n)
		if now >= b.refusedUntil { // the requests that it did not bind have left tokens
			b.tokens = min(b.tokens, 0)
		}
		b.advice = err.RetryAfter
		b.refusedUntil = now.Add(budgetLasts)
		b.fail(now, key)
	// The client may see a wait that the node does not, such as that in its socket, or that of many pages
	// within one deadline.
	case err != nil && err.Kind == kv.Timeout:
		b = bs.open(n)
		b.missed = min(b.missed+1, missedMax)
		b.missedAfter += (w.Took - b.missedAfter) / 8
		if isCovered || b.missed == missedMax {
			b.fail(now, key)
		} else if len(b.lanes) == 0 {
			b.failedAt = now
		}
	case !isCovered || err != nil && (err.What == kv.MemoryLimit || err.What == kv.WaitersLimit):
	// A caller that cancels a group when one call is held back would otherwise never gain a token.
	case err != nil && err.Kind == kv.Canceled && now < b.refusedUntil:
	// The partition has another leader or none, and a failover must not be slowed down.
	case err != nil && (err.Kind == kv.NotLeader || err.Kind == kv.WrongPartition || err.Kind == kv.Unavailable):
		delete(b.lanes, key)
	case q.Precedence() == kv.Continuing:
		b.tokens++
	case w.Took > WaitMax(w.Timeout): // the node is full, and a larger surplus would end in timeouts
		b.tokens += 1 + surplusMin
	case now >= b.refusedUntil: // the node may only have stalled; if not, it can now refuse in time
		b.tokens = max(b.tokens, 0) + 2
	default:
		b.tokens += 1 + min(max(float64(now-b.failedAt)/float64(rampTime)-1, surplusMin), 1)
	}
}

func (bs *Budgets) open(n kv.NodeID) *budget {
	if bs.byNode == nil {
		bs.byNode = map[kv.NodeID]*budget{}
	}
	if bs.byNode[n] == nil {
		bs.byNode[n] = &budget{lanes: map[laneKey]*covered{}, advice: kv.RetryAfterMin}
	}
	return bs.byNode[n]
}

// fail puts a lane under the budget, which begins empty.
func (b *budget) fail(now kv.Instant, key laneKey) {
	if len(b.lanes) == 0 {
		b.tokens = 0
		b.refusal = nil
		b.beganAt = now
		b.probeAt = now.Add(b.advice)
	}
	if b.lanes[key] == nil {
		b.lanes[key] = &covered{}
	}
	b.lanes[key].until = now.Add(budgetLasts)
	b.failedAt = now
	b.tokens = max(b.tokens, -debtMax)
}
