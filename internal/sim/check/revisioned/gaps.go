package revisioned

import (
	"fmt"

	"github.com/kvd-db/kvd/kv"
)

func (j *judge) noteJumps() {
	j.jumps = map[kv.Revision]bool{}
	for _, o := range j.h.Ops {
		if q := o.Asked.Jump; q != nil && o.Refused == 0 {
			j.jumps[q.To] = true
		}
	}
}

// jump advances the model to a revision without any change, if a client has requested that jump.
// Consecutive jumps count as one, because the history does not show which of them took effect.
func (j *judge) jump(to kv.Revision) {
	if to <= j.m.newest || !j.jumps[to] {
		return
	}
	j.gaps = append(j.gaps, kv.RevisionGap{After: j.m.newest, To: to})
	for j.m.newest < to {
		j.m.apply(nil)
		j.at = append(j.at, j.at[len(j.at)-1])
		if o := j.claims[j.m.newest]; o != nil {
			j.found("acknowledged writes survive",
				fmt.Sprintf("revision %d was skipped by the jump to %d", j.m.newest, to), o)
		}
	}
}

// skipped reports whether the keyspace was certainly never at a revision.
func (j *judge) skipped(r kv.Revision) bool {
	_, inGap := j.gaps.Around(r)
	return inGap && !j.jumps[r]
}

// judgeGaps checks that no client is served a skipped revision, or resumes from one.
func (j *judge) judgeGaps() {
	for _, o := range j.h.Ops {
		if o.Answer == nil {
			continue
		}
		q, shown := o.Asked, []kv.Revision{o.Answer.Revision}
		switch {
		case q.Jump != nil && o.Answer.Revision < q.Jump.To:
			j.found("jumps arrive", "the keyspace is still below the target", o)
		case q.Changes != nil && o.Answer.Revision == q.Changes.After: // from a node that lacks the jump
			continue
		case q.Changes != nil && j.jumps[q.Changes.After+1], q.Compact != nil:
		default:
			shown = append(shown, o.named()...)
		}
		for _, r := range shown {
			if j.skipped(r) {
				j.found("gaps are refused", fmt.Sprintf("it was answered for revision %d, which a jump has skipped", r),
					o)
			}
		}
	}
}
