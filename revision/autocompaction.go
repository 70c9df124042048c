package revision

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/txn"
)

// autoCompaction is the state of rule R37. It is kept in memory only: a new leader has fewer samples,
// and so keeps more history, never less.
type autoCompaction struct {
	samples   txn.FIFO[sample] // the oldest first
	aged      sample           // the newest one that has reached the age
	term      kv.Term
	heldUntil kv.Instant
}

// sample is a revision that was committed by a certain time.
type sample struct {
	revision kv.Revision
	at       kv.Instant
}

const (
	// samplesPerAge bounds the samples in memory, and the surplus of history.
	samplesPerAge = 10
	// revisionsAge applies if only a number of revisions is kept. Under load those may be the writes
	// of some milliseconds, and every listing in several pages would be overtaken.
	revisionsAge = 10 * time.Second
)

// AutoCompact proposes a compaction if one is due. The node calls it about once a second while the
// keyspace has automatic compaction.
func (p *Partition) AutoCompact(keep kv.AutoCompaction) {
	l, a, now := p.lead, p.auto, p.sink.Now()
	if l == nil || l.restoring || l.imports.inProgress || keep.Off() {
		return
	}
	if a.term != l.term { // the previous leader may have granted a hold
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

// sample notes the committed revision, and returns one that was committed at least age ago, or 0.
func (a *autoCompaction) sample(now kv.Instant, age time.Duration, committed kv.Revision) kv.Revision {
	q := &a.samples
	for q.Len() > 0 && now >= q.At(0).at.Add(age) {
		a.aged, _ = q.Pop()
	}
	if q.Len() == 0 || now >= q.At(q.Len()-1).at.Add(age/samplesPerAge) {
		q.Push(sample{committed, now})
	}
	if now < a.aged.at.Add(age) { // the age was raised
		return 0
	}
	return a.aged.revision
}
