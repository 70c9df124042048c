package check

import (
	"slices"
	"strconv"

	"github.com/kvd-db/kvd/kv"
)

// Access is one operation's read or write of one key, or both.
type Access struct {
	Client       int
	Call, Return Time
	Unknown      bool // the operation may not have taken effect
	Saw          *Seen
	Write        *kv.Write
	Sum          *int64 // result of an add
	Op           *Op
}

// Accesses splits a history by key. It returns the sorted keys, and each key's accesses in call
// order. If the history is linearizable, so is each key. Refused commits and historical reads add
// no constraints, and are omitted.
func Accesses(h *History) (keys []string, byKey map[string][]Access) {
	byKey = map[string][]Access{}
	add := func(k string, a Access) {
		if byKey[k] == nil {
			keys = append(keys, k)
		}
		byKey[k] = append(byKey[k], a)
	}
	for _, o := range h.Ops {
		if o.Result == Refused || o.Past || o.Result == Unknown && o.Kind != Commit {
			continue
		}
		base := Access{Client: o.Client, Call: o.Call, Return: o.Return, Unknown: o.Result == Unknown, Op: o}
		if base.Unknown {
			base.Return = Never
		}
		for k, a := range accesses(o, base) {
			add(k, a)
		}
	}
	slices.Sort(keys)
	return keys, byKey
}

// accesses yields the keys of one operation, each once.
func accesses(o *Op, base Access) func(yield func(string, Access) bool) {
	return func(yield func(string, Access) bool) {
		for i := range o.Reads {
			a := base
			a.Saw = &o.Reads[i]
			if w, sum := o.writeOf(o.Reads[i].Key); w != nil {
				a.Write = w
				a.Sum = sum
			}
			if !yield(o.Reads[i].Key, a) {
				return
			}
		}
		if o.Change == nil {
			return
		}
		for i := range o.Change.Writes {
			k := string(o.Change.Writes[i].Key)
			if slices.ContainsFunc(o.Reads, func(r Seen) bool { return r.Key == k }) {
				continue
			}
			a := base
			a.Write, a.Sum = o.writeOf(k)
			if !yield(k, a) {
				return
			}
		}
	}
}

// writeOf returns a commit's write to a key and, for an add, the sum in the response.
func (o *Op) writeOf(key string) (*kv.Write, *int64) {
	if o.Change == nil {
		return nil, nil
	}
	adds := 0
	for i := range o.Change.Writes {
		w := &o.Change.Writes[i]
		if string(w.Key) == key {
			if w.Kind == kv.WriteAdd && adds < len(o.Change.Sums) {
				return w, &o.Change.Sums[adds]
			}
			return w, nil
		}
		if w.Kind == kv.WriteAdd {
			adds++
		}
	}
	return nil, nil
}

// cell is the state of one key in the model without timestamps.
type cell struct {
	found bool
	value string
}

// step applies an access to the cell, and reports whether the access is legal in this state. An
// access with an unknown outcome is always legal, and has no effect if its conditions fail.
func (c cell) step(a Access) (next cell, ok bool) {
	if a.Saw != nil && (a.Saw.Found != c.found || c.found && a.Saw.Value != c.value) {
		return c, a.Unknown
	}
	if a.Write == nil {
		return c, true
	}
	before := Version{Value: c.value, Deleted: !c.found}
	// This model has no versions, so it leaves expectations of a version to Serial.
	if e := a.Write.Expect; e.Kind != kv.ExpectVersion && !holds(e, before) {
		return c, a.Unknown
	}
	value, deleted, good := after(*a.Write, before)
	if !good || a.Sum != nil && strconv.FormatInt(*a.Sum, 10) != value {
		return c, a.Unknown
	}
	return cell{found: !deleted, value: value}, true
}
