package revisioned

import (
	"sort"
	"time"

	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// automatic computes an upper bound for a keyspace's automatic compaction (rules R37 and R38).
type automatic struct {
	h     *History
	reads []*Op // reads of the newest revision, in call order
	holds []*Op
}

func newAutomatic(h *History) *automatic {
	a := &automatic{h: h}
	for _, o := range h.Ops {
		switch q := o.Asked; {
		case o.Answer == nil || q.Local:
		case q.Range != nil && q.Range.Revision == 0:
			a.reads = append(a.reads, o)
		case q.State != nil && q.State.Hold:
			a.holds = append(a.holds, o)
		}
	}
	return a
}

// least returns the shortest true time in which a node's clock can advance by d.
func (a *automatic) least(d time.Duration) check.Time {
	return check.Time(float64(d) * (1 - a.h.Drift))
}

// most returns the highest revision up to which the keyspace may have compacted itself by a time.
func (a *automatic) most(at check.Time) kv.Revision {
	if a.h.Keep.Off() {
		return 0
	}
	for _, o := range a.holds {
		if o.Return < at && at < o.Call+a.least(kv.CompactionHold) {
			at = o.Return
		}
	}
	sampled, committed := at-a.least(a.h.Keep.Age), a.h.End
	// A read that began later bounds the revision that was committed at that time.
	if i := sort.Search(len(a.reads), func(i int) bool { return a.reads[i].Call > sampled }); i < len(a.reads) {
		committed = a.reads[i].Answer.Revision
	}
	return committed - min(committed, kv.Revision(a.h.Keep.Revisions))
}
