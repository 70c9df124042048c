package revisioned

import (
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// findingsMax limits the number of findings. The first few are enough to diagnose a bug.
const findingsMax = 5

// judge replays a history in the order of its revisions.
type judge struct {
	h        *History
	m        *model
	at       []int                 // by revision: the end of its changes in the Log
	claims   map[kv.Revision]*Op   // the transaction whose response named each revision
	writers  map[kv.Revision]*Op   // claims, plus inferred writers that got no response
	suspects map[kv.Revision][]*Op // unanswered transactions that could be each writer
	known    []check.Time          // by revision: when a leader first returned it or a later one
	shown    []check.Time          // like known, but for responses from any replica
	leases   map[kv.LeaseID]*lease
	digests  map[[2]kv.Revision]*Op // by revision and compacted revision
	gaps     kv.RevisionGaps        // the runs of revisions that have no changes
	jumps    map[kv.Revision]bool   // the targets of the jumps that may have happened
	findings []Finding
}

func newJudge(h *History) *judge {
	return &judge{
		h: h, m: newModel(), claims: map[kv.Revision]*Op{}, writers: map[kv.Revision]*Op{},
		suspects: map[kv.Revision][]*Op{},
		leases:   map[kv.LeaseID]*lease{}, digests: map[[2]kv.Revision]*Op{},
	}
}

// Judge checks a history against the guarantees of a revisioned keyspace, and returns the
// violations.
func Judge(h *History) []Finding {
	j := newJudge(h)
	j.claim()
	j.hear()
	j.noteJumps()
	j.replay()
	if len(j.findings) > 0 {
		return j.findings // the remaining checks need a valid order
	}
	for _, o := range h.Ops {
		if o.Answer != nil {
			j.answer(o)
		} else if o.Refused != 0 {
			j.refusal(o)
		}
	}
	j.realTime()
	j.judgeLeases()
	j.compactions()
	j.judgeGaps()
	return j.findings
}

func (j *judge) found(check, text string, ops ...*Op) {
	if len(j.findings) < findingsMax {
		j.findings = append(j.findings, Finding{Check: check, Text: text, Ops: ops})
	}
}

func (o *Op) wrote() bool {
	return o.Answer != nil && o.Asked.Transaction != nil &&
		wrote(o.Asked.Transaction, o.Answer.Succeeded, o.Answer.Results)
}

// unknown reports whether the operation is a transaction with an unknown outcome.
func (o *Op) unknown() bool { return o.Answer == nil && o.Refused == 0 && o.Asked.Transaction != nil }

// claim records the acknowledged writer of each revision.
func (j *judge) claim() {
	for _, o := range j.h.Ops {
		if !o.wrote() {
			continue
		}
		r := o.Answer.Revision
		if other := j.claims[r]; other != nil {
			j.found("revisions are unique", fmt.Sprintf("two transactions were told that they had written revision %d", r), other, o)
		}
		j.claims[r] = o
		j.writers[r] = o
	}
}

// hear records when each revision was first observed. Local reads do not count toward known,
// because a follower can learn of a commit before it is on the leader's disk.
func (j *judge) hear() {
	newest := max(j.h.End, first)
	for _, o := range j.h.Ops {
		if o.Answer != nil {
			newest = max(newest, o.Answer.Revision)
		}
	}
	j.known = slices.Repeat([]check.Time{check.Never}, int(newest)+2)
	j.shown = slices.Clone(j.known)
	for _, o := range j.h.Ops {
		if o.Answer == nil {
			continue
		}
		r := o.Answer.Revision
		j.shown[r] = min(j.shown[r], o.Return)
		if !o.Asked.Local {
			j.known[r] = min(j.known[r], o.Return)
		}
	}
	for r := newest; r > 0; r-- {
		j.known[r-1] = min(j.known[r-1], j.known[r])
		j.shown[r-1] = min(j.shown[r-1], j.shown[r])
	}
}

// replay checks the revisions of the Log in order, and applies them to the model.
func (j *judge) replay() {
	log := j.h.Log
	j.at = make([]int, first+1)
	for i := 0; i < len(log) && len(j.findings) == 0; {
		n := i
		for n < len(log) && log[n].ModRevision == log[i].ModRevision {
			n++
		}
		j.jump(log[i].ModRevision - 1)
		r := j.m.newest + 1
		if log[i].ModRevision != r {
			j.found("revisions are dense", fmt.Sprintf("after revision %d comes %d", r-1, log[i].ModRevision),
				j.claims[r])
			return
		}
		if r > j.h.Imported {
			j.revision(r, log[i:n])
		}
		j.m.apply(log[i:n])
		j.at = append(j.at, n)
		i = n
	}
	j.jump(j.h.End)
	for r := j.m.newest + 1; int(r) < len(j.known); r++ {
		if o := j.claims[r]; o != nil && len(j.findings) == 0 {
			j.found("acknowledged writes survive",
				fmt.Sprintf("revision %d is gone, the newest one is %d", r, j.m.newest), o)
		}
	}
	if len(j.findings) == 0 && j.h.End != j.m.newest {
		j.found("revisions are dense", fmt.Sprintf("the changes are complete up to revision %d, and there is none after %d", j.h.End, j.m.newest))
	}
}

// revision checks the changes of one revision against the operation that caused them.
func (j *judge) revision(r kv.Revision, changes []kv.Change) {
	o := j.claims[r]
	if o == nil {
		j.explain(r, changes)
		return
	}
	done, d := j.m.do(o.Asked.Transaction, r-1)
	switch {
	case d.refused != 0:
		j.found("transactions replay", fmt.Sprintf("at revision %d it had to be refused: %s", r-1, d.refused), o)
	case !slices.EqualFunc(d.changes, changes, sameChange):
		j.found("transactions replay", fmt.Sprintf("revision %d has changed %s, the transaction changes %s",
			r, changed(changes), changed(d.changes)), o)
	default:
		if x := done.differs(o.Answer.Succeeded, o.Answer.Results); x != "" {
			j.found("transactions replay", fmt.Sprintf("on revision %d: %s", r-1, x), o)
		}
	}
}

// explain finds the cause of a revision without an acknowledged writer: a transaction that got no
// response, or the end of a lease.
func (j *judge) explain(r kv.Revision, changes []kv.Change) {
	var refused *Op
	for _, o := range j.h.Ops {
		if o.Asked.Transaction == nil || o.Answer != nil || o.Call > j.known[r] || !j.makes(o, r, changes) {
			continue
		}
		if o.unknown() {
			j.suspects[r] = append(j.suspects[r], o)
		} else {
			refused = o
		}
	}
	explained := j.assign(r, map[*Op]bool{})
	if changes[0].Deleted { // deletions have no unique value that identifies the writer
		delete(j.writers, r)
	}
	id, whole := j.ended(r, changes)
	var repeated *Op
	if !explained && !whole {
		repeated = j.repeated(r, changes)
	}
	switch {
	case explained:
	case whole:
		j.lease(id).ended = r
	case refused != nil:
		j.found("refused is final",
			fmt.Sprintf("the transaction was rejected, but wrote revision %d: %s", r, changed(changes)), refused)
	case repeated != nil:
		j.found("writes happen once", fmt.Sprintf("it has also made revision %d: %s", r, changed(changes)), repeated)
	case id != 0:
		j.found("leases end at once", fmt.Sprintf("revision %d has deleted %s, of lease %d, which had %q",
			r, changed(changes), id, j.m.attached(id, r-1)))
	default:
		j.found("no ghosts", fmt.Sprintf("no request explains revision %d: %s", r, changed(changes)))
	}
}

// repeated returns an answered transaction whose second execution would explain revision r, or nil.
func (j *judge) repeated(r kv.Revision, changes []kv.Change) *Op {
	for _, o := range j.h.Ops {
		if o.Asked.Transaction == nil || o.Answer == nil || o.Call > j.known[r] {
			continue
		}
		if _, d := j.m.do(o.Asked.Transaction, r-1); d.refused == 0 &&
			slices.EqualFunc(d.changes, changes, sameChange) {
			return o
		}
	}
	return nil
}

// makes reports whether a transaction would have produced the changes of revision r.
func (j *judge) makes(o *Op, r kv.Revision, changes []kv.Change) bool {
	_, d := j.m.do(o.Asked.Transaction, r-1)
	return d.refused == 0 && slices.EqualFunc(d.changes, changes, sameChange)
}

// assign gives a revision one of its suspects as its writer. No transaction writes two revisions, so a
// suspect that is taken is used only if its revision can get another one. Puts that keep their value
// look alike, and the first suspect may be the wrong one.
func (j *judge) assign(r kv.Revision, tried map[*Op]bool) bool {
	for _, o := range j.suspects[r] {
		if _, taken := j.written(o); !taken {
			j.writers[r] = o
			return true
		}
	}
	for _, o := range j.suspects[r] {
		if tried[o] {
			continue
		}
		tried[o] = true
		if other, _ := j.written(o); j.assign(other, tried) {
			j.writers[r] = o
			return true
		}
	}
	return false
}

// written returns the revision that is assigned to a transaction.
func (j *judge) written(o *Op) (kv.Revision, bool) {
	for r, writer := range j.writers {
		if writer == o {
			return r, true
		}
	}
	return 0, false
}

// ended returns the lease whose keys a revision deletes, or 0 if it makes any other change. whole
// reports whether it deletes all keys of the lease.
func (j *judge) ended(r kv.Revision, changes []kv.Change) (id kv.LeaseID, whole bool) {
	for _, c := range changes {
		was, _ := j.m.get(string(c.Key), r-1)
		if !c.Deleted || was.Lease == 0 || id != 0 && was.Lease != id {
			return 0, false
		}
		id = was.Lease
	}
	return id, len(j.m.attached(id, r-1)) == len(changes)
}

func changed(changes []kv.Change) string {
	all := make([]string, len(changes))
	for i := range changes {
		all[i] = change(&changes[i])
	}
	return fmt.Sprint(all)
}
