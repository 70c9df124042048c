package check

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/kvd-db/kvd/internal/failureorder"
	"github.com/kvd-db/kvd/kv"
)

// Refusals checks the commits that failed because of a stored value. Each must have a place in the
// serial order, between its call and its return, at which its reads are still valid and its write
// fails on the reported value. No write that takes precedence may fail during all that time.
func Refusals(h *History, l *Ledger) []Finding {
	s := &serial{h: h, l: l, sorted: l.Keys()}
	var commits []*Op
	for _, o := range h.Ops {
		if o.Kind == Commit && o.Result == Done {
			commits = append(commits, o)
		}
	}
	for _, o := range h.Ops {
		if o.Kind != Commit || o.Change.Failure == nil {
			continue
		}
		// Real time places the failure after the commits that returned before its call, and before
		// those that were called after its return.
		first, last := o.Change.Start, kv.Timestamp(math.MaxInt64)
		for _, other := range commits {
			if other.Return < o.Call {
				first = max(first, other.Timestamp)
			} else if other.Call > o.Return {
				last = min(last, other.Timestamp-1)
			}
		}
		if l.Complete == 0 || first > l.Complete {
			s.refusal(o, first, last)
		}
	}
	return s.findings
}

// refusal checks a failed commit that must be ordered between two timestamps.
func (s *serial) refusal(o *Op, first, last kv.Timestamp) {
	err, key := o.Change.Failure, string(o.Change.Failure.Key)
	i := slices.IndexFunc(o.Change.Writes, func(w kv.Write) bool { return bytes.Equal(w.Key, err.Key) })
	if i < 0 {
		s.found("refusals are justified", key, fmt.Sprintf("it does not write the key of its error: %v", err), o)
		return
	}
	w := &o.Change.Writes[i]
	valid := min(last, s.readsValidUntil(o))
	explains := func(v Version) bool { return failsWith(w, v) == err.Kind && reports(err, v) }
	if !slices.ContainsFunc(s.l.states(key, first, valid), explains) {
		s.found("refusals are justified", key, fmt.Sprintf(
			"it must follow %d, and its reads are valid until %d, but no state of key %s in between yields: %v",
			uint64(first), uint64(valid), printable(key), err), o)
	}
	for j := range o.Change.Writes {
		other := &o.Change.Writes[j]
		yields := func(v Version) bool {
			kind := failsWith(other, v)
			return kind == 0 || !failureorder.Of(other, &kv.Error{Kind: kind}).Precedes(failureorder.Of(w, err))
		}
		if !slices.ContainsFunc(s.l.states(string(other.Key), first, last), yields) {
			s.found("failures have a precedence", key,
				fmt.Sprintf("it failed on key %s, although key %s takes precedence",
					printable(key), printable(string(other.Key))), o)
		}
	}
}

// readsValidUntil returns the last timestamp at which a commit's reads had not changed.
func (s *serial) readsValidUntil(o *Op) kv.Timestamp {
	changed := kv.Timestamp(math.MaxInt64)
	for _, r := range o.Reads {
		changed = min(changed, s.l.next(r.Key, o.Change.Start))
	}
	for _, x := range o.Scanned {
		i, _ := slices.BinarySearch(s.sorted, string(x.Span.Start))
		for ; i < len(s.sorted) && x.Span.Contains(kv.Key(s.sorted[i])); i++ {
			changed = min(changed, s.l.next(s.sorted[i], o.Change.Start))
		}
	}
	return changed - 1
}

// states returns the versions that a key has at the timestamps from first to last.
func (l *Ledger) states(key string, first, last kv.Timestamp) []Version {
	if first > last {
		return nil
	}
	v, _ := l.at(key, first)
	return append([]Version{v}, l.keys[key][l.upTo(key, first):l.upTo(key, last)]...)
}

// failsWith returns the kind of error with which a write fails on a version, or 0 if it succeeds.
func failsWith(w *kv.Write, before Version) kv.Kind {
	if !holds(w.Expect, before) {
		return kv.Expectation
	}
	if w.Kind != kv.WriteAdd || before.Deleted {
		return 0
	}
	n, err := strconv.ParseInt(before.Value, 10, 64)
	// The second condition detects an overflow in either direction.
	if err != nil || (n+w.Delta < n) != (w.Delta < 0) {
		return kv.Invalid
	}
	return 0
}

// reports returns false if an error describes a version other than v.
func reports(err *kv.Error, v Version) bool {
	if err.Actual == nil {
		return v.Deleted || err.Kind != kv.Expectation
	}
	return !v.Deleted && v.At == err.Actual.Version && v.Value == string(err.Actual.Value)
}
