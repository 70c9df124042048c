package sim

import (
	"slices"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// This file holds the operations from which workloads are built. Each operation sends requests
// through the session, records the result in the history, and passes that record to the callback
// then, even after a failure.

// readOpts holds the options of a read or scan.
type readOpts struct {
	at      kv.Timestamp // 0 for a strong read, or to let the leader allocate a timestamp
	past    bool         // the client chose the timestamp, so real-time order does not apply
	node    kv.NodeID    // if set, receives the first attempt instead of the leader
	timeout ns
	told    []check.Seen // versions that the client learned of out of band
	stale   kv.Stale     // which replicas may respond, and how stale they may be
	claim   kv.Age       // age of a transaction that is about to write the keys
	alone   bool         // no further reads will use this scan's timestamp
	limit   int          // if set, a scan goes forward and ends after this many rows
}

// reverse reports whether a scan goes backward, as those of every other client do.
func (o readOpts) reverse(op *check.Op) bool { return op.Client%2 == 1 && o.limit == 0 }

// read reads keys of one partition.
func (c *client) read(keys []kv.Key, o readOpts, then func(*check.Op)) {
	op := c.w.begin(c, check.Read)
	op.Past = o.past
	op.Told = o.told
	op.Strong = len(keys) == 1 && o.at == 0
	req := kv.Request{Read: &kv.Read{Keys: keys, Timestamp: o.at}}
	c.do(routing.Op{Key: keys[0], Request: req}, &clientCall{node: o.node, done: func(r *kv.Response, err *kv.Error) {
		if err == nil {
			op.Timestamp = r.Timestamp
			op.Reads = seen(keys, r)
		}
		c.w.end(op, r != nil, err)
		then(op)
	}}, c.timeout(o.timeout))
}

// ask reads one key from one node, without retries. A client that followed redirects would end up
// at the current leader, and would rarely test a stale leader.
func (c *client) ask(to kv.NodeID, k kv.Key, timeout ns, then func(*check.Op)) {
	w := c.w
	place, ok := c.s.Map.Find(k, false)
	if !ok {
		c.refresh("", 0, func(*kv.Error) { then(nil) })
		return
	}
	op := w.begin(c, check.Read)
	op.Strong = true
	over := false
	end := func(r *kv.Response, err *kv.Error) {
		if over {
			return
		}
		over = true
		if err == nil {
			op.Reads = seen([]kv.Key{k}, r)
		}
		w.end(op, err == nil, err)
		then(op)
	}
	req := &kv.Request{
		Partition:  place.Descriptor.Partition,
		Generation: place.Descriptor.Generation, Read: &kv.Read{Keys: []kv.Key{k}},
	}
	c.send(to, req, nil, func(a answer) { end(a.response, a.err) })
	w.after(timeout, func() { end(nil, kv.Errorf(kv.Timeout, "node %d has not answered for %d ms", to, timeout/ms)) })
}

// seen matches the rows of a response to the requested keys.
func seen(keys []kv.Key, r *kv.Response) []check.Seen {
	rows := r.Rows
	all := make([]check.Seen, len(keys))
	for i, k := range keys {
		all[i].Key = string(k)
		if i < len(r.Found) && r.Found[i] && len(rows) > 0 {
			all[i] = check.Seen{Key: string(k), Value: string(rows[0].Value), Version: rows[0].Version, Found: true}
			rows = rows[1:]
		}
	}
	return all
}

func (c *client) timeout(p ns) ns {
	if p == 0 {
		p = c.w.between(c.w.cfg.Load.TimeoutMin, c.w.cfg.Load.TimeoutMax)
	}
	return p
}

// scan reads a span, page by page, all pages at one timestamp.
func (c *client) scan(span kv.Span, o readOpts, then func(*check.Op)) {
	op := c.w.begin(c, check.Scan)
	op.Past = o.past
	op.Told = o.told
	if o.alone && c.drawsNothing(o) {
		c.newestPage(op, span, span, routing.Always, o, then)
		return
	}
	c.page(op, span, span, o, then)
}

// page scans the rest of a span. Later pages use the timestamp of the first page.
func (c *client) page(op *check.Op, whole, left kv.Span, o readOpts, then func(*check.Op)) {
	c.askPage(op, whole, left, &kv.Scan{Timestamp: o.at, Stale: o.stale}, o, then, func(r *kv.Response, next kv.Span) {
		c.w.followed(o, r)
		if o.at == 0 {
			o.at = r.Timestamp
		}
		op.Timestamp = o.at
		if next.IsEmpty() {
			c.finishScan(op, o, then)
			return
		}
		c.page(op, whole, next, o.next(c, o.at), then)
	})
}

// askPage adds one page of rows to a scan, and passes the remaining span to then. If the request
// fails, it ends the scan.
func (c *client) askPage(
	op *check.Op, whole, left kv.Span, q *kv.Scan, o readOpts, end func(*check.Op),
	then func(r *kv.Response, next kv.Span),
) {
	reverse := o.reverse(op)
	q.Span = left
	q.Keys = 1 + c.w.rng.IntN(40)
	q.Reverse = reverse
	req := kv.Request{Scan: q}
	target := routing.Op{Key: left.Start, Request: req}
	if reverse {
		target.Key = left.End
		target.Before = true
	}
	k := &clientCall{node: o.node}
	k.done = func(r *kv.Response, err *kv.Error) {
		if err != nil {
			c.w.end(op, false, err)
			end(op)
			return
		}
		done := k.machine.Request().Scan.Span // the session clamps the span to the partition
		if len(r.Rows) > q.Keys {
			c.w.violate("limits", "", "a page has %d rows, the request allows %d", len(r.Rows), q.Keys)
		}
		addRows(op, whole, r.Rows)
		if seen := &op.Scanned[0]; o.limit > 0 && len(seen.Rows) >= o.limit {
			seen.Rows = seen.Rows[:o.limit]
			seen.Span.End = kv.Key(seen.Rows[o.limit-1].Key).Next()
			then(r, nothingLeft)
			return
		}
		then(r, rest(left, done, r.Resume, reverse))
	}
	c.do(target, k, c.timeout(o.timeout))
}

// nothingLeft is an empty span.
var nothingLeft = kv.Span{Start: kv.Key{1}, End: kv.Key{0}}

// rest returns the unread part of left, after a request for the span done has stopped at resume.
func rest(left, done kv.Span, resume kv.Key, reverse bool) kv.Span {
	switch {
	case reverse && resume != nil:
		return kv.Span{Start: left.Start, End: resume}
	case reverse:
		return kv.Span{Start: left.Start, End: done.Start}
	case resume != nil:
		return kv.Span{Start: resume, End: left.End}
	case len(done.End) == 0:
		return nothingLeft
	}
	return kv.Span{Start: done.End, End: left.End}
}

func addRows(op *check.Op, whole kv.Span, rows []kv.Row) {
	if len(op.Scanned) == 0 {
		op.Scanned = []check.Scanned{{Span: whole}}
	}
	for _, r := range rows {
		op.Scanned[0].Rows = append(op.Scanned[0].Rows,
			check.Seen{Key: string(r.Key), Value: string(r.Value), Version: r.Version, Found: true})
	}
}

func (c *client) finishScan(op *check.Op, o readOpts, then func(*check.Op)) {
	if o.reverse(op) && len(op.Scanned) > 0 {
		slices.Reverse(op.Scanned[0].Rows)
	}
	c.w.end(op, true, nil)
	then(op)
}

// change describes a commit and how the client sends it.
type change struct {
	writes  []kv.Write
	reads   []check.Seen
	checks  bool // the reads are sent as checks that their versions are the newest (rule C11)
	spans   []check.Scanned
	start   kv.Timestamp
	node    kv.NodeID
	timeout ns
	forget  bool // leave an ambiguous outcome unknown
	once    ns   // timeout per attempt; 0 means random
	delay   ns   // wait before querying an ambiguous outcome
	resend  bool // resend the commit instead of querying its outcome
	age     kv.Age
	follows routing.Leadership // see routing.Op
	told    []check.Seen       // versions that the client learned of out of band
	heard   func(*kv.Error)    // if set, receives the result before it is recorded
}

// commit commits a change. If the result is ambiguous, it finds out the outcome, unless x.forget is
// set.
func (c *client) commit(x change, then func(*check.Op)) {
	q := c.parted(&x)
	var op *check.Op
	var sent *kv.Commit
	k := &clientCall{node: x.node, copyTimeout: x.once}
	k.begun = func(m *kv.Commit) {
		if op != nil && op.ID == m.ID {
			return
		}
		if op != nil { // the session retries under a new ID, so the old ID cannot commit
			op.Result = check.Refused
			op.Return = c.w.now
		}
		sent = m
		op = c.w.begin(c, check.Commit)
		op.ID = m.ID
		op.Reads = x.reads
		op.Scanned = x.spans
		op.Told = x.told
		op.Change = &check.Change{Start: x.start, Writes: x.writes}
	}
	k.done = func(r *kv.Response, err *kv.Error) {
		if x.heard != nil {
			x.heard(err)
		}
		if op == nil { // nothing was ever sent
			op = &check.Op{Client: c.id, Kind: check.Commit, Result: check.Refused, Change: &check.Change{}}
			then(op)
			return
		}
		switch {
		case err == nil:
			op.Timestamp = r.Timestamp
			op.Change.Sums = r.Sums
			c.w.end(op, true, nil)
		case err.Kind == kv.Ambiguous && !x.forget:
			anchor := k.anchor()
			c.w.after(x.delay, func() { c.resolve(op, sent, anchor, x.resend, then) })
			return
		case err.Kind == kv.Expectation && x.checks:
			c.w.checkFailed(op, err)
		default:
			c.w.refused(op, err)
		}
		then(op)
	}
	c.do(routing.Op{Key: x.writes[0].Key, Split: c.w.splits(), Follows: x.follows, Request: kv.Request{Commit: q}},
		k, c.timeout(x.timeout))
}

// anchor returns the partition for which the commit's ID was generated.
func (k *clientCall) anchor() kv.PartitionID {
	_, p := k.machine.Commit()
	return p
}

// resolve finds out the outcome of an ambiguous commit.
func (c *client) resolve(op *check.Op, m *kv.Commit, anchor kv.PartitionID, resend bool, then func(*check.Op)) {
	if !resend {
		c.outcome(op, m, anchor, then)
		return
	}
	req := kv.Request{Partition: anchor, Commit: m}
	c.do(routing.Op{Key: m.Writes[0].Key, Request: req, Named: true},
		&clientCall{done: func(r *kv.Response, err *kv.Error) {
			switch {
			case err == nil:
				op.Timestamp = r.Timestamp
				op.Change.Sums = r.Sums
				c.w.end(op, true, nil)
			case err.Kind == kv.Aborted:
				op.Result = check.Refused
				op.Return = c.w.now
			}
			then(op)
		}}, opTimeoutMax)
}

// outcome asks for the outcome of a commit until it is known.
func (c *client) outcome(op *check.Op, m *kv.Commit, anchor kv.PartitionID, then func(*check.Op)) {
	req := kv.Request{
		Partition: anchor, Outcome: &kv.OutcomeOf{ID: m.ID, Term: m.Term, AsOf: m.AsOf, Anchor: m.Writes[0].Key},
	}
	c.do(routing.Op{Key: m.Writes[0].Key, Request: req}, &clientCall{done: func(r *kv.Response, err *kv.Error) {
		switch {
		case err == nil && r.Outcome == kv.OutcomeCommitted:
			op.Timestamp = r.Timestamp
			c.w.end(op, true, nil)
		case err == nil && r.Outcome == kv.OutcomeAborted:
			op.Result = check.Refused
			op.Return = c.w.now
		case err != nil && err.Kind == kv.Aborted:
			op.Result = check.Refused
			op.Return = c.w.now
		}
		c.w.outcomeTold(m.ID, r, err)
		then(op)
	}}, opTimeoutMax)
}
