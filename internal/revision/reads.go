package revision

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/view"
)

// reads holds the reads that wait until the revisions committed before their arrival are applied.
type reads struct {
	leader *leader
	// waiting is unordered. Its reads wait only for revisions from the last few milliseconds.
	waiting []*read
}

// read is a read that waits for a revision to be applied.
type read struct {
	in       *reads
	ticket   lead.Ticket
	upTo     kv.Revision
	look     view.Look
	finished bool
}

// current returns the revision of a linearizable read. If a follower may already have shown a
// client a revision that is not known here to be committed, the read must wait for all proposals
// (R8).
//
// An entry commits once a majority has it, which need not include this node's disk. A client could
// then read revision 8 from a follower, and afterward revision 7 from the leader.
func (s *reads) current() kv.Revision {
	p, h := s.leader.partition, &s.leader.history
	if h.proposed > h.committed && p.sink.FollowersAhead(p) {
		return h.proposed
	}
	return h.committed
}

// admitRange starts a range read at the requested revision, by default the current one.
func (s *reads) admitRange(id RequestID, q *kv.Range) {
	l, h := s.leader, &s.leader.history
	at, err := s.state(q.Revision)
	if err != nil {
		l.replyUnderLease(id, nil, err)
		return
	}
	// If known is set, every change of these keys up to at is committed, and is in the history or
	// in the engine. The read then waits for the applier only if it is a range with unapplied
	// changes.
	known := at <= h.committed && !l.leases.hides(q.Keys)
	if len(q.End) == 0 && known {
		if r := h.newest(q.Key, at); r != nil { // committed, but possibly not yet applied
			c := newSelection(q)
			for _, x := range present(r.change) {
				c.add(x)
			}
			l.replyUnderLease(id, &kv.RevisedAnswer{Revision: h.committed, Result: c.result()}, nil)
			return
		}
	}
	look := &rangeLook{q: q, at: at, newest: max(at, h.committed)}
	if at == h.committed && len(q.End) != 0 && !q.Uncounted && plain(q) {
		look.growth = l.counts.growthOf(q.Span(), at)
	}
	if known && (len(q.End) == 0 || !h.unappliedIn(q.Keys, at)) {
		l.look(id, look)
		return
	}
	s.await(id, at, look)
}

// admitTransaction starts a read-only transaction, which needs no log entry.
func (s *reads) admitTransaction(id RequestID, t *kv.Transaction) {
	g, h := newGather(t, false, 0), &s.leader.history
	look := &transactionLook{t: t, length: g.Length(), at: s.current(), readable: h.readable()}
	for i := range g.lookups {
		if at := g.lookups[i].at; look.readable.check(at) == nil {
			// An unreadable revision fails only if its branch is taken.
			look.at = max(look.at, at)
		}
	}
	s.await(id, look.at, look)
}

// state returns the revision at which a read is served. If at is 0, that is the current revision. A
// revision that is assigned but not known to be committed is accepted, and the caller must wait for
// it: if this node's disk is slow, a follower may already have returned it to a client.
func (s *reads) state(at kv.Revision) (kv.Revision, *kv.Error) {
	h := &s.leader.history
	if at == 0 {
		return s.current(), nil
	}
	if g, ok := h.gaps.Around(at); ok && g.To > h.committed {
		// The entry that skips this revision is not committed and may be lost.
		return at, readable{newest: h.committed}.check(at)
	}
	return at, h.readable().check(at)
}

// admitDigest starts computing a digest of the keyspace at a revision.
func (s *reads) admitDigest(id RequestID, q *kv.RevisionDigest) {
	at, err := s.state(q.Revision)
	if err != nil {
		s.leader.replyUnderLease(id, nil, err)
		return
	}
	s.await(id, at, &digestLook{
		span:   s.leader.desc.Span,
		at:     at,
		newest: max(at, s.leader.history.committed),
		stable: q.Stable,
	})
}

// await runs an engine read once revision upTo is applied.
func (s *reads) await(id RequestID, upTo kv.Revision, look view.Look) {
	if upTo <= s.leader.history.applied {
		s.leader.look(id, look)
		return
	}
	r := &read{in: s, upTo: upTo, look: look}
	s.leader.requests.Add(&r.ticket, id, r)
	s.waiting = append(s.waiting, r)
	s.leader.partition.sink.ApplyNow(s.leader.partition)
}

// run starts the waiting reads whose revision has been applied.
func (s *reads) run() {
	if len(s.waiting) == 0 {
		return
	}
	left := s.waiting[:0]
	for _, r := range s.waiting {
		switch {
		case r.finished:
		case r.upTo <= s.leader.history.applied:
			s.leader.requests.Remove(&r.ticket)
			s.leader.look(r.ticket.ID, r.look)
		default:
			left = append(left, r)
		}
	}
	clear(s.waiting[len(left):])
	s.waiting = left
}

// Canceled marks the read as finished, so that it is dropped from the waiting list.
func (r *read) Canceled(*lead.Ticket) { r.finished = true }

// Expired fails a read that has waited longer than Options.WaitMax.
func (r *read) Expired(t *lead.Ticket) {
	r.finished = true
	r.in.leader.partition.sink.Reply(t.ID, nil, r.in.leader.waitedTooLong())
}

// Deposed returns the NotLeader error for a read that is waiting when leadership ends.
func (r *read) Deposed(_ *lead.Ticket, leader kv.NodeID, term kv.Term) *kv.Error {
	return r.in.leader.partition.notLeader(leader, term)
}

// transactionLook evaluates a read-only transaction.
type transactionLook struct {
	t        *kv.Transaction
	length   view.Length
	at       kv.Revision
	readable readable // the revisions that were readable when the request arrived
}

// Length returns the scheduling class that was determined when the transaction was admitted.
func (x *transactionLook) Length() view.Length { return x.length }

// Execute evaluates the transaction against the engine and builds the response.
func (x *transactionLook) Execute(t *view.Task, r *mvcc.Reader) *view.Result {
	oldest, err := oldestStored(r, t.Partition)
	if err != nil {
		return view.Failed(err)
	}
	at := max(x.at, oldest) // if compacted since the request arrived, read the oldest revision left
	e := evaluation{
		direct:   &direct{reader: r, at: at},
		readable: readable{oldest: max(x.readable.oldest, oldest), newest: at, gaps: x.readable.gaps},
	}
	done, err := e.transaction(x.t)
	if err != nil {
		return view.Failed(err)
	}
	a := &kv.RevisedAnswer{Revision: at, Succeeded: done.Succeeded, Results: done.Results}
	return &view.Result{Response: &kv.Response{Term: t.Term, Revisioned: a}}
}

// ExecuteCached returns false, because read-only transactions always read the engine.
func (x *transactionLook) ExecuteCached(*view.Task, mvcc.Newest) (*view.Result, bool) {
	return nil, false
}

// digestLook computes a digest of the versions in a keyspace.
type digestLook struct {
	span       kv.Span
	at, newest kv.Revision
	stable     bool // see kv.RevisionDigest
}

// Length makes the digest a scan that yields to other reads.
func (x *digestLook) Length() view.Length { return view.Scan }

// Execute hashes the keyspace's versions up to the requested revision.
func (x *digestLook) Execute(t *view.Task, r *mvcc.Reader) *view.Result {
	if err := checkStored(r, t.Partition, x.at); err != nil {
		return view.Failed(err)
	}
	oldest, err := appliedCompaction(r, x.span.Start.Keyspace())
	if err != nil {
		return view.Failed(err)
	}
	if x.at < oldest {
		return view.Failed(compacted(x.at, oldest))
	}
	gc := thresholdOf(oldest) // equal on all replicas, regardless of GC progress
	from := gc
	if x.stable {
		from = kv.Timestamp(x.at)
	}
	d, err := r.DigestVersions(x.span, from, kv.Timestamp(x.at))
	if err != nil {
		return view.Failed(err)
	}
	a := &kv.RevisedAnswer{Revision: x.newest, Digest: d.Hash}
	// Report the compaction that the digest used, since a newer one may not be applied yet.
	if gc != 0 {
		a.Compacted = kv.Revision(gc) + 1
	}
	return &view.Result{Response: &kv.Response{Term: t.Term, Revisioned: a}}
}

// ExecuteCached returns false, because a digest scans the engine.
func (x *digestLook) ExecuteCached(*view.Task, mvcc.Newest) (*view.Result, bool) { return nil, false }
