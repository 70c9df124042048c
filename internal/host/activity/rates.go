package activity

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// marksKept is the number of seconds that Rates covers. It is small, so that the rates reach 0 about
// when an outage is noticed.
const marksKept = 3

// mark holds the numbers of successful requests from the start of the node until a time.
type mark struct {
	at            time.Time
	reads, writes int64
}

// Writes reports whether a request without an error was a write. A transaction of a revisioned keyspace
// is one only if the branch that it took does more than read.
func Writes(q *kv.Request, a *kv.Response) bool {
	if q.Revisioned == nil || q.Revisioned.Transaction == nil || a == nil || a.Revisioned == nil {
		return q.Writes()
	}
	branch := q.Revisioned.Transaction.Else
	if a.Revisioned.Succeeded {
		branch = q.Revisioned.Transaction.Then
	}
	return slices.ContainsFunc(branch, func(o kv.Operation) bool { return o.Range == nil })
}

// totals returns the mark of the present. t.mu must be held.
func (t *Trend) totals() mark {
	return mark{time.Now(), t.ended[Read] + t.requests[Read].Load(), t.ended[Write] + t.requests[Write].Load()}
}

func (t *Trend) addMark() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.marks = append(t.marks, t.totals())
	t.marks = slices.Delete(t.marks, 0, max(len(t.marks)-marksKept, 0))
}

// Rates returns the successful requests per second of the last two to three seconds.
func (t *Trend) Rates() (reads, writes float64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.marks) == 0 {
		return 0, 0
	}
	from, to := t.marks[0], t.totals()
	seconds := max(to.at.Sub(from.at), time.Second).Seconds()
	return float64(to.reads-from.reads) / seconds, float64(to.writes-from.writes) / seconds
}
