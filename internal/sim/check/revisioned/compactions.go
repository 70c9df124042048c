package revisioned

import (
	"fmt"

	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// compactions checks that revisions below an acknowledged compaction are rejected, and that
// uncompacted revisions are readable. A watcher may still be served by a stale leader that has
// missed a compaction, because committed changes remain correct.
func (j *judge) compactions() {
	var all []*Op
	for _, o := range j.h.Ops {
		if o.Asked.Compact != nil {
			all = append(all, o)
		}
	}
	auto := newAutomatic(j.h)
	for _, o := range j.h.Ops {
		least, most := compacted(all, o)
		most = j.gaps.Skip(max(most, auto.most(o.Return)))
		for _, r := range o.named() {
			j.readable(o, r, least, most)
		}
		if o.Asked.Changes != nil && o.Answer != nil && o.Answer.Compacted > most {
			j.found("compaction keeps the rest", fmt.Sprintf("the response reports a compaction at %d, but the highest possible compaction is at %d", o.Answer.Compacted, most), o)
		}
	}
}

// readable checks that a request for the old revision r was correctly served or rejected.
func (j *judge) readable(o *Op, r, least, most kv.Revision) {
	needs := r // the oldest revision that must still exist
	switch {
	case o.Asked.Changes != nil:
		needs = r + 1
	case o.Asked.Compact != nil:
		needs = r - 1 // repeating a compaction is rejected
	}
	_, inGap := j.gaps.Around(r)
	switch {
	case inGap && o.Answer == nil: // r is compacted after the jump, and in the future before it
	case o.Answer != nil && needs < least && !o.Asked.Local && o.Asked.Changes == nil:
		j.found("compaction is final", fmt.Sprintf("revision %d was served after a compaction at %d", r, least), o)
	case o.Refused == kv.TooOld && needs >= most:
		j.found("compaction keeps the rest", fmt.Sprintf("revision %d was rejected as compacted, but the highest possible compaction is at %d", r, most), o)
	case o.Refused == kv.Future && r <= before(j.shown, o.Call) && !o.Asked.Local:
		j.found("what was seen stays", fmt.Sprintf("revision %d was rejected as a future revision after a client had observed it", r), o)
	}
}

// compacted returns a lower bound for the compacted revision at an operation's call, and an upper
// bound at its return.
func compacted(compactions []*Op, o *Op) (least, most kv.Revision) {
	for _, c := range compactions {
		r := c.Asked.Compact.Revision
		if c.Answer != nil && c.Return < o.Call {
			least = max(least, r)
		}
		if c != o && c.Call < o.Return && c.Refused == 0 {
			most = max(most, r)
		}
	}
	return least, most
}

// named returns the old revisions to which an operation refers. The branch of a rejected
// transaction is unknown, so workloads use the same old revision in both branches.
func (o *Op) named() []kv.Revision {
	switch q := o.Asked; {
	case o.Return == check.Never:
	case q.Range != nil && q.Range.Revision != 0:
		return []kv.Revision{q.Range.Revision}
	case q.Changes != nil:
		return []kv.Revision{q.Changes.After}
	case q.Digest != nil && q.Digest.Revision != 0:
		return []kv.Revision{q.Digest.Revision}
	case q.Compact != nil:
		return []kv.Revision{q.Compact.Revision}
	case q.Transaction != nil && o.Answer != nil:
		return oldRanges(chosen(q.Transaction, o.Answer.Succeeded))
	case q.Transaction != nil:
		return append(oldRanges(q.Transaction.Then), oldRanges(q.Transaction.Else)...)
	}
	return nil
}

func oldRanges(ops []kv.Operation) (all []kv.Revision) {
	for _, op := range ops {
		if op.Range != nil && op.Range.Revision != 0 {
			all = append(all, op.Range.Revision)
		}
	}
	return all
}
