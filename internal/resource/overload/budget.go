package overload

import (
	"maps"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	// A served request returns its token, and a surplus that probes for more capacity. With surplusMin,
	// a node refuses about one request for every ten that it serves. While it refuses none, the surplus
	// grows to a whole token within rampTime.
	surplusMin = 0.1
	rampTime   = 2 * time.Second
	// budgetLasts is how long a budget outlives the node's last refusal.
	budgetLasts = rampTime + time.Second
)

// Budgets limits what all calls of one client send to overloaded partitions (rule M14). A partition has a
// budget only from a refusal until shortly after the last. The zero value is ready for use.
type Budgets struct {
	byKey     map[laneKey]*budget
	expiredAt kv.Instant
}

type budget struct {
	tokens    float64
	beganAt   kv.Instant
	refusedAt kv.Instant    // the node's last refusal
	advice    time.Duration // of that refusal
	refusal   *kv.Error     // for the requests that are held back
	probeAt   kv.Instant    // from this time, one request may be sent without a token
}

func (b *budget) ended(now kv.Instant) bool { return now > b.refusedAt.Add(budgetLasts) }

// HasToken reports whether a read of a partition would be sent now.
func (bs *Budgets) HasToken(now kv.Instant, p kv.PartitionID) bool {
	b := bs.byKey[laneKey{p, reads}]
	return b == nil || b.ended(now) || b.tokens >= 1
}

// Empty reports whether no partition has a budget.
func (bs *Budgets) Empty() bool { return len(bs.byKey) == 0 }

// Take is called before a request is sent. If it returns an error, the request must be handled as if
// the node had refused it. A request whose transaction has begun may overdraw the budget, at the expense
// of new ones.
func (bs *Budgets) Take(now kv.Instant, q *kv.Request, overdraw bool) *kv.Error {
	if now > bs.expiredAt.Add(kv.RetryAfterMin) {
		bs.expire(now)
	}
	b := bs.byKey[keyOf(q)]
	switch {
	case b == nil || Exempt(q):
	case b.tokens >= 1 || overdraw:
		b.tokens--
	case now >= b.probeAt:
		b.probeAt = now.Add(b.advice)
	default:
		b.lengthenAdvice(now, q.Partition)
		return b.refusal
	}
	return nil
}

// lengthenAdvice makes held calls pause for longer as the overload goes on. Those with a short deadline
// then fail at once.
func (b *budget) lengthenAdvice(now kv.Instant, p kv.PartitionID) {
	age := time.Duration(now - b.beganAt)
	if b.refusal == nil || b.refusal.RetryAfter < kv.RetryAfterMax && age > 3*b.refusal.RetryAfter {
		b.refusal = kv.Errorf(kv.Unavailable, "partition %d is overloaded, and the client's retry budget is used up", p).
			WithRetryAfter(max(age, 2*b.advice))
		b.refusal.Partition = p
	}
}

// Settle is called with the node's reply to a request. err is nil for a response.
func (bs *Budgets) Settle(now kv.Instant, q *kv.Request, err *kv.Error) {
	key := keyOf(q)
	b := bs.byKey[key]
	switch {
	case Exempt(q):
	case err.Overloaded():
		if b == nil {
			bs.expire(now)
			b = &budget{beganAt: now, probeAt: now.Add(err.RetryAfter)}
			bs.byKey[key] = b
		}
		b.tokens = max(b.tokens, 0) // the debt was for requests like this one, which return nothing
		b.refusedAt = now
		b.advice = err.RetryAfter
	case b == nil || err != nil && err.What == kv.MemoryLimit:
	// The partition has another leader or none, and a failover must not be slowed down.
	case err != nil && (err.Kind == kv.NotLeader || err.Kind == kv.WrongPartition || err.Kind == kv.Unavailable):
		delete(bs.byKey, key)
	default:
		b.tokens += 1 + min(max(float64(now-b.refusedAt)/float64(rampTime), surplusMin), 1)
	}
}

// expire removes the budgets that have ended. The order of the map has no effect.
func (bs *Budgets) expire(now kv.Instant) {
	if bs.byKey == nil {
		bs.byKey = map[laneKey]*budget{}
	}
	bs.expiredAt = now
	maps.DeleteFunc(bs.byKey, func(_ laneKey, b *budget) bool { return b.ended(now) })
}
