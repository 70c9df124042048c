package lifecycle

import "time"

// forever is a timeout that never ends, and that can still be added to a time.
const forever = 100 * 365 * 24 * time.Hour

// beside adapts a task for Task.Parallel whose end leaves the others running.
func beside(task func(Task)) func(Task) bool {
	return func(t Task) bool {
		task(t)
		return false
	}
}

// await waits until a condition holds, the timeout has passed or the task is stopped, and reports
// whether the condition holds. Whoever makes it true must call Machine.Wake.
func (p *Process) await(t Task, timeout time.Duration, holds func() bool) bool {
	const waitMax = time.Hour // keeps the timers of a drifting clock from overflowing
	for end := p.Machine.Now() + timeout; !holds(); {
		left := end - p.Machine.Now()
		if left <= 0 || !t.Wait(min(left, waitMax)) {
			return false
		}
	}
	return true
}

// untilTick returns the time until the next multiple of period. Periodic tasks use it to share their
// wake-ups, as in package cadence.
func (p *Process) untilTick(period time.Duration) time.Duration {
	return period - p.Machine.Now()%period
}

// throttle limits a log message to one per logEvery.
type throttle struct{ next time.Duration }

func (l *throttle) due(now time.Duration) bool {
	if now < l.next {
		return false
	}
	l.next = now + logEvery
	return true
}
