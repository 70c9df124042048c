package revision

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/txn"
)

// thresholdOf is the GC threshold of a compaction: the revision before it. A deletion at the
// revision itself must stay, because a watch that starts there must receive it.
func thresholdOf(compacted kv.Revision) kv.Timestamp { return kv.Timestamp(max(compacted, 1) - 1) }

// compact refuses reads below a revision from its commit on (rule R9).
func (l *leader) compact(id RequestID, write kv.WriteID, at kv.Revision) {
	h := &l.history
	w := l.leases.wait(id, true)
	a := &kv.RevisedAnswer{Revision: h.proposed, Compacted: at}
	switch {
	case at <= h.compacting:
		w.proposed = false
		l.sequencer.sayOnceSettled(&w.ticket, nil, compacted(at, h.compacting))
		return
	case at > h.proposed:
		w.proposed = false
		l.sequencer.sayOnceSettled(&w.ticket, nil, h.readable().check(at))
		return
	}
	h.compacting = at
	row := command.Row{Key: rowKey(l.desc.Keyspace, rowCompacted), Value: binary.BigEndian.AppendUint64(nil, uint64(at))}
	e := &entry{leader: l, id: write, compacted: at, rows: []command.Row{row}, ticket: &w.ticket, answer: a}
	if !l.hasReceipts() { // older replicas know of a compaction only through the threshold
		e.gc, h.threshold = thresholdOf(at), thresholdOf(at)
	}
	l.sequencer.propose(e)
}

// hasReceipts reports whether the cluster has reached kv.VersionReceipts. A write ID proves that
// as well, and may arrive before this node is told.
func (l *leader) hasReceipts() bool {
	v, ok := l.partition.sink.(versioned)
	return len(l.receipts.writers) > 0 || ok && v.Version() >= kv.VersionReceipts
}

// versioned is a Sink that knows the cluster version.
type versioned interface{ Version() kv.Version }

// heldBack are the committed compactions whose old versions are kept so that responses can be
// rebuilt (rule R25), oldest first. They outlast a term: otherwise frequent changes of leader
// would postpone garbage collection indefinitely.
type heldBack struct{ txn.FIFO[heldCompaction] }

type heldCompaction struct {
	threshold kv.Timestamp
	known     kv.Instant
}

// heldSteps bounds the length of heldBack: compactions within one step of the window share an item.
const heldSteps = 64

// holdBack starts the wait of the newest committed compaction.
func (l *leader) holdBack() {
	held, t := &l.partition.held, thresholdOf(l.history.compacted)
	now, step := l.partition.sink.Now(), kv.Instant(l.partition.opts.ReceiptWindow/heldSteps+1)
	known := now - now%step + step
	switch n := held.Len(); {
	case t <= l.history.threshold, n > 0 && t <= held.At(n-1).threshold:
	case n > 0 && held.At(n-1).known == known:
		held.At(n - 1).threshold = t
	default:
		held.Push(heldCompaction{threshold: t, known: known})
	}
}

// release raises the GC threshold to the compactions that have waited for a whole window.
func (l *leader) release() {
	p, t := l.partition, l.history.threshold
	for p.held.Len() > 0 && p.held.At(0).known <= p.sink.Now().Add(-p.opts.ReceiptWindow) {
		c, _ := p.held.Pop()
		t = max(t, c.threshold)
	}
	if t > l.history.threshold {
		l.history.threshold = t
		l.sequencer.propose(&entry{leader: l, gc: t})
	}
}

// compactedShown is the newest compaction that a replica has applied; 0: there is none.
func compactedShown(r *mvcc.Reader, k kv.KeyspaceID) (kv.Revision, error) {
	v, ok, err := r.Row(rowKey(k, rowCompacted))
	switch {
	case err != nil || !ok:
		return 0, err
	case len(v) != 8:
		return 0, kv.Errorf(kv.Corruption, "the compacted revision of keyspace %d has %d bytes, not 8: replace this replica", k, len(v))
	}
	return kv.Revision(binary.BigEndian.Uint64(v)), nil
}
