package load

import (
	"cmp"
	"math"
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
	cutoff time.Time
	rate   float64 // operations per second

	mu       sync.Mutex
	window   window // ends early if the operations are used up
	left     int64  // measured operations that may still be taken
	taken    int64
	offset   float64    // seconds from start to the next operation
	rand     *rand.Rand // nil: evenly spaced
	lateness *hdrhistogram.Histogram
	waits    int64 // measured operations that a worker took before they were due
}

func newSchedule(start time.Time, w window, o Options) *schedule {
	s := &schedule{
		start: start, window: w, cutoff: w.end.Add(drainMax), rate: o.Rate,
		left: cmp.Or(int64(o.Operations), math.MaxInt64), lateness: newHistogram(latencyDigits),
	}
	if o.Poisson {
		s.rand = rand.New(rand.NewPCG(o.Seed, 0x5eed))
	}
	return s
}

// take returns the next start time, or false if the schedule has ended. It drops what is left of
// the warm-up once that is over, because its backlog would be sent at the expense of the measurement.
func (s *schedule) take(now time.Time) (time.Time, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next().Before(s.window.start) && now.After(s.window.start) {
		s.taken = int64(math.Ceil(s.window.start.Sub(s.start).Seconds() * s.rate))
		s.offset = float64(s.taken) / s.rate
	}
	at := s.next()
	if !at.Before(s.window.end) {
		return time.Time{}, false
	}
	s.taken++
	if s.rand == nil {
		s.offset = float64(s.taken) / s.rate // summing small steps would accumulate rounding errors
	} else {
		s.offset += s.rand.ExpFloat64() / s.rate
	}
	if s.window.covers(at) {
		s.left--
	}
	if s.left == 0 {
		s.window.end = s.next()
	}
	return at, true
}

// next returns the start time of the next operation, or else the end of the schedule.
func (s *schedule) next() time.Time {
	if s.offset >= s.window.end.Sub(s.start).Seconds() {
		return s.window.end
	}
	return s.start.Add(time.Duration(math.Round(s.offset * float64(time.Second))))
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

// leftOver drains the schedule after the workers have stopped. It returns the number of measured
// operations that were due by then but not sent, and how overdue the oldest was.
func (s *schedule) leftOver(stopped time.Time) (n int64, oldest time.Duration) {
	for {
		at, ok := s.take(stopped)
		if !ok || !at.Before(stopped) {
			return n, oldest
		}
		if s.window.start.After(at) {
			continue
		}
		if n == 0 {
			oldest = stopped.Sub(at)
		}
		n++
	}
}
