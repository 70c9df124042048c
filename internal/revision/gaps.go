package revision

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/internal/codec"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/lead"
)

// revisionMax is the highest revision that a keyspace may skip ahead to. It leaves headroom below
// the largest revision that etcd's API can represent.
const revisionMax kv.Revision = 1 << 62

// jump advances the revision of a live keyspace, and records the skipped revisions as a gap (rule
// R31).
func (l *leader) jump(id RequestID, to kv.Revision) {
	h := &l.history
	// The record of skipped revisions must be kept until the GC threshold has passed them (see
	// raiseThreshold).
	gaps := h.gaps.Between(kv.Revision(h.threshold), h.proposed)
	switch {
	case to <= h.proposed:
		l.sequencer.replyAfterCommit(&l.leases.wait(id, false).ticket, &kv.RevisedAnswer{Revision: h.proposed}, nil)
	case len(gaps) >= kv.RevisionGapsMax:
		l.partition.sink.Reply(id, nil, tooManyGaps(len(gaps)+1))
	default:
		l.proposeJump(gaps, to, &l.leases.wait(id, true).ticket)
	}
}

// proposeJump adds a gap to those that must be kept. ticket may be nil.
func (l *leader) proposeJump(gaps kv.RevisionGaps, to kv.Revision, ticket *lead.Ticket) {
	h := &l.history
	h.gaps = append(gaps, kv.RevisionGap{After: h.proposed, To: to})
	l.sequencer.propose(&entry{
		leader: l, revision: to, rows: []command.Row{gapsRow(l.desc.Keyspace, h.gaps)},
		ticket: ticket, answer: &kv.RevisedAnswer{Revision: to},
	})
}

// SetFloor makes a new replica's keyspace skip the revisions below floor, which a dropped keyspace of the
// same name may have used (rule R40).
func SetFloor(b *mvcc.Batch, k kv.KeyspaceID, floor kv.Revision) error {
	return b.PutRow(rowKey(k, rowFloor), binary.BigEndian.AppendUint64(nil, uint64(floor)))
}

// jumpToFloor precedes the first write of a recreated keyspace with a jump. An earlier jump would keep a
// restore from importing its history.
func (l *leader) jumpToFloor(t *kv.Transaction) {
	if l.history.proposed == firstRevision && l.floor > firstRevision && t.WriteBytes() > 0 {
		l.proposeJump(nil, l.floor, nil)
	}
}

func tooManyGaps(n int) *kv.Error {
	return kv.LimitError("revision gaps in one keyspace", kv.RevisionGapsMax, int64(n), "compact the keyspace")
}

// skipped returns the error for a revision that the keyspace skipped, for example in a restore.
// Clients handle it like a compaction, and read the keys again.
func skipped(at kv.Revision, g kv.RevisionGap) *kv.Error {
	e := kv.Errorf(kv.TooOld,
		"revision %d was skipped after a restore or a drop, in a jump from revision %d to %d; read the keys again", at, g.After, g.To)
	e.Oldest = kv.Timestamp(g.To)
	return e
}

// checkWatchStart rejects a watcher that has seen a revision inside a gap, because that revision
// belongs to a lost history (rule R30). The watcher may restart at the end of the gap, which the
// error names.
//
// A watcher whose first revision is exactly that end is therefore accepted, although after lies
// inside the gap.
func checkWatchStart(gaps kv.RevisionGaps, after kv.Revision) *kv.Error {
	if g, ok := gaps.Around(after); ok && after+1 < g.To {
		return skipped(after+1, g)
	}
	return nil
}

func gapsRow(k kv.KeyspaceID, gaps kv.RevisionGaps) command.Row {
	var value []byte
	for _, g := range gaps {
		value = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(value, uint64(g.After)), uint64(g.To))
	}
	return command.Row{Key: rowKey(k, rowGaps), Value: value}
}

func readGaps(value *codec.Reader) (gaps kv.RevisionGaps) {
	for len(value.Rest()) > 0 && !value.Failed() {
		gaps = append(gaps, kv.RevisionGap{After: kv.Revision(value.Uint64()), To: kv.Revision(value.Uint64())})
	}
	if !gaps.Valid(revisionMax) {
		value.Fail("the gaps are not in order")
	}
	return gaps
}

// appliedReadable returns the revisions that a replica can serve, given its newest applied
// revision.
func appliedReadable(r *mvcc.Reader, k kv.KeyspaceID, newest kv.Revision) (shown readable, err error) {
	shown.newest = newest
	if shown.oldest, err = appliedCompaction(r, k); err != nil {
		return shown, err
	}
	v, _, err := r.Row(rowKey(k, rowGaps))
	value := codec.NewReader(v)
	shown.gaps = readGaps(&value)
	if err == nil && value.Failed() {
		err = kv.Errorf(kv.Corruption, "the stored revision gaps of keyspace %d are damaged; replace this replica", k)
	}
	return shown, err
}
