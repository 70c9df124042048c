package sim

import (
	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// Probabilities of the strategies for reading several keys without a given timestamp.
const (
	newestShare    = 0.7 // read the newest versions without allocating a timestamp (rule D11)
	readAgainShare = 0.3 // in such a read, fetch some keys first and the rest later (rule D12)
	fixedShare     = 0.5 // in such a read, fix the snapshot at once, not lazily (rule D13)
)

// newestRead reads the newest versions of keys. It needs no timestamp as long as the validity
// intervals of its responses overlap.
type newestRead struct {
	c    *client
	op   *check.Op
	opts readOpts
	keys []kv.Key // the first len(op.Reads) have been read
	held routing.Held
	then func(*check.Op)

	fixed bool // the snapshot is never lazy
}

// drawsNothing decides whether a read fetches the newest versions without allocating a timestamp.
func (c *client) drawsNothing(o readOpts) bool {
	return o.at == 0 && !o.past && o.claim.IsZero() && o.stale == (kv.Stale{}) && c.w.chance(newestShare)
}

func (c *client) readNewest(op *check.Op, keys []kv.Key, o readOpts, then func(*check.Op)) {
	r := &newestRead{c: c, op: op, opts: o, keys: keys, held: routing.Always, then: then}
	r.next()
}

// next reads some or all of the remaining keys.
func (r *newestRead) next() {
	w := r.c.w
	left := r.keys[len(r.op.Reads):]
	if len(left) == 0 {
		r.op.Timestamp = r.held.Until
		r.op.Newest = true
		w.hist.counts["read without a draw"]++
		r.end(nil)
		return
	}
	if len(left) > 1 && w.chance(readAgainShare) {
		left = left[:1+w.rng.IntN(len(left)-1)]
	}
	ask := r.ask
	if len(r.op.Reads) == 0 && (r.fixed || w.chance(fixedShare)) {
		ask = r.askFirst
	}
	ask(left, func(found []check.Seen, held routing.Held) {
		held = held.And(r.held)
		if held.Empty() {
			r.goOn()
			return
		}
		r.held = held
		r.op.Reads = append(r.op.Reads, found...)
		if len(r.op.Reads) == len(r.keys) {
			r.next()
			return
		}
		next := r.next
		if w.rng.IntN(2) == 0 { // simulate a caller that asks for the timestamp
			next = r.goOn
		}
		w.after(w.upTo(w.cfg.Load.Think+1), next)
	})
}

func (r *newestRead) end(err *kv.Error) {
	r.c.w.end(r.op, err == nil, err)
	r.then(r.op)
}

// askFirst is like ask, but allocates a timestamp concurrently. It discards the responses if the
// allocation fails.
func (r *newestRead) askFirst(keys []kv.Key, then func([]check.Seen, routing.Held)) {
	var found []check.Seen
	var held routing.Held
	var drawn kv.Timestamp
	left := 2
	step := func() {
		left--
		switch {
		case left > 0:
		case drawn == 0 || held.Empty():
			then(nil, routing.Never)
		default:
			r.c.w.hist.counts["snapshot fixed"]++
			r.op.FixedAt = r.c.w.now
			r.op.Latest = held.Latest(drawn)
			then(found, held)
		}
	}
	r.c.drawFor(keys[0], func(ts kv.Timestamp) {
		drawn = ts
		step()
	})
	r.ask(keys, func(f []check.Seen, h routing.Held) {
		found, held = f, h
		step()
	})
}

// drawFor requests the timestamp for a first read of key. The result is 0 on failure.
func (c *client) drawFor(key kv.Key, then func(kv.Timestamp)) {
	to := c.s.Map.TimestampNode(key)
	if to == 0 || c.w.cfg.direct {
		c.draw(c.s.Map.CoreLeader(), kv.TimestampRequest(), then)
		return
	}
	c.draw(to, kv.BatchedTimestampRequest(), func(ts kv.Timestamp) {
		if ts == 0 {
			c.w.hist.counts["batched timestamp failed"]++
			c.draw(c.s.Map.CoreLeader(), kv.BatchedTimestampRequest(), then)
			return
		}
		c.w.hist.counts["batched timestamp"]++
		then(ts)
	})
}

// draw sends a timestamp request once, to a random node if to is 0. The result is 0 on failure.
func (c *client) draw(to kv.NodeID, q *kv.Request, then func(kv.Timestamp)) {
	w := c.w
	// Every timestamp that any client has observed was allocated before this request, so the
	// response must be above it.
	var granted kv.Timestamp
	for _, other := range w.clients {
		granted = max(granted, other.s.Observed())
	}
	if to == 0 {
		to = c.anyNode()
	}
	var sent *sentRequest
	over := false
	end := func(ts kv.Timestamp) {
		if !over {
			over = true
			sent.forget()
			then(ts)
		}
	}
	sent = c.send(to, q, nil, func(x answer) {
		c.observe(x.observed)
		if x.err != nil {
			if !q.IsBatchedTimestampRequest() {
				c.s.Map.LearnCoreLeader(x.err.Leader)
			}
			end(0)
			return
		}
		if x.response.Timestamp <= granted {
			w.violate("draw", "", "client %d received timestamp %d after %d had been allocated", c.id, x.response.Timestamp, granted)
		}
		end(x.response.Timestamp)
	})
	w.after(drawWaitMax, func() { end(0) })
}

// drawWaitMax is the timeout of a client's timestamp request.
const drawWaitMax = 500 * ms

// ask reads keys from all their partitions in parallel.
func (r *newestRead) ask(keys []kv.Key, then func([]check.Seen, routing.Held)) {
	groups, ok := r.c.byPartition(keys)
	if !ok {
		r.end(kv.Errorf(kv.Unavailable, "the map has no partition for key %q", keys[0]))
		return
	}
	answers := make([]*kv.Response, len(groups))
	left, observed := len(groups), r.c.s.Observed()
	until := r.op.Latest
	if r.c.w.cfg.Upgrade { // the cluster version may be too low
		until = 0
	}
	for i, g := range groups {
		req := kv.Request{Read: &kv.Read{Keys: g, Newest: true, Until: until}}
		r.c.do(routing.Op{Key: g[0], Request: req},
			&clientCall{node: r.opts.node, done: func(a *kv.Response, err *kv.Error) {
				switch {
				case left < 0: // another request has failed
				case err != nil:
					left = -1
					r.end(err)
				default:
					answers[i] = a
					left--
					if left == 0 {
						found, held := together(groups, answers, observed)
						then(found, held.UpTo(until))
					}
				}
			}}, r.c.timeout(r.opts.timeout))
	}
}

// together returns the rows of all responses in group order, and the intersection of their validity
// intervals.
func together(
	groups [][]kv.Key, answers []*kv.Response, observed kv.Timestamp,
) (found []check.Seen, held routing.Held) {
	held = routing.Always
	for i, a := range answers {
		held = held.And(routing.HeldBy(a, observed))
		found = append(found, seen(groups[i], a)...)
	}
	return found, held
}

// goOn reads the remaining keys at a timestamp at which the earlier reads are still valid. If there
// are no earlier reads, it uses a newly allocated timestamp.
func (r *newestRead) goOn() {
	w := r.c.w
	done := len(r.op.Reads)
	left, ok := r.c.byPartition(r.keys[done:])
	switch {
	case !ok:
		r.end(kv.Errorf(kv.Unavailable, "the map has no partition for key %q", r.keys[done]))
	case done == 0:
		w.hist.counts["read with a draw after all"]++
		r.c.readGroups(r.op, left, r.opts, r.then)
	default:
		r.c.unchanged(r.keys[:done], r.held.Until, r.op.Latest, func(at kv.Timestamp, err *kv.Error) {
			if err != nil {
				r.end(err)
				return
			}
			r.opts.at = at
			r.c.readGroups(r.op, left, r.opts, r.then)
		})
	}
}

// unchanged assigns a timestamp to a snapshot that has read keys without one (rule D12). It finds
// the newest timestamp at which those keys are unchanged, up to latest unless that is 0.
func (c *client) unchanged(keys []kv.Key, read, latest kv.Timestamp, then func(kv.Timestamp, *kv.Error)) {
	groups, ok := c.byPartition(keys)
	if !ok {
		then(0, kv.Errorf(kv.Unavailable, "the map has no partition for key %q", keys[0]))
		return
	}
	var next func(at kv.Timestamp)
	next = func(at kv.Timestamp) {
		if len(groups) == 0 {
			c.w.hist.counts["snapshot went on"]++
			then(at, nil)
			return
		}
		g := groups[0]
		groups = groups[1:]
		req := kv.Request{Read: &kv.Read{Keys: g, Timestamp: at, Unchanged: read}}
		c.do(routing.Op{Key: g[0], Request: req}, &clientCall{done: func(a *kv.Response, err *kv.Error) {
			if err != nil {
				then(0, err)
				return
			}
			next(a.Timestamp)
		}}, c.timeout(0))
	}
	next(latest)
}

// newestPage scans the rest of a span without allocating a timestamp. If the validity intervals of
// the pages do not overlap, the scan restarts with an allocated timestamp.
func (c *client) newestPage(op *check.Op, whole, left kv.Span, held routing.Held, o readOpts, then func(*check.Op)) {
	observed := c.s.Observed()
	c.askPage(op, whole, left, &kv.Scan{Newest: true}, o, then, func(r *kv.Response, next kv.Span) {
		held = held.And(routing.HeldBy(r, observed))
		switch {
		case held.Empty():
			c.w.hist.counts["scan with a draw after all"]++
			op.Scanned = nil
			c.page(op, whole, whole, o, then)
		case next.IsEmpty():
			c.w.hist.counts["scan without a draw"]++
			op.Timestamp = held.Until
			op.Newest = true
			c.finishScan(op, o, then)
		default:
			c.newestPage(op, whole, next, held, o, then)
		}
	})
}
