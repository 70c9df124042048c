package sim

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// protectedAttempt is the first attempt that protects the reads of its predecessor, as in package client.
const protectedAttempt = 3

// claimAndRead performs the reads of an attempt, with the claims that its plan and its losses call for
// (rule F9). lost is the commit of the previous attempt.
func (c *client) claimAndRead(p plan, a *attempt, lost change, then func(ok bool)) {
	readAt := func(at kv.Timestamp) {
		p.at = at
		c.snapshot(p, a, kv.Age{}, then)
	}
	switch {
	case p.forUpdate:
		c.claimEach(p.keys, lost.age, readAt)
	case c.mayReadPending(p, a):
		c.readPending(p, a, lost.age, then)
	case c.claims(a): // keys are claimed in plan order, so transactions may wait for each other
		c.snapshot(p, a, lost.age, then)
	case a.number >= protectedAttempt:
		c.protect(lost, max(2*time.Duration(p.work), kv.ClaimTimeout), readAt)
	default:
		readAt(p.at)
	}
}

// claims reports whether an attempt claims its keys as it reads them.
func (c *client) claims(a *attempt) bool { return a.number%2 == 0 || c.w.cfg.Load.Claims }

// claim claims a key, or p if that is set. It passes on a timestamp that was allocated afterwards, or 0
// if the request fails.
func (c *client) claim(key kv.Key, p *kv.Protection, age kv.Age, then func(kv.Timestamp)) {
	req := kv.Request{Read: &kv.Read{Keys: []kv.Key{key}, Stamped: true, Claim: age, Protect: p}}
	c.do(routing.Op{Key: key, Request: req}, &clientCall{done: func(r *kv.Response, err *kv.Error) {
		if err != nil {
			then(0)
			return
		}
		if p != nil {
			c.w.hist.counts["protected reads"]++
		}
		then(r.Timestamp)
	}}, c.timeout(0))
}

// claimEach claims keys one after another.
func (c *client) claimEach(keys []kv.Key, age kv.Age, then func(kv.Timestamp)) {
	if len(keys) == 1 {
		c.claim(keys[0], nil, age, then)
		return
	}
	c.claim(keys[0], nil, age, func(kv.Timestamp) { c.claimEach(keys[1:], age, then) })
}

// protect claims the reads of a commit in all their partitions at once.
func (c *client) protect(x change, lasts time.Duration, then func(kv.Timestamp)) {
	parts := c.s.Map.Split(x.claims())
	left, newest := len(parts), kv.Timestamp(0)
	if left == 0 {
		then(0)
	}
	for _, p := range parts {
		var key kv.Key
		switch {
		case len(p.Writes) > 0:
			key = p.Writes[0].Key
		case len(p.Reads) > 0:
			key = p.Reads[0].Key
		default:
			key = p.Spans[0].Start
		}
		c.claim(key, &kv.Protection{Reads: p.Reads, Spans: p.Spans, Writes: p.Writes, For: lasts},
			x.age, func(at kv.Timestamp) {
				c.extend(key, x.age, lasts-kv.ClaimTimeoutMax)
				newest = max(newest, at)
				left--
				if left == 0 {
					then(newest)
				}
			})
	}
}

// extend keeps extending the claims in the partition of key for the given time, even after their commit.
func (c *client) extend(key kv.Key, age kv.Age, left time.Duration) {
	const every = kv.ClaimTimeoutMax / 4
	if left <= 0 || c.w.phase.stopped {
		return
	}
	c.w.after(ns(every), func() {
		c.claim(key, &kv.Protection{For: kv.ClaimTimeoutMax, Extend: true}, age, func(kv.Timestamp) {
			c.extend(key, age, left-every)
		})
	})
}

// claims returns the reads of a change. Those that it also writes are listed as writes.
func (x change) claims() *kv.Commit {
	q := &kv.Commit{}
	for _, r := range x.reads {
		q.Reads = append(q.Reads, kv.ReadMark{Key: kv.Key(r.Key)})
	}
	for _, s := range x.spans {
		q.Spans = append(q.Spans, s.Span)
	}
	for _, w := range x.writes {
		before := len(q.Reads)
		q.Reads = slices.DeleteFunc(q.Reads, func(m kv.ReadMark) bool { return slices.Equal(m.Key, w.Key) })
		if len(q.Reads) < before || slices.ContainsFunc(q.Spans, func(s kv.Span) bool { return s.Contains(w.Key) }) {
			q.Writes = append(q.Writes, kv.Write{Kind: kv.WritePut, Key: w.Key})
		}
	}
	return q
}
