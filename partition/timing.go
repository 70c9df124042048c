package partition

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/view"
)

// waitTimer is newTimer for what has to wait: with Options.TimeAll there is one in any case.
func (s *services) waitTimer(asked bool) *view.Timer {
	t := s.newTimer(asked || s.opts.TimeAll)
	if t != nil {
		t.Unasked = !asked
	}
	return t
}

// timeIfWaiting is called in the turn that admits a read. Most are served in it, and need no timer.
func (r *read) timeIfWaiting() {
	if r.task.Timer == nil && r.ticket.Work != nil {
		r.task.Timer = r.in.waitTimer(false)
	}
}

// refused puts into the error that ends a commit what that has waited for by now.
func (c *commit) addTiming(err *kv.Error) *kv.Error {
	t := c.timer
	if t == nil {
		return err
	}
	switch {
	case c.phase == phaseDrawing:
		t.End(c.in.sink.Now(), view.Drawing)
	case c.task == nil && (c.coordination == nil || !c.coordination.waits()):
		t.End(c.in.sink.Now(), view.Waiting)
	}
	told := *err
	told.Timing = t.Timing()
	return &told
}

// refused puts into the error that ends a read what that has waited for by now.
func (r *read) addTiming(err *kv.Error) *kv.Error {
	s := view.Waiting
	if r.drawing {
		s = view.Drawing
	}
	r.task.Timer.End(r.in.sink.Now(), s)
	err.Timing = r.task.Timer.Timing()
	return err
}
