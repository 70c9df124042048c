package sim

import (
	"iter"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/lifecycle"
)

// hostTask implements lifecycle.Task as a coroutine of a host. Only the scheduler resumes a task, so one
// never runs inside another.
type hostTask struct {
	h        *host
	yield    func(struct{}) bool
	next     func() (struct{}, bool)
	unwind   func()
	children []*hostTask
	stopped  bool

	interrupt func() // ends the current wait if the task is stopped; nil if that wait must complete
	woken     func() // ends the current wait at a Wake; nil unless the task is in Wait
}

// hostEnded is the panic that unwinds a task, because no code runs after a crash.
type hostEnded struct{}

// spawn starts a task in a later event.
func (h *host) spawn(code func(*hostTask)) *hostTask {
	t := &hostTask{h: h}
	if h.dead {
		return t
	}
	t.next, t.unwind = iter.Pull(func(yield func(struct{}) bool) {
		defer func() {
			if r := recover(); r != nil && r != (hostEnded{}) {
				h.w.violate("no panics", "", "%v\n%s", r, stack())
			}
		}()
		t.yield = yield
		code(t)
	})
	h.tasks = append(h.tasks, t)
	h.later(0, t.step)
	return t
}

// step runs the task until it waits or ends.
func (t *hostTask) step() {
	if _, more := t.next(); !more {
		t.h.tasks = slices.DeleteFunc(t.h.tasks, func(o *hostTask) bool { return o == t })
	}
}

// await suspends the task until the first call of the function that begin receives. If the wait is
// interruptible, stopping the task ends it too.
func (t *hostTask) await(interruptible bool, begin func(done func())) {
	if t.h.dead {
		panic(hostEnded{})
	}
	if interruptible && t.stopped {
		return
	}
	over := false
	done := func() {
		if !over {
			over = true
			t.interrupt = nil
			t.woken = nil
			t.h.later(0, t.step)
		}
	}
	if interruptible {
		t.interrupt = done
	}
	begin(done)
	if !t.yield(struct{}{}) {
		panic(hostEnded{})
	}
}

// stop makes the sleeps and calls of the task and its children fail.
func (t *hostTask) stop() {
	t.stopped = true
	if t.interrupt != nil {
		t.interrupt()
	}
	for _, child := range t.children {
		child.stop()
	}
}

// work waits for d, even if the task is stopped.
func (t *hostTask) work(d ns) { t.await(false, func(done func()) { t.h.w.after(d, done) }) }

// after calls do once d has passed on the machine's clock. Rounding must not make a timer fire early.
func (t *hostTask) after(d time.Duration, do func()) { t.h.w.after(t.h.m.clock.span(ns(d))+us, do) }

// Stopped implements lifecycle.Task.
func (t *hostTask) Stopped() bool { return t.stopped }

// Sleep implements lifecycle.Task.
func (t *hostTask) Sleep(d time.Duration) bool {
	t.await(true, func(done func()) { t.after(d, done) })
	return !t.stopped
}

// Wait implements lifecycle.Task.
func (t *hostTask) Wait(d time.Duration) bool {
	t.await(true, func(done func()) {
		t.woken = done
		t.after(d, done)
	})
	return !t.stopped
}

// Parallel implements lifecycle.Task.
func (t *hostTask) Parallel(tasks ...func(lifecycle.Task) bool) {
	left := len(tasks)
	if left == 0 {
		return
	}
	t.await(false, func(done func()) {
		for _, i := range t.h.w.rng.Perm(len(tasks)) {
			child := t.h.spawn(func(child *hostTask) {
				if tasks[i](child) {
					for _, other := range t.children {
						other.stop()
					}
				}
				left--
				if left == 0 {
					done()
				}
			})
			child.stopped = t.stopped
			t.children = append(t.children, child)
		}
	})
	t.children = nil
}
