package partition

import (
	"github.com/kvd-db/kvd/internal/failureorder"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/view"
)

// A check is a condition on a key that the commit need not write. It is latched and locked like a
// read, and evaluated like the condition of a write (rule C11).

// evaluateChecks evaluates the checks whose keys have pending versions, and adds the other keys to ev.
func (in *intents) evaluateChecks(x *intent, ev *view.Evaluation) {
	x.evaluation.unmet = nil
	x.evaluation.unread = nil
	for _, m := range x.req.Reads {
		if !m.IsCheck() {
			continue
		}
		if p, ok := in.table.Newest(m.Key); ok {
			x.evaluateCheck(m, new(pendingVersion(p)))
		} else {
			x.evaluation.unread = append(x.evaluation.unread, m)
			ev.Newest = append(ev.Newest, m.Key)
		}
	}
}

// evaluateUnread evaluates the checks whose versions are the last of found, and returns the others.
func (x *intent) evaluateUnread(found []view.FoundVersion) []view.FoundVersion {
	others := len(found) - len(x.evaluation.unread)
	for i, m := range x.evaluation.unread {
		x.evaluateCheck(m, &found[others+i])
	}
	return found[:others]
}

// evaluateCheck records the failure of a check, unless that of another takes precedence.
func (x *intent) evaluateCheck(m kv.ReadMark, v *view.FoundVersion) {
	x.noteExpiry(m.Key, v)
	rank := failureorder.OfCheck(m)
	if first := x.evaluation.unmet; first != nil && !rank.Precedes(first.rank) {
		return
	}
	if err := unmet(m.Key, m.Expect, v); err != nil {
		x.evaluation.unmet = &failure{rank, err}
	}
}

// unmet returns the error for a condition that v, the newest version of key, does not meet, or nil.
func unmet(key kv.Key, want *kv.Expect, v *view.FoundVersion) *kv.Error {
	row := kv.Row{Key: key, Value: v.Value, Version: v.Timestamp}
	switch {
	case !v.Present() && !want.Holds(nil):
		return kv.Unmet(key, nil)
	case v.Present() && !want.Holds(&row):
		return kv.Unmet(key, new(row))
	}
	return nil
}
