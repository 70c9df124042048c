package partition

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// reads admits reads and manages them until they can be executed.
type reads struct {
	*services
	claims  *claims
	feeds   *feeds
	sweeper *sweeper
}

// read is a read that is waiting for its timestamp or for in-flight writes (rule D2). Once serve
// has handed it to the node, the leader keeps no state for it.
type read struct {
	in        *reads
	ticket    lead.Ticket
	await     txn.Await
	keys      []kv.Key // keys to read, or the key revealed by a rejected commit
	tails     kv.Tails // of the appends that may create its keys
	at        kv.Timestamp
	task      view.Task
	conflicts any    // *conflicts if the read encountered locks, else nil
	claim     *claim // nil unless the read claims keys
	// writer is set if the read returns nothing, and only delays this commit or Prepare (rule W9).
	writer *kv.Request

	token             uint64 // identifies the timestamp request
	awaitingTimestamp bool

	notBefore kv.Timestamp // lower bound for the requested timestamp
}

// admit starts a read. forcedBy is the clock by which it has already forced expiries, or nil.
func (rs *reads) admit(id RequestID, req *kv.Request, forcedBy *view.Clock) {
	q := req.Read
	if err := rs.limits().CheckRead(q); err != nil {
		rs.sink.Reply(id, nil, err)
		return
	}
	r := &read{in: rs, keys: q.Keys, at: q.Timestamp}
	r.task = view.Task{Read: q, Clock: forcedBy, Timer: rs.newTimer(req.Trace)}
	switch {
	case q.Validates():
		rs.claims.release(q.Claim) // their waiters will commit above the validated timestamp
		rs.readUnchanged(r, id, q.Unchanged)
	case q.Protect != nil && q.Protect.Extend:
		rs.claims.extend(q.Claim, q.Protect.For)
		rs.sink.Reply(id, &kv.Response{Found: make([]bool, len(q.Keys)), Term: rs.term}, nil)
	case !q.Claim.IsZero():
		rs.claims.add(r, id)
	case q.Unchanged != 0:
		rs.readUnchanged(r, id, q.Unchanged)
	case q.Timestamp != 0 || q.NotBefore != 0:
		rs.readAt(r, id, q.NotBefore)
	case q.Newest:
		rs.readNewest(r, id)
	// One key cannot be inconsistent with another, so its newest version needs no timestamp from
	// the oracle.
	case len(q.Keys) == 1 && !q.Stamped:
		r.at = txn.Strong
		rs.await(r, id)
	default:
		rs.requestTimestamp(r, id)
	}
	r.timeIfWaiting()
}

// readAt starts a read that specifies either a timestamp or a lower bound. With a bound, it uses
// the newest closed timestamp if that is recent enough, which saves a request to the oracle, and
// requests a timestamp otherwise.
func (rs *reads) readAt(r *read, id RequestID, notBefore kv.Timestamp) {
	if t := rs.closing.newest; r.at == 0 && notBefore <= t && t >= rs.retained.gc {
		r.at = t
	}
	if r.at == 0 || rs.unobserved(r.at) {
		r.notBefore = notBefore
		rs.requestTimestamp(r, id)
		return
	}
	rs.await(r, id)
}

// readUnchanged starts a query for how long previously read keys have remained unchanged. The query
// extends to the request's timestamp, or to a newly allocated one.
func (rs *reads) readUnchanged(r *read, id RequestID, before kv.Timestamp) {
	if r.at != 0 && !rs.unobserved(r.at) {
		rs.await(r, id)
		return
	}
	r.notBefore = before
	rs.requestTimestamp(r, id)
}

// readNewest starts a read of the newest versions. Any write that the read does not wait for will
// receive a timestamp above the one observed now (rule D11).
func (rs *reads) readNewest(r *read, id RequestID) {
	r.at = txn.Strong
	r.task.Until = rs.sink.Observed()
	rs.await(r, id)
}

func (rs *reads) admitScan(id RequestID, req *kv.Request) {
	q := req.Scan
	if err := rs.limits().CheckScan(q); err != nil {
		rs.sink.Reply(id, nil, err)
		return
	}
	r := &read{in: rs, at: q.Timestamp, task: view.Task{Scan: q, Timer: rs.newTimer(req.Trace)}}
	switch {
	case q.Timestamp != 0 || q.NotBefore != 0:
		rs.readAt(r, id, q.NotBefore)
	case q.Newest:
		rs.readNewest(r, id)
	default:
		rs.requestTimestamp(r, id)
	}
	r.timeIfWaiting()
}

// unobserved reports whether ts is above every timestamp that this node has observed, so that the
// oracle may not have allocated it yet (rule D1).
func (rs *reads) unobserved(ts kv.Timestamp) bool {
	return ts > rs.sink.Observed()
}

// requestTimestamp requests a timestamp from the oracle for a read. A read of several keys needs
// one because versions are applied in log order, not timestamp order, so the newest versions of
// different keys need not form a consistent state (rule B5). A read at a timestamp above all that
// this node has observed needs one as a check: its timestamp is in the past if the new one is
// higher.
func (rs *reads) requestTimestamp(r *read, id RequestID) {
	rs.requests.Add(&r.ticket, id, r)
	r.awaitingTimestamp = true
	r.token = rs.timestamps.request(r)
}

// timestampReceived continues the read with its timestamp. The read must not look for in-flight
// writes before the timestamp is known (rule D1).
func (r *read) timestampReceived(ts kv.Timestamp) {
	r.awaitingTimestamp = false
	r.task.Timer.End(r.in.sink.Now(), view.AwaitingTimestamp)
	if requested := max(r.at, r.notBefore); requested >= ts {
		r.in.requests.Answer(&r.ticket, nil, r.addTiming(r.in.futureTimestamp(requested)))
		return
	}
	if r.at == 0 {
		r.at = ts
	}
	r.in.await(r, r.ticket.ID)
}

// await waits for the in-flight writes that the read may have to see, and then serves it.
func (rs *reads) await(r *read, id RequestID) {
	r.await.Owner = r
	r.await.At = r.at
	if r.writer == nil {
		r.tails = r.task.Tails().Within(rs.desc.Span)
	}
	if r.claim != nil && r.task.Read.Pending {
		r.claim.takePending(r)
	}
	if rs.nothingToAwait(r) {
		rs.serveOrCheckLocks(r, id)
		return
	}
	// The read may be waiting for a committed write whose apply was deferred. Writes that commit
	// later detect the read through Guard.Awaited.
	rs.sink.ApplyNow(rs.partition)
	if r.ticket.Work == nil {
		rs.requests.Add(&r.ticket, id, r)
	}
}

func (rs *reads) nothingToAwait(r *read) bool {
	if r.task.Scan != nil {
		return rs.table.AwaitKeys(&r.await, nil, append(r.tails.Spans(), r.task.Scan.Span)...)
	}
	return rs.table.AwaitKeys(&r.await, r.keys, r.tails.Spans()...)
}

// readReady serves a read that has finished waiting for in-flight writes.
func (rs *reads) readReady(r *read) {
	rs.serveOrCheckLocks(r, r.ticket.ID)
}

func (rs *reads) fillTask(r *read, id RequestID) {
	t := &r.task
	t.Request = id
	t.Partition = rs.id
	t.Term = rs.term
	t.Serve = true
	t.At = r.at
	t.Observed = rs.sink.Observed()
	t.Clock = rs.clockSince(t.Clock)
	if t.Scan != nil && t.Scan.Feed != nil {
		rs.feeds.complete(t)
	} else if t.Scan != nil {
		rs.sweeper.screenScan(t)
	}
}

// serve hands a read to the node, which executes it from the version cache or on the reader pool.
// The engine snapshot must not be taken before this point (rule D4).
func (rs *reads) serve(r *read, id RequestID) {
	if r.ticket.Work != nil {
		rs.requests.Remove(&r.ticket)
	}
	if r.writer != nil {
		rs.partition.lead.resumeWriter(id, r.writer, r.at)
		return
	}
	rs.fillTask(r, id)
	r.task.Past = r.past()
	r.task.Timer.End(rs.sink.Now(), view.Waiting)
	rs.sink.Read(&r.task)
}

// past returns the newest timestamp on which the read's result depends, or 0 if it depends on the
// present. A read that has met a lock does: a successor may have resolved that lock, after which the
// anchor forgets the commit (rule E7).
func (r *read) past() kv.Timestamp {
	switch {
	case r.conflicts != nil || r.task.Known != nil:
		return 0
	case r.task.Pending != nil:
		// The client proves the result later (rule F18). Any round that began after the read's arrival
		// shows that it omits no commit that had finished by then.
		return r.claim.observed + 1
	case r.task.At != txn.Strong:
		return r.task.At
	case r.task.Read != nil:
		return r.task.Read.Until
	}
	return 0
}

// serveKnown responds to a request with a precomputed result, which the node sends only if its
// leadership is confirmed (rule D5).
func (rs *reads) serveKnown(t *lead.Ticket, res *view.Result) {
	rs.requests.Remove(t)
	rs.sink.Read(&view.Task{Request: t.ID, Partition: rs.id, Term: rs.term, Serve: true, Known: res})
}

func (r *read) Canceled(_ *lead.Ticket) {
	if r.awaitingTimestamp {
		r.in.timestamps.take(r.token)
	}
	r.in.table.Forget(&r.await)
	if r.conflicts != nil {
		r.in.distributed.cancelRead(r)
	}
}

func (r *read) Expired(t *lead.Ticket) {
	r.Canceled(t)
	r.in.sink.Reply(t.ID, nil, r.addTiming(r.in.waitedTooLong()))
}

func (r *read) Deposed(_ *lead.Ticket, leader kv.NodeID, term kv.Term) *kv.Error {
	return r.addTiming(r.in.partition.notLeader(leader, term))
}

// serveOrCheckLocks serves a read immediately if no lock affects it, and otherwise after the
// anchors of the locks have responded.
func (rs *reads) serveOrCheckLocks(r *read, id RequestID) {
	if rs.table.Locks() == 0 || r.task.Known != nil || !rs.distributed.readLocked(r, id) {
		rs.serve(r, id)
	}
}
