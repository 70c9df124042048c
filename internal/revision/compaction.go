package revision

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/txn"
)

// thresholdOf returns the GC threshold for a compaction, which is the preceding revision. A
// deletion at the compacted revision must be kept, because a watch that starts there must receive
// it.
func thresholdOf(compacted kv.Revision) kv.Timestamp { return kv.Timestamp(max(compacted, 1) - 1) }

// compact proposes a compaction. Once it is committed, reads below the revision are rejected (rule
// R9). If the revision lies in a range that a restore skipped (a gap), it is moved to the end of
// that range, so that the compacted revision is always readable.
func (l *leader) compact(id RequestID, write kv.WriteID, at kv.Revision) {
	h := &l.history
	at = h.gaps.Skip(at)
	w := l.leases.wait(id, true)
	a := &kv.RevisedAnswer{Revision: h.proposed, Compacted: at}
	switch {
	// Both rejections may rest on proposals that a leader change could lose, so they wait for
	// those.
	case at <= h.compacting:
		w.proposed = false
		l.sequencer.replyAfterCommit(&w.ticket, nil, compacted(at, h.compacting))
		return
	case at > h.proposed:
		w.proposed = false
		l.sequencer.replyAfterCommit(&w.ticket, nil, h.readable().check(at))
		return
	}
	e := l.compaction(at)
	e.id = write
	e.ticket = &w.ticket
	e.answer = a
	l.sequencer.propose(e)
}

// compaction returns the entry for a compaction, which the caller must propose.
func (l *leader) compaction(at kv.Revision) *entry {
	l.history.compacting = at
	row := command.Row{
		Key:   rowKey(l.desc.Keyspace, rowCompacted),
		Value: binary.BigEndian.AppendUint64(nil, uint64(at)),
	}
	return &entry{leader: l, gc: l.raiseThreshold(), compacted: at, rows: []command.Row{row}}
}

// holdsBack reports whether the GC threshold lags behind the newest compaction.
func (h *history) holdsBack() bool { return h.threshold < thresholdOf(h.compacting) }

// raiseThreshold advances the GC threshold toward the compacted revision, but not past revisions
// that are pinned for rebuilding responses. It returns the new threshold, which the caller must
// propose, or 0 if the threshold is unchanged.
func (l *leader) raiseThreshold() kv.Timestamp {
	h, p := &l.history, l.partition
	if !h.holdsBack() {
		return 0
	}
	t := p.pins.limit(thresholdOf(h.compacting), p.sink.Now())
	// A read whose revision was compacted meanwhile is served at t + 1 instead, so that must not be
	// a skipped revision.
	if g, ok := h.gaps.Around(kv.Revision(t) + 1); ok {
		t = thresholdOf(g.After)
	}
	if t <= h.threshold {
		return 0
	}
	h.threshold = t
	return t
}

// release proposes a higher GC threshold if revisions below the compacted one are no longer pinned.
func (l *leader) release() {
	t := l.raiseThreshold()
	if t != 0 {
		l.sequencer.propose(&entry{leader: l, gc: t})
	}
}

// pins holds the revisions that must stay readable so that the responses of recent writes can be
// rebuilt (rule R25). Pins outlive a term. If every term pinned all stored receipts again, frequent
// leader changes would postpone garbage collection indefinitely.
type pins struct {
	queue   txn.FIFO[pin] // ordered by expiry
	covered kv.Revision   // receipts loaded from disk have been pinned up to this revision
}

type pin struct {
	revision kv.Revision
	expires  kv.Instant
}

// pinSteps bounds the number of pinned revisions. Options.ReceiptWindow is divided into this many
// intervals, and pins created in the same interval are merged.
const pinSteps = 64

// pin protects revision r from garbage collection for at least Options.ReceiptWindow from now.
func (p *Partition) pin(r kv.Revision) {
	now, step, q := p.sink.Now(), kv.Instant(p.opts.ReceiptWindow/pinSteps+1), &p.pins.queue
	// Round up to the end of the interval, so that merging never shortens a pin.
	expires := (now - now%step + step).Add(p.opts.ReceiptWindow)
	if n := q.Len(); n > 0 && q.At(n-1).expires == expires {
		q.At(n - 1).revision = min(q.At(n-1).revision, r)
		return
	}
	p.pins.expire(now)
	q.Push(pin{revision: r, expires: expires})
}

func (s *pins) expire(now kv.Instant) {
	for s.queue.Len() > 0 && s.queue.At(0).expires <= now {
		s.queue.Pop()
	}
}

// limit returns t, or the oldest pinned revision if that is lower.
func (s *pins) limit(t kv.Timestamp, now kv.Instant) kv.Timestamp {
	s.expire(now)
	for i := range s.queue.Len() {
		t = min(t, kv.Timestamp(s.queue.At(i).revision))
	}
	return t
}

// appliedCompaction returns the newest compaction that the replica has applied, or 0 if none.
func appliedCompaction(r *mvcc.Reader, k kv.KeyspaceID) (kv.Revision, error) {
	v, ok, err := r.Row(rowKey(k, rowCompacted))
	switch {
	case err != nil || !ok:
		return 0, err
	case len(v) != 8:
		return 0, kv.Errorf(kv.Corruption,
			"the stored compacted revision of keyspace %d is %d bytes long instead of 8; replace this replica", k, len(v))
	}
	return kv.Revision(binary.BigEndian.Uint64(v)), nil
}
