package overload

import (
	"maps"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	// tokensPerResponse is what a served request returns for the token that it took. The surplus
	// probes for more capacity, so a node refuses about one request for every ten that it serves.
	tokensPerResponse = 1.1
	// budgetLasts is how long a budget outlives the last request that it or the node has refused.
	budgetLasts = time.Second
)

// Budgets limits what all calls of one client send to overloaded partitions (rule M14). A partition has a
// budget only from a refusal until shortly after the last. The zero value is ready for use.
type Budgets struct {
	byKey map[laneKey]*budget
}

type budget struct {
	tokens  float64
	refusal *kv.Error  // the last, which the budget repeats
	probeAt kv.Instant // from this time, one request may be sent without a token
	endsAt  kv.Instant
}

// Empty reports whether no partition has a budget.
func (bs *Budgets) Empty() bool { return len(bs.byKey) == 0 }

// Take is called before a request is sent. If it returns an error, the request must be handled as if
// the node had refused it. refused says whether that has happened to its call before.
func (bs *Budgets) Take(now kv.Instant, q *kv.Request, refused bool) *kv.Error {
	b := bs.byKey[keyOf(q)]
	switch {
	case b == nil || Exempt(q):
	case now > b.endsAt:
		bs.expire(now)
	// A transaction that has begun may overdraw the budget once, at the expense of new ones.
	case b.tokens >= 1 || !refused && q.Precedence() == kv.Continuing:
		b.tokens--
	case now >= b.probeAt:
		b.probeAt = now.Add(b.refusal.RetryAfter)
	default:
		b.endsAt = now.Add(budgetLasts)
		return b.refusal
	}
	return nil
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
			b = &budget{probeAt: now.Add(err.RetryAfter)}
			bs.byKey[key] = b
		}
		b.tokens = max(b.tokens, 0) // the debt was for requests like this one, which return nothing
		b.refusal = err
		b.endsAt = now.Add(budgetLasts)
	case b == nil || err != nil && err.What == kv.MemoryLimit:
	// The partition has another leader or none, and a failover must not be slowed down.
	case err != nil && (err.Kind == kv.NotLeader || err.Kind == kv.WrongPartition || err.Kind == kv.Unavailable):
		delete(bs.byKey, key)
	default:
		b.tokens += tokensPerResponse
	}
}

// expire removes the budgets that have ended. The order of the map has no effect.
func (bs *Budgets) expire(now kv.Instant) {
	if bs.byKey == nil {
		bs.byKey = map[laneKey]*budget{}
	}
	maps.DeleteFunc(bs.byKey, func(_ laneKey, b *budget) bool { return now > b.endsAt })
}
