package load

import (
	"math/rand/v2"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// drainMax is how long an open loop keeps sending its backlog after the measurement ends.
// Operations that remain after that count as not sent.
const drainMax = 5 * time.Second

// schedule generates the start times of an open loop, from the start of the warm-up to the end of
// the measurement. Any idle worker takes the next start time.
type schedule struct {
	start  time.Time
	end    time.Time
	cutoff time.Time
	rate   float64 // operations per second

	mu       sync.Mutex
	taken    int64
	offset   float64    // seconds from start to the next operation
	rand     *rand.Rand // nil: evenly spaced
	lateness *hdrhistogram.Histogram
	waits    int64 // measured operations that a worker took before they were due
}

func newSchedule(start, end time.Time, o Options) *schedule {
	s := &schedule{
		start: start, end: end, cutoff: end.Add(drainMax), rate: o.Rate, lateness: newHistogram(latencyDigits),
	}
	if o.Poisson {
		s.rand = rand.New(rand.NewPCG(o.Seed, 0x5eed))
	}
	return s
}

// take returns the next start time, or false if the schedule has ended.
func (s *schedule) take() (time.Time, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at := s.start.Add(time.Duration(s.offset * float64(time.Second)))
	if !at.Before(s.end) {
		return time.Time{}, false
	}
	s.taken++
	if s.rand == nil {
		s.offset = float64(s.taken) / s.rate // summing small steps would accumulate rounding errors
	} else {
		s.offset += s.rand.ExpFloat64() / s.rate
	}
	return at, true
}

// waited records how late a worker woke up for a scheduled start. This delay is caused by the
// harness and its machine, not by the store.
func (s *schedule) waited(late time.Duration, measured bool) {
	if !measured {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waits++
	_ = s.lateness.RecordValue(clampLatency(late))
}

// leftOver drains the schedule. It returns the number of unsent operations, and how overdue the
// oldest was at the cutoff.
func (s *schedule) leftOver() (n int64, oldest time.Duration) {
	for {
		at, ok := s.take()
		if !ok {
			return n, oldest
		}
		if n == 0 {
			oldest = s.cutoff.Sub(at)
		}
		n++
	}
}
