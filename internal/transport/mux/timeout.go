package mux

import (
	"sync"
	"time"
)

// Timeouts for the gRPC servers behind a Listener. They are fixed, so they are long enough for a
// CPU-starved client. The connection limits bound the resources that stalled clients can hold.
const (
	// PrefaceTimeout is how long a client may take to finish its HTTP/2 preface. gRPC's clients
	// give up after 20 s, so the node is never the first to do so.
	PrefaceTimeout = 30 * time.Second
	// ClientSilenceMax is how long a client may leave a ping or data unacknowledged. It is the
	// default of gRPC and of etcd.
	ClientSilenceMax = 20 * time.Second
)

const (
	// A timeout is extended by delayFactor times the longest recent delay, up to timeoutMax. During
	// a connection storm the delays grow steadily, so the timeout stays ahead of the last
	// connection in the queue.
	delayFactor = 4
	timeoutMax  = time.Minute
	// delayWindow is the minimum time for which a delay is remembered. The maximum is twice as
	// long.
	delayWindow = 30 * time.Second
)

// delays tracks how long recent connections took to set up, whether the node or the client was the
// cause. A connection that never makes progress is not recorded.
type delays struct {
	mu                sync.Mutex
	since             time.Time     // start of the current window
	current, previous time.Duration // the longest delay of each window
}

// observe records a delay and returns the longest recent one.
func (d *delays) observe(delay time.Duration) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch age := time.Since(d.since); {
	case age >= 2*delayWindow:
		d.since = time.Now()
		d.current = 0
		d.previous = 0
	case age >= delayWindow:
		d.since = d.since.Add(delayWindow)
		d.previous = d.current
		d.current = 0
	}
	d.current = max(d.current, delay)
	return max(d.current, d.previous)
}

// after returns a timeout that calls expired once base has passed, plus an extension for the recent
// delays at that time.
func (d *delays) after(base time.Duration, expired func()) *timeout {
	t := &timeout{delays: d, expired: expired}
	t.restart(base)
	return t
}

// timeout is a timer whose duration is decided when it is about to expire.
type timeout struct {
	delays  *delays
	expired func()

	mu         sync.Mutex
	timer      *time.Timer // nil once stopped or expired
	base       time.Duration
	began, due time.Time
}

func (t *timeout) restart(base time.Duration) {
	t.stop()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.base = base
	t.began = time.Now()
	t.due = t.began.Add(base)
	t.timer = time.AfterFunc(base, t.fire)
}

func (t *timeout) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer != nil {
		t.timer.Stop()
		t.timer = nil
	}
}

func (t *timeout) fire() {
	over := t.isOver()
	if over {
		t.expired()
	}
}

// isOver reports whether the timeout has expired, and rearms the timer if not. A timer that fires
// late counts as a delay: the process was not running, and the awaited bytes may already be in the
// socket.
func (t *timeout) isOver() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer == nil {
		return false
	}
	longest := t.delays.observe(time.Since(t.due))
	t.due = t.began.Add(min(t.base+delayFactor*longest, timeoutMax))
	if left := time.Until(t.due); left > 0 {
		t.timer.Reset(left)
		return false
	}
	t.timer = nil
	return true
}
