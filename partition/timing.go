package partition

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/view"
)

// waitTimer is like newTimer, for a request that has to wait. With Options.TimeAll it returns a
// timer even if the client did not request timing.
func (s *services) waitTimer(requested bool) *view.Timer {
	t := s.newTimer(requested || s.opts.TimeAll)
	if t != nil {
		t.Unasked = !requested
	}
	return t
}

// timeIfWaiting starts a timer for a newly admitted read that has to wait. Most reads are served in
// the event-loop iteration that admits them and need no timer.
func (r *read) timeIfWaiting() {
	if r.task.Timer == nil && r.ticket.Work != nil {
		r.task.Timer = r.in.waitTimer(false)
	}
}

// addTiming returns the error that ends a commit, with the time spent so far attached.
func (c *commit) addTiming(err *kv.Error) *kv.Error {
	t := c.timer
	if t == nil {
		return err
	}
	switch {
	case c.phase == phaseAwaitingTimestamp:
		t.End(c.in.sink.Now(), view.AwaitingTimestamp)
	case c.task == nil && (c.coordination == nil || !c.coordination.waits()):
		t.End(c.in.sink.Now(), view.Waiting)
	}
	timed := *err
	timed.Timing = t.Timing()
	return &timed
}

// addTiming attaches the time spent so far to the error that ends a read.
func (r *read) addTiming(err *kv.Error) *kv.Error {
	s := view.Waiting
	if r.awaitingTimestamp {
		s = view.AwaitingTimestamp
	}
	r.task.Timer.End(r.in.sink.Now(), s)
	err.Timing = r.task.Timer.Timing()
	return err
}
