package host

import (
	"slices"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

const (
	// lullMax is the longest pause of a periodic check, and so bounds the time until an idle node
	// notices that its disk is stalled or has space again.
	lullMax = 2 * time.Second
	// lullTick is the tick interval of an idle loop. The core takes a gap of 200 ms for a pause.
	lullTick = 125 * time.Millisecond
)

// lull pauses periodic checks while no data is written, because wakeups are most of the cost of an
// idle node. Only a node without a port has one, since no peer depends on its heartbeats and
// measurements. A nil lull never pauses.
type lull struct {
	mu     sync.Mutex
	resume chan struct{} // closed at the next write; nil if nothing has waited since the last one
}

// wrote resumes the checks after a log write, unless it is the core's, which writes even when idle.
func (l *lull) wrote(appends []*replication.Append) {
	if l == nil || !slices.ContainsFunc(appends, func(a *replication.Append) bool { return a.Partition() != kv.SystemPartition }) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.resume != nil {
		close(l.resume)
		l.resume = nil
	}
}

// wait returns after the next write of data, when done is closed, or after lullMax.
func (l *lull) wait(done <-chan struct{}) {
	if l == nil {
		return
	}
	l.mu.Lock()
	if l.resume == nil {
		l.resume = make(chan struct{})
	}
	resume := l.resume
	l.mu.Unlock()
	select {
	case <-resume:
	case <-done:
	case <-time.After(lullMax):
	}
}
