package revisioned

import (
	"fmt"
	"slices"
	"sort"

	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// answer checks a response against the model at the response's revision.
func (j *judge) answer(o *Op) {
	r := o.Answer.Revision
	if r > j.m.newest {
		j.found("what was seen stays", fmt.Sprintf("there is no revision %d: the newest one is %d", r, j.m.newest), o)
		return
	}
	switch q := o.Asked; {
	case q.Range != nil:
		at := r
		if q.Range.Revision != 0 {
			at = q.Range.Revision
		}
		if x := rangeDiffers(q.Range, j.m.rows(q.Range.Keys, at), &o.Answer.Result); x != "" {
			j.found("ranges see a state", fmt.Sprintf("at revision %d: %s", at, x), o)
		}
	case q.Transaction != nil && !o.wrote():
		done, _ := j.m.do(q.Transaction, r)
		if x := done.differs(o.Answer.Succeeded, o.Answer.Results); x != "" {
			j.found("transactions replay", fmt.Sprintf("it changed nothing, and on revision %d: %s", r, x), o)
		}
	case q.Changes != nil:
		j.changes(o)
	case q.Digest != nil:
		j.digest(o)
	}
}

// digest checks that all digests for the same revision and compaction are equal.
func (j *judge) digest(o *Op) {
	at := [2]kv.Revision{o.Answer.Revision, o.Answer.Compacted}
	if q := o.Asked.Digest; q.Revision != 0 {
		at[0] = q.Revision
	}
	if o.Asked.Digest.Stable {
		at[1] = ^kv.Revision(0) // a stable digest is independent of compaction
	}
	if other := j.digests[at]; other != nil && other.Answer.Digest != o.Answer.Digest {
		j.found("replicas are equal", fmt.Sprintf("at revision %d, compacted %d, there are the digests %x and %x", at[0], o.Answer.Compacted, other.Answer.Digest, o.Answer.Digest), other, o)
	}
	j.digests[at] = o
}

// changes checks that a watch response matches the log between the request's revision and the
// response's revision.
func (j *judge) changes(o *Op) {
	q, got := o.Asked.Changes, o.Answer.Changes
	if o.Answer.Revision < q.After && q.After <= j.m.newest {
		j.found("watchers see everything", fmt.Sprintf("the response precedes revision %d, which the watcher had already reached", q.After), o)
		return
	}
	if x := oversized(q, o.Answer); x != "" {
		j.found("watchers get bounded responses", x, o)
		return
	}
	for _, c := range j.expectedChanges(q, o.Answer) {
		if len(got) == 0 || !sameChange(c, got[0]) || c.Position != got[0].Position {
			text := "nothing more"
			if len(got) > 0 {
				text = change(&got[0])
			}
			j.found("watchers see everything",
				fmt.Sprintf("the next change is %s, but the watcher received %s", change(&c), text), o)
			return
		}
		if x := j.previous(o, &got[0]); x != "" {
			j.found("watchers see what was before", fmt.Sprintf("%s: %s", change(&c), x), o)
			return
		}
		got = got[1:]
	}
	if len(got) > 0 {
		j.found("watchers see everything",
			fmt.Sprintf("it got %s as well, up to revision %d", changed(got), o.Answer.Revision), o)
	}
}

// expectedChanges returns the changes from the log that a response must contain, in order.
func (j *judge) expectedChanges(q *kv.Changes, a *kv.RevisedAnswer) (want []kv.Change) {
	span, after := q.Span(), min(q.After, j.m.newest)
	if a.Result.Resume != nil {
		span.End = a.Result.Resume
	}
	for i, c := range j.h.Log[j.at[after]:j.at[max(a.Revision, after)]] {
		if q.Piece {
			c.Position = i
		}
		omitted := a.Omitted != nil && c.ModRevision == a.Revision && a.Omitted.Contains(c.Key)
		if span.Contains(c.Key) && !omitted {
			want = append(want, c)
		}
	}
	if q.Piece {
		slices.SortFunc(want, func(a, b kv.Change) int { return slices.Compare(a.Key, b.Key) })
	}
	return want
}

// oversized describes how a response violates the bounds of its request, or returns "".
func oversized(q *kv.Changes, a *kv.RevisedAnswer) string {
	size := 0
	for _, c := range a.Changes {
		size += kv.ChangeOverheadBytes + len(c.Key) + len(c.Value)
		if c.Previous != nil {
			size += len(c.Previous.Value)
		}
	}
	switch {
	case a.Omitted != nil && !q.Bounded:
		return "a revision is omitted, though the request was for whole ones"
	case a.Result.Resume != nil && (!q.Piece || len(a.Changes) == 0):
		return "the response has a cursor, but is empty or not a piece"
	case (q.Bounded || q.Piece) && q.Bytes > 0 && size > q.Bytes && len(a.Changes) > 1:
		return fmt.Sprintf("%d changes have %d bytes, and the bound is %d", len(a.Changes), size, q.Bytes)
	}
	return ""
}

// previous describes an error in a change's previous value, or returns "".
func (j *judge) previous(o *Op, c *kv.Change) string {
	was, there := j.m.get(string(c.Key), c.ModRevision-1)
	switch {
	case !o.Asked.Changes.Previous && c.Previous != nil:
		return "the previous value was not requested"
	case !o.Asked.Changes.Previous, c.Previous == nil && (!there || c.ModRevision-1 < o.Answer.Compacted):
		return ""
	case c.Previous == nil:
		return fmt.Sprintf("the previous value was %s, but the watcher received none", row(&was))
	case !there || !sameRow(was, *c.Previous):
		return fmt.Sprintf("the previous value was %s, but the watcher received %s", row(&was), row(c.Previous))
	}
	return ""
}

// refusal checks that a transaction's rejection is justified by some state between its call and its
// return.
func (j *judge) refusal(o *Op) {
	t := o.Asked.Transaction
	if t == nil || o.Refused != kv.NotFound && o.Refused != kv.Invalid {
		return
	}
	least, most := j.during(o)
	for r := least; r <= most; r++ {
		if _, d := j.m.do(t, r); d.refused == o.Refused {
			return
		}
	}
	j.found("refusals have a reason", fmt.Sprintf("the rejection is not justified at any revision from %d to %d", least, most), o)
}

// during returns the range of revisions that may have been current during an operation.
func (j *judge) during(o *Op) (least, most kv.Revision) {
	least = before(j.known, o.Call)
	most = least
	for ; most < j.m.newest; most++ {
		if w := j.writers[most+1]; w != nil && w.Call > o.Return {
			break
		}
	}
	return least, most
}

// before returns the newest revision that any client had observed before t.
func before(when []check.Time, t check.Time) kv.Revision {
	heard := sort.Search(len(when), func(i int) bool { return when[i] >= t })
	return max(kv.Revision(heard), first+1) - 1
}

// place is a position in the serial order: 2r for the writer of revision r, and 2r+1 for its
// readers.
type place uint64

// realTime checks that no operation is ordered before an operation that ended before it began.
func (j *judge) realTime() {
	type bound struct {
		place
		o *Op
	}
	var floor bound
	ended := slices.DeleteFunc(slices.Clone(j.h.Ops), func(o *Op) bool { return o.Answer == nil })
	slices.SortStableFunc(ended, func(a, b *Op) int { return compareTimes(a.Return, b.Return) })
	began := slices.Clone(j.h.Ops)
	slices.SortStableFunc(began, func(a, b *Op) int { return compareTimes(a.Call, b.Call) })
	written := map[*Op]kv.Revision{}
	for r, o := range j.writers {
		written[o] = r
	}
	for _, o := range began {
		for len(ended) > 0 && ended[0].Return < o.Call {
			if p := ended[0].place(); p > floor.place {
				floor = bound{p, ended[0]}
			}
			ended = ended[1:]
		}
		var p place
		if r, ok := written[o]; ok {
			p = place(2 * r)
		} else if o.newest() {
			p = o.place()
		} else {
			continue
		}
		if p < floor.place {
			j.found("real time", fmt.Sprintf("the operation is ordered at revision %d, but began after a client had observed %d", p/2, floor.place/2), floor.o, o)
		}
	}
}

func compareTimes(a, b check.Time) int {
	switch {
	case a < b:
		return -1
	case a > b:
		return 1
	}
	return 0
}

func (o *Op) place() place {
	if o.wrote() {
		return place(2 * o.Answer.Revision)
	}
	return place(2*o.Answer.Revision + 1)
}

// newest reports whether a response must reflect the newest state.
func (o *Op) newest() bool {
	q := o.Asked
	return o.Answer != nil && !q.Local && (q.Range != nil && q.Range.Revision == 0 || q.Transaction != nil)
}
