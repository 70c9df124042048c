package check

import (
	"fmt"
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
	commits := map[kv.TxID]*Op{}
	for _, o := range h.Ops {
		if o.Kind == Commit {
			commits[o.ID] = o
		}
	}
	for _, key := range l.Keys() {
		versions := l.Versions(key)
		for i := 1; i < len(versions); i++ {
			v, before := versions[i], versions[i-1]
			life, put, removal := x.Lives[before.Value], commits[before.ID], commits[v.ID]
			if !x.Removals[v.ID] || before.Deleted || life == nil || life.Lease != 0 ||
				put == nil || removal.Result != Done {
				continue
			}
			lived := time.Duration(removal.Return - put.Call)
			for _, s := range x.Shifts {
				if s.Outage && put.Call <= s.At && s.At < removal.Return {
					lived += time.Duration(s.By)
				}
			}
			if lived < life.TTL {
				return []Finding{{Check: "nothing expires early in true time", Key: key, Text: fmt.Sprintf(
					"%s=%q was written to live for %v, and removed after %v", printable(key),
					before.Value, life.TTL, lived)}}
			}
		}
	}
	return nil
}
