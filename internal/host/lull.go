package host

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/resource/cadence"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

const (
	// lullMax is the longest pause of a periodic check, and so bounds the time until an idle node
	// notices that another program has filled its disk.
	lullMax = 500 * time.Millisecond
	// portlessLullMax replaces lullMax on a node without a port, since no peer depends on its
	// heartbeats and measurements.
	portlessLullMax = 2 * time.Second
	// lullTick is the tick interval of such a node's idle loop. The core takes a gap of 200 ms for a
	// pause.
	lullTick = 125 * time.Millisecond
)

// lull pauses periodic checks while no data is written, because wakeups are most of the cost of an
// idle node. The zero value is ready to use.
type lull struct {
	portless bool
	writes   atomic.Uint64 // log writes that held data

	mu     sync.Mutex
	resume chan struct{} // closed at the next write; nil if nothing has waited since the last one
}

// wrote resumes the checks after a log write, unless it is the core's, which writes even when idle.
func (l *lull) wrote(appends []*replication.Append) {
	if !slices.ContainsFunc(appends, func(a *replication.Append) bool { return a.Partition() != kv.SystemPartition }) {
		return
	}
	l.writes.Add(1)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.resume != nil {
		close(l.resume)
		l.resume = nil
	}
}

// nextWrite returns a channel that is closed at the next write of data.
func (l *lull) nextWrite() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.resume == nil {
		l.resume = make(chan struct{})
	}
	return l.resume
}

func (l *lull) longest() time.Duration {
	if l.portless {
		return portlessLullMax
	}
	return lullMax
}

// wait blocks until the next run of a check that has the given period while data is written. It
// returns false if done is closed first.
func (l *lull) wait(done <-chan struct{}, period time.Duration) bool {
	return cadence.WaitFor(done, l.nextWrite(), period, l.longest())
}
