package view

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Timer measures where the time of one request goes. A nil one, that of a request whose asker does not
// want to know, measures nothing. It knows the instants of turns: what is done within one takes no time.
type Timer struct {
	Admitted kv.Instant
	since    kv.Instant // when what it waits for now began
	Spent    kv.Timing
	Unasked  bool // it is for the node, in case the request is slow
}

// stage is what a request waits for.
type stage uint8

const (
	Waiting  stage = iota // for latches, locks, writes under way
	Drawing               // for its timestamp
	Agreeing              // for the log
)

func NewTimer(now kv.Instant, node kv.NodeID) *Timer {
	return &Timer{Admitted: now, since: now, Spent: kv.Timing{Node: node}}
}

// Begin: what was waited for until now counts as nothing.
func (t *Timer) Begin(now kv.Instant) {
	if t != nil {
		t.since = now
	}
}

// End counts what has passed since the last begin or end.
func (t *Timer) End(now kv.Instant, s stage) {
	if t == nil {
		return
	}
	d := time.Duration(now - t.since)
	t.since = now
	switch s {
	case Waiting:
		t.Spent.LockWait += d
	case Drawing:
		t.Spent.Draw += d
	case Agreeing:
		t.Spent.Consensus += d
	}
}

// Read counts what an evaluation took.
func (t *Timer) Read(now kv.Instant, r *Result) {
	if t != nil {
		t.Spent.Storage += r.Took
		t.Begin(now)
	}
}

// Again is a timer that goes on from one whose timing was told, and must not change any more.
func (t *Timer) Again(now kv.Instant) *Timer {
	if t == nil {
		return nil
	}
	next := *t
	next.Begin(now)
	return &next
}

// Timing is what an answer tells. It must not change any more.
func (t *Timer) Timing() *kv.Timing {
	if t == nil {
		return nil
	}
	return &t.Spent
}

// Timed reports whether the time that Execute takes is asked for: Result.Took.
func (t *Task) Timed() bool { return t.Timer != nil }

// Time measures what is left of a task, unless all of it is measured.
func (t *Task) Time() {
	if t.Timer == nil {
		t.Timer = &Timer{Unasked: true}
	}
}

// Waited counts what passed at a replica that does not lead until anchors had answered.
func (t *Task) Waited(d time.Duration) {
	if t.Timer != nil {
		t.Timer.Spent.LockWait += d
	}
}

// Proven counts what passed until a proof of leadership was there.
func (t *Task) Proven(d time.Duration) {
	if t.Timer != nil {
		t.Timer.Spent.Consensus += d
	}
}

// Tell puts the timing into the answer to a read, or its refusal.
func (t *Task) Tell(r *Result) {
	switch {
	case t.Timer == nil:
	case r.Err != nil:
		r.Err = t.Refuse(r.Err, r)
	case r.Response != nil:
		r.Response.Timing = t.told(r)
	}
}

// Refuse is an error with the timing of a read that it ends; r, if there is one, was found and may not be told.
func (t *Task) Refuse(err *kv.Error, r *Result) *kv.Error {
	if t.Timer == nil {
		return err
	}
	e := *err
	e.Timing = t.told(r)
	return &e
}

func (t *Task) told(r *Result) *kv.Timing {
	told := t.Timer.Spent
	if r != nil {
		told.Storage += r.Took
	}
	return &told
}
