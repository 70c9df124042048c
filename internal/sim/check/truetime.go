package check

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// TrueTime holds the true time of day, and the cluster's own report on its time.
type TrueTime struct {
	// Epoch is the time of day at virtual time 0, in ms since 1970.
	Epoch int64
	// Shifts are lasting changes of all wall clocks, in order. They redefine the time of day.
	Shifts []Shift
	// Tolerance is the permitted error of a timestamp.
	Tolerance time.Duration
	// Told excuses errors in periods that the cluster reports as unverified. If it is nil, no error
	// is excused.
	Told *kv.ClusterTime
}

// Shift moves the time of day.
type Shift struct {
	At, By Time
	Outage bool // the time has really passed, while all nodes were down
}

// noticeMax is how long the cluster may take to notice a shift.
const noticeMax = Time(3 * time.Second)

// millis returns the time of day at t, given the shifts up to another time.
func (x *TrueTime) millis(t, shiftedUntil Time) int64 {
	for _, s := range x.Shifts {
		if s.At <= shiftedUntil {
			t += s.By
		}
	}
	return x.Epoch + time.Duration(t).Milliseconds()
}

// Punctual checks that the timestamp of each acknowledged commit lies between its call and its
// return, within the tolerance. A read by time then contains exactly the writes that it should.
func Punctual(h *History, x *TrueTime) []Finding {
	for _, o := range h.Ops {
		if o.Kind != Commit || o.Result != Done || o.Timestamp == 0 {
			continue
		}
		calls := []int64{x.millis(o.Call, o.Call-noticeMax), x.millis(o.Call, o.Return)}
		returns := []int64{x.millis(o.Return, o.Call-noticeMax), x.millis(o.Return, o.Return)}
		at := o.Timestamp.UnixMillis()
		nearest := min(max(at, slices.Min(calls)), slices.Max(returns))
		off := time.Duration(at-nearest) * time.Millisecond
		if off.Abs() <= x.Tolerance {
			continue
		}
		if x.Told == nil ||
			x.Told.Verifies(kv.MakeTimestamp(min(at, nearest), 0), kv.MakeTimestamp(max(at, nearest), 0)) {
			return []Finding{
				{
					Check: "timestamps are the time of day",
					Text:  fmt.Sprintf("the timestamp of %s is off by %v", o, off),
				},
			}
		}
	}
	return nil
}

// LivedOut checks that each key which was removed for its TTL lived that long in true time.
func LivedOut(h *History, x *Expiring, l *Ledger) []Finding {
	commits := commitsByTimestamp(h, l)
	for _, r := range x.removals(h, l) {
		start := commits[r.life.Start]
		if start == nil || r.by == Never || x.leaseMayHaveEnded(r) {
			continue
		}
		lived := time.Duration(r.by - start.Call)
		for _, s := range x.Shifts {
			if s.Outage && start.Call <= s.At && s.At < r.by {
				lived += time.Duration(s.By)
			}
		}
		if lived < r.life.TTL {
			ops := []*Op{start, r.op}
			return []Finding{{Check: "nothing expires early in true time", Key: r.key, Ops: ops, Text: fmt.Sprintf(
				"%s was written to live for %v, and removed after %v", printable(r.key), r.life.TTL, lived)}}
		}
	}
	return nil
}

// Lateness limits how long after the end of its TTL an operation may begin, and still see a key.
type Lateness struct {
	ByName time.Duration // a read by name without a timestamp, a condition, or a write that derives from the key
	Others time.Duration // a scan, or a read at a timestamp that stands for the present
	Since  Time          // earlier operations are not limited
}

// Outlived checks in true time that no operation on the present saw a version long after the end of its TTL.
func Outlived(h *History, l *Ledger, x *TrueTime, most Lateness) []Finding {
	commits := commitsByTimestamp(h, l)
	var findings []Finding
	saw := func(o *Op, key string, at kv.Timestamp, limit time.Duration) {
		v, _ := l.at(key, at)
		start := commits[v.Life.Start]
		if v.Life.TTL == 0 || start == nil || start.Result != Done || o.Call < most.Since ||
			len(findings) >= findingsMax {
			return
		}
		late := time.Duration(o.Call-start.Return) - v.Life.TTL
		if late > limit && (x.Told == nil || x.Told.Verifies(v.Life.Start, v.Life.End().Add(late))) {
			ops := []*Op{start, o}
			findings = append(findings, Finding{Check: "nothing is seen late", Key: key, Ops: ops, Text: fmt.Sprintf(
				"%s was seen %v after the end of its TTL, and the limit is %v", shown(key, v), late, limit)})
		}
	}
	for _, o := range h.Ops {
		if o.Kind == Commit || o.Result != Done || o.Past || !o.Strong && !o.Newest && !o.Present {
			continue
		}
		limit, rows := most.Others, o.Reads
		if o.Kind == Read && (o.Strong || o.Newest) {
			limit = most.ByName
		}
		for _, s := range o.Scanned {
			rows = slices.Concat(rows, s.Rows)
		}
		for _, r := range rows {
			saw(o, r.Key, r.Version, limit)
		}
	}
	for _, at := range slices.Sorted(maps.Keys(commits)) {
		o := commits[at]
		for i := range o.Change.Writes {
			if w := &o.Change.Writes[i]; !o.Expiry && at > l.Complete &&
				(w.Derived() || w.Expect.Kind != kv.ExpectNothing) {
				saw(o, string(w.Key), at-1, most.ByName)
			}
		}
	}
	return findings
}
