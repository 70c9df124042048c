package client

import (
	"context"
	"fmt"
	"time"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// ProtectionMax is the limit of WithProtection.
const ProtectionMax = kv.ClaimExtendedMax

// WithProtection lets a slow transaction finish although others keep writing what it reads. After a
// conflict, each attempt makes younger writers of the keys and ranges that the previous one read wait, from
// its first read until its commit, but for at most d. If the client dies, they wait for one more second.
//
// d should exceed the time that an attempt takes, and must be positive and at most ProtectionMax. The user
// needs a write grant for what it reads.
func WithProtection(d time.Duration) TxOption {
	return func(s *txSettings) {
		s.protection = d
		s.bad = nil
		if d <= 0 || d > ProtectionMax {
			s.bad = kv.Errorf(kv.Invalid,
				"WithProtection needs a positive duration of at most %v, got %v; divide longer work into several transactions", ProtectionMax, d)
		}
	}
}

// extendEvery lets claims survive two lost extensions in a row.
const extendEvery = kv.ClaimTimeoutMax / 4

// protect claims the reads of the previous attempt, and returns a timestamp that was allocated afterwards.
func (v *view) protect(ctx context.Context) (Timestamp, *kv.Error) {
	c := &v.claims
	if c.lasts <= kv.ClaimTimeoutMax {
		return v.router.Protect(ctx, c.all, c.age, v.meter)
	}
	// The extensions start first, because one partition can grant its claim long before another.
	granted := make(chan time.Time, 1)
	extending, stop := context.WithCancel(context.Background())
	v.mu.Lock()
	c.stopExtending()
	if v.closed {
		stop()
	}
	c.stop = stop
	v.mu.Unlock()
	go extendClaims(extending, v.router, *c.all, c.age, granted)
	at, err := v.router.Protect(ctx, c.all, c.age, v.meter)
	if err != nil {
		stop()
	}
	granted <- time.Now().Add(c.lasts)
	return at, err
}

// stopExtending lets the claims expire. The view's mu must be held.
func (c *claims) stopExtending() {
	if c.stop != nil {
		c.stop()
	}
}

// extendClaims keeps the claims on p until the time that it receives from end, or until ctx is canceled or
// the client is closed.
func extendClaims(ctx context.Context, r *router.Router, p kv.Protection, age kv.Age, end <-chan time.Time) {
	var until time.Time // zero while some claims are waiting
	p.Extend = true
	for next := time.Now().Add(extendEvery); r.Wait(ctx, time.Until(next)); {
		select {
		case until = <-end:
		default:
		}
		if !until.IsZero() {
			p.For = min(time.Until(until), kv.ClaimTimeoutMax)
		}
		if p.For <= 0 {
			return
		}
		next = time.Now().Add(extendEvery)
		round, cancel := context.WithDeadline(ctx, next)
		_, _ = r.Protect(round, &p, age, nil) // a claim that is lost costs at most another attempt
		cancel()
	}
}

// advice returns the remedy for a transaction whose attempts outlast their claims, or "".
func (r *run) advice() string {
	l, chosen := &r.losses, r.settings.protection
	took := l.worked.Round(100 * time.Millisecond)
	switch {
	case l.worked < kv.ClaimTimeoutMax/2:
		return ""
	case l.worked >= ProtectionMax:
		return fmt.Sprintf(
			"; an attempt took %v, and client.WithProtection can keep other writers away for only %v, so divide the work", took, ProtectionMax)
	case l.worked >= chosen:
		return fmt.Sprintf(
			"; an attempt took %v, so pass a longer time to client.WithProtection, which keeps other writers away from its retries", took)
	}
	return "; client.WithProtection helps only a retry that reads the same keys, and whose user may write them"
}
