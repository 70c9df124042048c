package router

import "sync"

// Meter accumulates statistics over the calls of one operation. The zero value is ready to use, and
// calls with a nil Meter record nothing.
type Meter struct {
	mu    sync.Mutex
	sends int
	trace *[]RPC
}

// NewMeter returns a Meter that also appends every attempt to trace, unless trace is nil. The trace
// may be read once all calls have finished.
func NewMeter(trace *[]RPC) *Meter { return &Meter{trace: trace} }

// Sends returns the number of attempts sent.
func (m *Meter) Sends() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.sends
}

func (m *Meter) add(sends int) {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sends += sends
}

// traces reports whether the meter records individual attempts.
func (m *Meter) traces() bool { return m != nil && m.trace != nil }

func (m *Meter) note(i RPC) {
	m.mu.Lock()
	defer m.mu.Unlock()
	*m.trace = append(*m.trace, i)
}
