package revision

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/txn"
)

// autoCompaction samples the committed revision over time, so that the leader can compact history
// that has reached the configured age (rule R37). The samples are kept in memory only. A new leader
// has fewer of them, and therefore keeps more history, never less.
type autoCompaction struct {
	samples   txn.FIFO[sample] // oldest first
	aged      sample           // the newest sample that is old enough to compact
	term      kv.Term
	heldUntil kv.Instant
}

// sample records that a revision was committed no later than a given time.
type sample struct {
	revision kv.Revision
	at       kv.Instant
}

const (
	// samplesPerAge is the number of samples taken per configured retention age. It bounds both
	// their memory and the history kept beyond that age.
	samplesPerAge = 10
	// revisionsAge is the minimum age of compacted history when only a revision count is
	// configured. Under load that count may cover just a few milliseconds, and every paginated
	// listing would fail as compacted.
	revisionsAge = 10 * time.Second
)

// AutoCompact proposes a compaction if one is due. The node calls it about once per second while
// automatic compaction is enabled for the keyspace.
func (p *Partition) AutoCompact(keep kv.AutoCompaction) {
	l, a, now := p.lead, p.auto, p.sink.Now()
	if l == nil || l.restoring || l.imports.inProgress || keep.Off() {
		return
	}
	if a.term != l.term { // a client may have asked the previous leader to hold off compaction
		a.term = l.term
		a.hold(now)
	}
	age, h := keep.Age, &l.history
	setDefault(&age, revisionsAge)
	at := h.gaps.Back(a.sample(now, age, h.committed), kv.Revision(keep.Revisions))
	if now < a.heldUntil || at <= max(h.compacting, firstRevision) {
		return
	}
	l.sequencer.propose(l.compaction(at))
	l.run()
}

func (a *autoCompaction) hold(now kv.Instant) { a.heldUntil = now.Add(kv.CompactionHold) }

// sample records the committed revision. It returns a revision that was committed at least age ago,
// or 0 if none is known.
func (a *autoCompaction) sample(now kv.Instant, age time.Duration, committed kv.Revision) kv.Revision {
	q := &a.samples
	for q.Len() > 0 && now >= q.At(0).at.Add(age) {
		a.aged, _ = q.Pop()
	}
	if q.Len() == 0 || now >= q.At(q.Len()-1).at.Add(age/samplesPerAge) {
		q.Push(sample{committed, now})
	}
	if now < a.aged.at.Add(age) { // the configured age was increased
		return 0
	}
	return a.aged.revision
}
