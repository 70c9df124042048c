package view

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Timer measures how one request spends its time. A nil Timer is valid and measures nothing. Its
// resolution is one event-loop iteration, so work within an iteration takes zero time.
type Timer struct {
	Admitted kv.Instant
	since    kv.Instant // start of the current wait
	Spent    kv.Timing
	Unasked  bool // the client did not request timing; measured in case the request is slow
}

// stage is a category of waiting time.
type stage uint8

const (
	Waiting           stage = iota // waiting for latches, locks or in-flight writes
	AwaitingTimestamp              // waiting for a timestamp
	AwaitingConsensus              // waiting for consensus
)

func NewTimer(now kv.Instant, node kv.NodeID) *Timer {
	return &Timer{Admitted: now, since: now, Spent: kv.Timing{Node: node}}
}

// Begin starts a new interval and discards the time since the previous one.
func (t *Timer) Begin(now kv.Instant) {
	if t != nil {
		t.since = now
	}
}

// End attributes the time since the last Begin or End to stage s.
func (t *Timer) End(now kv.Instant, s stage) {
	if t == nil {
		return
	}
	d := time.Duration(now - t.since)
	t.since = now
	switch s {
	case Waiting:
		t.Spent.LockWait += d
	case AwaitingTimestamp:
		t.Spent.Draw += d
	case AwaitingConsensus:
		t.Spent.Consensus += d
	}
}

// Read adds the duration of an evaluation to the storage time and starts a new interval.
func (t *Timer) Read(now kv.Instant, r *Result) {
	if t != nil {
		t.Spent.Storage += r.Took
		t.Begin(now)
	}
}

// Again returns a copy of t that continues measuring. Use it after t's timing has been reported,
// because t must not change from then on.
func (t *Timer) Again(now kv.Instant) *Timer {
	if t == nil {
		return nil
	}
	next := *t
	next.Begin(now)
	return &next
}

// Timing returns the timing to include in a response. The result aliases the timer, which must not
// change afterwards.
func (t *Timer) Timing() *kv.Timing {
	if t == nil {
		return nil
	}
	return &t.Spent
}

// Timed reports whether the caller should measure the duration of Execute and store it in
// Result.Took.
func (t *Task) Timed() bool { return t.Timer != nil }

// Time starts timing the rest of the task, unless it is already timed.
func (t *Task) Time() {
	if t.Timer == nil {
		t.Timer = &Timer{Unasked: true}
	}
}

// Waited adds the time that a follower read spent waiting for responses from anchors.
func (t *Task) Waited(d time.Duration) {
	if t.Timer != nil {
		t.Timer.Spent.LockWait += d
	}
}

// Proven adds the time spent waiting for a confirmation of leadership.
func (t *Task) Proven(d time.Duration) {
	if t.Timer != nil {
		t.Timer.Spent.Consensus += d
	}
}

// Tell attaches the task's timing to the response or error in r.
func (t *Task) Tell(r *Result) {
	switch {
	case t.Timer == nil:
	case r.Err != nil:
		r.Err = t.Refuse(r.Err, r)
	case r.Response != nil:
		r.Response.Timing = t.timing(r)
	}
}

// Refuse returns err with the task's timing attached. r, if not nil, is a result that was read but
// must not be returned; only its duration is used.
func (t *Task) Refuse(err *kv.Error, r *Result) *kv.Error {
	if t.Timer == nil {
		return err
	}
	e := *err
	e.Timing = t.timing(r)
	return &e
}

func (t *Task) timing(r *Result) *kv.Timing {
	spent := t.Timer.Spent
	if r != nil {
		spent.Storage += r.Took
	}
	return &spent
}
