package partition

import (
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/txn"
)

// splitBarrier blocks requests for the keys that a split is moving out of the partition
// (docs/design/splits.md).
type splitBarrier struct {
	phase    barrierPhase
	keys     kv.Span
	splitOff []*kv.Descriptor // most recently split-off partitions, for redirects
	frozen   bool             // with barrierShut: all keys are blocked, for a merge
}

type barrierPhase uint8

const (
	barrierOpen     barrierPhase = iota
	barrierDraining              // no new writes or locks on the moving keys; running ones finish
	// In barrierShut, no request for the keys is served, because the split entry may be committed
	// and another leader may own them.
	barrierShut
)

const splitOffMax = 4

// Drain starts a split at the key from. New writes at or above that key wait until Reopen.
func (p *Partition) Drain(from kv.Key) {
	if l := p.lead; l != nil {
		l.barrier.phase = barrierDraining
		l.barrier.keys = kv.Span{Start: from, End: l.desc.Span.End}
		l.claims.releaseAll()
		l.run()
	}
}

// Shut continues a split after Drain. If no work on the keys being split off is in flight, it
// blocks reads of them too and returns "", and the split entry may be proposed (rules X2, X3).
// Otherwise it expedites the remaining work and describes one unfinished operation.
func (p *Partition) Shut() (left string) {
	l := p.lead
	if l.seal != unsealed {
		return "the drop of its keyspace"
	}
	left = l.describeInFlight(l.barrier.keys)
	if left != "" {
		l.proposals.FlushDeferred()
		l.sink.ApplyNow(p)
		return left
	}
	l.barrier.phase = barrierShut
	l.parkReads()
	return ""
}

// Reopen ends a split and resumes the blocked requests. upper is the partition that now owns the
// keys, or nil if the split was abandoned before it was proposed.
func (p *Partition) Reopen(upper *kv.Descriptor) {
	l := p.lead
	if l == nil {
		return
	}
	l.barrier.phase = barrierOpen
	l.barrier.frozen = false
	if upper != nil {
		kept := l.barrier.splitOff[:min(len(l.barrier.splitOff), splitOffMax-1)]
		l.barrier.splitOff = append([]*kv.Descriptor{upper}, kept...)
	}
	l.unpark()
	l.run()
}

// describeInFlight describes one unfinished operation in the span, or returns "" if there is none.
func (l *leader) describeInFlight(s kv.Span) string {
	if l.restoring {
		return "the loading of locks left by earlier leaders"
	}
	g := l.table.User(s)
	if g == nil {
		return l.distributed.anchoredIn(s)
	}
	if id := g.Owner.(*intent).owner.transaction(); !id.IsZero() {
		return fmt.Sprintf("transaction %v", id)
	}
	return "a transaction's claim on a key, or the expiry of one"
}

// mustPark reports whether a request has to wait until a split has ended. Until Shut succeeds, only
// new commits and reads that claim keys wait, so that running work can finish.
func (l *leader) mustPark(q *kv.Request) bool {
	switch {
	case l.barrier.phase == barrierOpen || !touches(q, l.barrier.keys):
		return false
	case l.barrier.frozen && (q.Prepare != nil || q.Outcome != nil && q.Outcome.Ask != kv.AskFinal):
		return false // the other partition of the merge may need the response to drain (rule X12)
	case l.barrier.phase == barrierShut:
		return true
	case q.Commit != nil:
		// A duplicate of a known commit starts no new work, so it need not wait.
		return l.seen.Look(q.Commit.ID).Status == txn.Unknown
	}
	return q.Read != nil && !q.Read.Claim.IsZero() && !q.Read.Validates()
}

// rejects reports whether a new Prepare must be rejected because of the split. Making it wait could
// deadlock: its transaction holds locks elsewhere, which may block the transactions that the split
// is waiting for.
func (g *splitBarrier) rejects(q *kv.Request) bool {
	return g.frozen || g.phase == barrierDraining && touches(q, g.keys)
}

// parkReads parks the reads of the split-off keys that have not been handed to the engine yet. Such
// a read could still receive a timestamp above the new partition's first writes, which this leader
// would not see.
func (l *leader) parkReads() {
	for t := range l.requests.All() {
		var q *kv.Request
		switch w := t.Work.(type) {
		case *read:
			q = &kv.Request{Partition: l.id, Read: w.task.Read, Scan: w.task.Scan}
		case *waitingFeed:
			q = w.req
		}
		if q != nil && touches(q, l.barrier.keys) {
			l.requests.Cancel(t.ID)
			l.park(t.ID, q)
		}
	}
}

// touches reports whether a request refers to a key in the span.
func touches(q *kv.Request, s kv.Span) bool {
	switch {
	case q.Commit != nil:
		return partTouches(q.Commit.Reads, q.Commit.Spans, q.Commit.Writes, s)
	case q.Prepare != nil:
		return partTouches(q.Prepare.Reads, q.Prepare.Spans, q.Prepare.Writes, s)
	case q.Read != nil:
		p := q.Read.Protect
		return slices.ContainsFunc(q.Read.Keys, s.Contains) || p != nil && partTouches(p.Reads, p.Spans, p.Writes, s)
	case q.Scan != nil:
		return s.Overlaps(q.Scan.Span)
	}
	return q.Outcome != nil && s.Contains(q.Outcome.Anchor)
}

func partTouches(reads []kv.ReadMark, spans []kv.Span, writes []kv.Write, s kv.Span) bool {
	return slices.ContainsFunc(writes, func(w kv.Write) bool { return s.Contains(w.Key) }) ||
		slices.ContainsFunc(reads, func(r kv.ReadMark) bool { return s.Contains(r.Key) }) ||
		slices.ContainsFunc(spans, s.Overlaps) || tailsTouch(reads, spans, writes, s)
}
