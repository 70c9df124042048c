package partition

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// reads are the reads that wait.
type reads struct {
	*services
	claims *claims
	feeds  *feeds
}

// read is a read that is not yet handed over by serve: it waits for its timestamp, or
// for writes under way (rule D2). Afterwards nothing of it is left here.
type read struct {
	in        *reads
	ticket    lead.Ticket
	await     txn.Await
	keys      []kv.Key // of a Read, or the key that the answer of a refused commit reveals
	at        kv.Timestamp
	task      view.Task
	conflicts any // of the locks that it meets; nil: none

	token   uint64 // of the draw
	drawing bool

	notBefore kv.Timestamp // what is drawn must not be below it
}

func (rs *reads) admit(id RequestID, req *kv.Request) {
	q := req.Read
	if err := rs.limits().CheckRead(q); err != nil {
		rs.sink.Reply(id, nil, err)
		return
	}
	r := &read{in: rs, keys: q.Keys, at: q.Timestamp, task: view.Task{Read: q, Timer: rs.newTimer(req.Trace)}}
	switch {
	case !q.Claim.IsZero():
		rs.claims.add(r, id, q.Claim)
	case q.Unchanged != 0:
		rs.askUnchanged(r, id, q.Unchanged)
	case q.Timestamp != 0 || q.NotBefore != 0:
		rs.readAt(r, id, q.NotBefore)
	case q.Newest:
		rs.readNewest(r, id)
	case len(q.Keys) == 1 && !q.Stamped:
		r.at = txn.Strong
		rs.await(r, id)
	default:
		rs.requestTimestamp(r, id)
	}
	r.timeIfWaiting()
}

// readAt begins a read that has a timestamp, or says what it must not be below: then it is the newest
// closed one, which is no draw away, or one that is drawn.
func (rs *reads) readAt(r *read, id RequestID, notBefore kv.Timestamp) {
	if t := rs.timestamps.closing.newest; r.at == 0 && notBefore <= t && t >= rs.retained.gc {
		r.at = t
	}
	if r.at == 0 || rs.unproven(r.at) {
		r.notBefore = notBefore
		rs.requestTimestamp(r, id)
		return
	}
	rs.await(r, id)
}

// askUnchanged begins a question about keys that were read before, up to a timestamp that it brings or that is drawn.
func (rs *reads) askUnchanged(r *read, id RequestID, before kv.Timestamp) {
	if r.at != 0 && !rs.unproven(r.at) {
		rs.await(r, id)
		return
	}
	r.notBefore = before
	rs.requestTimestamp(r, id)
}

// readNewest begins a read of newest versions. What it does not wait for draws a timestamp above all that is observed now
// (rule D11).
func (rs *reads) readNewest(r *read, id RequestID) {
	r.at, r.task.Until = txn.Strong, rs.sink.Heard()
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

// unproven reports whether nothing shows yet that a timestamp was drawn (rule D1).
func (rs *reads) unproven(ts kv.Timestamp) bool {
	return ts > rs.sink.Heard()
}

// drawForRead gives a read of more than one key its timestamp: what is newest for one key and
// newest for another is not one state, since versions are applied in the order of the log (rule B5).
// A read that brings a timestamp which is above all that this node has observed draws as well: what it
// brought is from the past if a timestamp drawn now is above it.
func (rs *reads) requestTimestamp(r *read, id RequestID) {
	rs.requests.Add(&r.ticket, id, r)
	r.drawing = true
	r.token = rs.timestamps.draw(r)
}

// drawn looks for writes under way only now that r is known (rule D1).
func (r *read) drawn(ts kv.Timestamp) {
	r.drawing = false
	r.task.Timer.End(r.in.sink.Now(), view.Drawing)
	if asked := max(r.at, r.notBefore); asked >= ts {
		r.in.requests.Answer(&r.ticket, nil, r.addTiming(r.in.futureTimestamp(asked)))
		return
	}
	if r.at == 0 {
		r.at = ts
	}
	r.in.await(r, r.ticket.ID)
}

// await waits for the writes under way that the read may have to see, and then serves it.
func (rs *reads) await(r *read, id RequestID) {
	r.await.Owner, r.await.At = r, r.at
	if rs.nothingToAwait(r) {
		rs.serveOrCheckLocks(r, id)
		return
	}
	rs.sink.Hasten(rs.partition) // it may wait for what is committed: of the rest Guard.Awaited tells then
	if r.ticket.Work == nil {
		rs.requests.Add(&r.ticket, id, r)
	}
}

func (rs *reads) nothingToAwait(r *read) bool {
	if r.task.Scan != nil {
		return rs.table.AwaitSpan(&r.await, r.task.Scan.Span)
	}
	return rs.table.AwaitKeys(&r.await, r.keys)
}

// readReady serves a read whose awaited writes are decided.
func (rs *reads) readReady(r *read) {
	rs.serveOrCheckLocks(r, r.ticket.ID)
}

func (rs *reads) fillTask(r *read, id RequestID) {
	t := &r.task
	t.Request, t.Partition, t.Term, t.Serve = id, rs.id, rs.term, true
	t.At, t.Heard = r.at, rs.sink.Heard()
	if t.Scan != nil && t.Scan.Feed != nil {
		rs.feeds.complete(t)
	}
}

// serve hands a read over to be executed, at hand or by the reader pool. Only now may the engine snapshot be taken
// (rule D4).
func (rs *reads) serve(r *read, id RequestID) {
	if r.ticket.Work != nil {
		rs.requests.Remove(&r.ticket)
	}
	rs.fillTask(r, id)
	r.task.Timer.End(rs.sink.Now(), view.Waiting)
	rs.sink.Read(&r.task)
}

// serveKnown answers a ticket with what is known already but holds only under the lease.
func (rs *reads) serveKnown(t *lead.Ticket, res *view.Result) {
	rs.requests.Remove(t)
	rs.sink.Read(&view.Task{Request: t.ID, Partition: rs.id, Term: rs.term, Serve: true, Known: res})
}

func (r *read) Canceled(_ *lead.Ticket) {
	if r.drawing {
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

// unlocked serves a read unless locks are in its way: then it is served once it is known what they come to.
func (rs *reads) serveOrCheckLocks(r *read, id RequestID) {
	if rs.table.Locks() == 0 || r.task.Known != nil || !rs.distributed.readLocked(r, id) {
		rs.serve(r, id)
	}
}
