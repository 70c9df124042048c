package mvcc

import (
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// metricsReader reads Pebble's metrics without blocking on a full disk. Pebble's Metrics waits for
// a manifest write in progress, which may wait for space indefinitely. In that case metricsReader
// returns the previous metrics. At most one read is in progress at a time.
type metricsReader struct {
	mu    sync.Mutex
	last  *pebble.Metrics // initialized by Open
	done  chan struct{}   // closed when the current read completes; nil if there is none
	ended bool            // Pebble may be closed, so callers get the last metrics
}

// newest returns the current metrics, or the previous metrics if a flush fails while it waits.
func (l *metricsReader) newest(e *Engine) *pebble.Metrics {
	if e.opts.Deterministic {
		return e.db.Metrics()
	}
	failed := e.health.nextFailure()
	select {
	case <-l.begin(e):
	case <-failed:
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last
}

// begin starts reading Pebble's metrics in the background, unless a read is already in progress.
func (l *metricsReader) begin(e *Engine) (done <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.done == nil {
		l.done = make(chan struct{})
		if l.ended {
			close(l.done)
		} else {
			go l.read(e, l.done)
		}
	}
	return l.done
}

func (l *metricsReader) read(e *Engine, done chan struct{}) {
	m := e.db.Metrics()
	e.growth.observe(m)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last = m
	l.done = nil
	close(done)
}

// end waits for the read in progress, if any. It must be called before Pebble is closed.
func (l *metricsReader) end() {
	l.mu.Lock()
	done := l.done
	l.ended = true
	l.mu.Unlock()
	if done != nil {
		<-done
	}
}
