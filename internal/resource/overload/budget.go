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
	// budgetLasts is how long a budget lasts after its last failure.
	budgetLasts = 3 * rampTime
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
	byNode    map[kv.NodeID]*budget
	expiredAt kv.Instant
}

type budget struct {
	lanes    map[laneKey]kv.Instant // when each has last failed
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

// binds reports whether the budget applies to a request with the given timeout. Without a refusal, it does
// so only if that is similar to the missed ones. One caller's short deadlines must not hold back the others.
func (b *budget) binds(now kv.Instant, timeout time.Duration) bool {
	return b != nil && (now < b.refusedUntil || b.missedAfter >= missedAfterMin && timeout <= 2*b.missedAfter)
}

// Empty reports whether no node has a budget.
func (bs *Budgets) Empty() bool { return len(bs.byNode) == 0 }

// covering returns the budget that covers a lane, or nil.
func (bs *Budgets) covering(now kv.Instant, n kv.NodeID, key laneKey) *budget {
	if now > bs.expiredAt.Add(PollEvery) { // the order of the maps has no effect
		bs.expiredAt = now
		maps.DeleteFunc(bs.byNode, func(_ kv.NodeID, b *budget) bool {
			maps.DeleteFunc(b.lanes, func(_ laneKey, failed kv.Instant) bool { return now > failed.Add(budgetLasts) })
			return now > b.failedAt.Add(budgetLasts)
		})
	}
	if b := bs.byNode[n]; b != nil && b.lanes[key] != 0 {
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
	b := bs.covering(now, n, keyOf(q))
	switch {
	case !b.binds(now, timeout) || Exempt(q):
	case b.tokens >= 1 || overdraw:
		b.tokens--
	case now >= b.probeAt:
		b.probeAt = now.Add(b.advice)
	default:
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
		b.refusal = kv.Errorf(kv.Unavailable, "node %d is overloaded, and the client's retry budget is used up", n).
			WithRetryAfter(max(age, 2*b.advice))
	}
}

// Settle is called with the result of a request that was sent to a node, and how long it has waited for
// that. err is nil for a response.
func (bs *Budgets) Settle(now kv.Instant, n kv.NodeID, q *kv.Request, waited time.Duration, err *kv.Error) {
	key := keyOf(q)
	covered := bs.covering(now, n, key) != nil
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
		b.missedAfter += (waited - b.missedAfter) / 8
		if covered || b.missed == missedMax {
			b.fail(now, key)
		} else if len(b.lanes) == 0 {
			b.failedAt = now
		}
	case !covered || err != nil && (err.What == kv.MemoryLimit || err.What == kv.WaitersLimit || err.Kind == kv.Canceled):
	// The partition has another leader or none, and a failover must not be slowed down.
	case err != nil && (err.Kind == kv.NotLeader || err.Kind == kv.WrongPartition || err.Kind == kv.Unavailable):
		delete(b.lanes, key)
	case q.Precedence() == kv.Continuing:
		b.tokens++
	case now >= b.refusedUntil: // the node may only have stalled; if not, it can now refuse in time
		b.tokens += 2
	default:
		b.tokens += 1 + min(max(float64(now-b.failedAt)/float64(rampTime)-1, surplusMin), 1)
	}
}

func (bs *Budgets) open(n kv.NodeID) *budget {
	if bs.byNode == nil {
		bs.byNode = map[kv.NodeID]*budget{}
	}
	if bs.byNode[n] == nil {
		bs.byNode[n] = &budget{lanes: map[laneKey]kv.Instant{}, advice: kv.RetryAfterMin}
	}
	return bs.byNode[n]
}

// fail puts a lane under the budget, which begins empty.
func (b *budget) fail(now kv.Instant, key laneKey) {
	if len(b.lanes) == 0 {
		b.tokens, b.refusal = 0, nil
		b.beganAt, b.probeAt = now, now.Add(b.advice)
	}
	b.lanes[key] = now
	b.failedAt = now
	b.tokens = max(b.tokens, -debtMax)
}
