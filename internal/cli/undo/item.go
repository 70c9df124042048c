package undo

import (
	"bytes"

	"github.com/kvd-db/kvd/kv"
)

// item is a key that changed in the interval.
type item struct {
	key      kv.Key
	last     version // the state at the end of the interval; with AllChanges, without its value
	old      version // the state to return to
	oldUntil Point   // the last Point at which the key had that state
	life     kv.Remaining

	// overwritten is set if AllChanges must replace a value that the interval wrote.
	overwritten bool
	// The next three fields are unused with AllChanges.
	firstDeletes bool // the first change is a deletion, possibly of an absent key
	deletions    int  // the number of values that the interval deleted
	rewrites     int  // the number of writes in the interval after its last deletion

	later    int     // rewrites, plus the number of writes after the interval
	newest   version // the newest of those, without its value
	reverted bool    // it wrote the old state
}

func (x *item) size() int { return len(x.key) + len(x.old.value) + len(x.last.value) }

// record adds the key's next change in the interval. It copies the value, which would keep its whole
// page in memory.
func (x *item) record(v version, allChanges bool) {
	first := x.last.at == 0
	if first {
		x.oldUntil = v.at - 1
	}
	if allChanges {
		x.last = version{at: v.at, exists: v.exists}
		x.overwritten = v.exists
		return
	}
	switch {
	case v.exists:
		x.rewrites++
	case first:
		x.firstDeletes = true
	case x.last.exists:
		x.old = x.last
		x.oldUntil = v.at - 1
		x.deletions++
		x.rewrites = 0
	}
	v.key = x.key
	v.value = bytes.Clone(v.value)
	x.last = v
}

// recordBefore adds the value that the key had before the interval. It is called only if there was
// one, which proves that a first deletion removed a value. A value that the interval deleted later
// takes precedence as the state to return to.
func (x *item) recordBefore(v version) {
	if x.firstDeletes {
		x.deletions++
	}
	if !x.old.exists {
		x.old = v
	}
}

// recordLater adds n writes that the undo must not replace, of which v is the newest.
func (x *item) recordLater(n int, v version) {
	x.later += n
	x.newest = version{at: v.at, exists: v.exists}
	x.reverted = v.exists == x.old.exists && v.life == x.old.life && bytes.Equal(v.value, x.old.value)
}

// restores reports whether the undo writes the old value, as opposed to deleting the key.
func (x *item) restores() bool { return x.old.exists && !x.life.Over }

// lapsed reports whether the old value has expired, and the interval left no value to replace.
func (x *item) lapsed() bool { return x.life.Over && !x.overwritten }

// unleased reports whether only the end of its lease keeps the old value from returning.
func (x *item) unleased() bool {
	elapsed := x.life.End != 0 && x.life.Left == 0
	return x.life.Over && !elapsed
}

// outcome returns the result for the key. A deletion that stays unreverted, because of an ended
// lease or because the key was deleted several times, overrides any outcome that needs no check.
func (x *item) outcome() Outcome {
	o := x.outcomeOfOld()
	switch {
	case o.NeedsCheck() || !x.unleased():
	case o == Removed:
		o = RemovedUnleased
	default:
		o = Unleased
	}
	if x.deletions > 1 && !o.NeedsCheck() {
		return Repeated
	}
	return o
}

// outcomeOfOld ignores the values that the interval deleted before x.old.
func (x *item) outcomeOfOld() Outcome {
	gone := x.life.Over && x.later > 0 && !x.newest.exists
	switch {
	case x.lapsed():
		return Expired
	case x.later == 1 && (x.reverted || gone):
		return Done
	case gone:
		return Expired
	case x.rewrites > 0:
		return Recreated
	case x.later > 0:
		return Skipped
	case x.restores():
		return Restored
	}
	return Removed
}
