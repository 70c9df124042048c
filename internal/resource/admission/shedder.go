package admission

import (
	"context"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/resource/overload"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/kv"
)

const (
	// probeEvery is the least interval between two measurements of the run queue.
	probeEvery = 2 * time.Millisecond
	// runQueueWaits is about how often a call waits for a CPU on its way through a node.
	runQueueWaits = 8
	// lateLasts is how long a late call counts as evidence that the run queue is too long. A long queue
	// alone is also normal for a CPU quota, or for many clients that each wait for their last call.
	lateLasts = 5 * time.Second
)

var processStart = time.Now()

// Shedder refuses calls of gRPC and HTTP as soon as their headers are read, while calls wait too long in
// sockets or for a CPU (rule M13). Most of their cost comes before a partition could refuse them. A nil
// Shedder refuses nothing.
type Shedder struct {
	refused func(*kv.Error)

	// The times are since processStart.
	probing    atomic.Bool
	probeBegan atomic.Int64
	lateUntil atomic.Int64 // lateLasts after the last call that took half of its time
}

// NewShedder returns a Shedder that reports each refusal to refused.
func NewShedder(refused func(*kv.Error)) *Shedder { return &Shedder{refused: refused} }

// ErrShed is the refusal of a Shedder. It is a constant, so that a port can encode it in advance.
var ErrShed = kv.Errorf(kv.Unavailable, "this node is overloaded: its calls wait too long for a CPU").
	WithRetryAfter(2 * kv.RetryAfterMax)

// Sheds reports whether a call that starts new work must be refused with ErrShed. It never blocks.
func (s *Shedder) Sheds(ctx context.Context) bool {
	if s == nil {
		return false
	}
	now := time.Now()
	// A very short timeout would be exceeded by the scheduling of an idle node.
	waitMax := max(overload.WaitMax(timeoutOf(ctx, now)), runQueueWaits*probeEvery)
	if mux.Backlog(clientOf(ctx)) > waitMax || runQueueWaits*s.runQueueWait(now.Sub(processStart)) > waitMax {
		s.refused(ErrShed)
		return true
	}
	return false
}

func timeoutOf(ctx context.Context, now time.Time) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return deadline.Sub(now)
	}
	return kv.RequestTimeoutDefault
}

// callEnded is called with the context of a unary call, and the time at which its handler began.
func (s *Shedder) callEnded(ctx context.Context, began time.Time) {
	if s != nil && time.Since(began) > timeoutOf(ctx, began)/2 {
		s.lateUntil.Store(int64(time.Since(processStart) + lateLasts))
	}
}

// runQueueWait returns how long the current probe has waited for a CPU, or 0 if no calls are late. The
// calls themselves start the probes, so an idle node has none.
func (s *Shedder) runQueueWait(now time.Duration) time.Duration {
	if now > time.Duration(s.lateUntil.Load()) {
		return 0
	}
	probing, wait := s.probing.Load(), now-time.Duration(s.probeBegan.Load())
	if probing {
		return wait
	}
	if wait >= probeEvery {
		s.probeBegan.Store(int64(now))
		if s.probing.CompareAndSwap(false, true) {
			go s.probe()
		}
	}
	return 0
}

func (s *Shedder) probe() {
	runtime.Gosched() // a new goroutine runs next, and only now joins the end of the queue
	s.probing.Store(false)
}
