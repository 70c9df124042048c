package usage

import (
	"fmt"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	// burst is how much unused time a client may catch up on.
	burst = time.Second
	// delayMax is below the timeouts after which clients repeat a request. It also limits the requests
	// that wait to half a second's worth.
	delayMax = 500 * time.Millisecond
	// delayedMax limits them if a debt of bytes delays them all alike.
	delayedMax = 256
	// debtMax limits how long large responses lock their client out.
	debtMax = time.Minute
	// eventsDebtMax applies to watches that no limit slows, and that would otherwise do so for good.
	eventsDebtMax = delayMax / 2
)

// bucket is a token bucket, kept as the time at which its debt is paid.
type bucket struct {
	perSecond int64 // 0 means no limit
	paid      time.Duration
}

// charge adds to the debt, but not beyond most.
//
// The debt starts at most burst in the past, which limits the credit of an idle client. The cap
// never lowers a debt that already exceeds most, so a charge with a small cap, as for the events of
// a watch, cannot forgive an earlier one.
func (b *bucket) charge(n int64, now, most time.Duration) {
	if b.perSecond > 0 {
		seconds := min(float64(n)/float64(b.perSecond), (burst + debtMax).Seconds())
		b.paid = min(max(b.paid, now-burst)+time.Duration(seconds*float64(time.Second)), max(b.paid, now+most))
	}
}

// limiter enforces the limits of one subject. A nil limiter has none.
type limiter struct {
	limits      kv.Restriction
	who, remedy string // for errors

	mu              sync.Mutex
	requests, bytes bucket
	delayed         []time.Duration // when each delayed request proceeds, in ascending order
}

func newLimiter(r kv.Restriction, keyspace string, now time.Duration) *limiter {
	l := &limiter{limits: r, requests: bucket{r.Requests, now - burst}, bytes: bucket{r.Bytes, now - burst}}
	l.who = fmt.Sprintf("user %q", r.User)
	l.remedy = "kvcli user limit"
	if r.User == "" {
		l.who = fmt.Sprintf("keyspace %q", keyspace)
		l.remedy = "kvcli keyspace limit"
	}
	return l
}

func (l *limiter) delays() bool { return l != nil && l.limits.Requests+l.limits.Bytes > 0 }

// reserve charges both limiters for a request, and returns how long it must wait. If either refuses it,
// neither is charged.
//
// A request waits only for the debt before it, and its own cost delays the later ones. A request
// that is larger than the limit per second can therefore still pass.
func reserve(user, port *limiter, requests, bytes int64, now time.Duration) (wait time.Duration, _ *kv.Error) {
	both := [...]*limiter{user, port} // the order of their locks
	for _, l := range both {
		if l.delays() {
			l.mu.Lock()
			defer l.mu.Unlock()
			if err := l.admit(now); err != nil {
				return 0, err
			}
		}
	}
	for _, l := range both {
		if !l.delays() {
			continue
		}
		if paid := max(l.requests.paid, l.bytes.paid); paid > now {
			l.delayed = append(l.delayed, paid)
			wait = max(wait, paid-now)
		}
		l.requests.charge(requests, now, debtMax)
		l.bytes.charge(bytes, now, debtMax)
	}
	return wait, nil
}

// admit refuses a request that would wait too long, or behind too many others. l.mu must be held.
func (l *limiter) admit(now time.Duration) *kv.Error {
	for len(l.delayed) > 0 && l.delayed[0] <= now {
		l.delayed = l.delayed[1:]
	}
	slowest, unit := &l.requests, "requests a second"
	if l.bytes.paid > l.requests.paid {
		slowest, unit = &l.bytes, "bytes a second"
	}
	if slowest.paid-now > delayMax || len(l.delayed) >= delayedMax {
		return l.refusal(slowest.perSecond, unit)
	}
	return nil
}

// charge adds to the debt for work that is not delayed.
func (l *limiter) charge(requests, bytes int64, now, most time.Duration) {
	if l.delays() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.requests.charge(requests, now, most)
		l.bytes.charge(bytes, now, most)
	}
}

// refusal names the memory limit, because released clients then back off without forgetting the leader.
// LimitValue makes newer ones wait longer.
func (l *limiter) refusal(limit int64, unit string) *kv.Error {
	err := kv.Errorf(kv.Unavailable, "%s is over its limit of %d %s on this node: use fewer, or ask an admin to raise it with %s", l.who, limit, unit, l.remedy)
	err.What = kv.MemoryLimit
	err.LimitValue = limit
	return err
}
