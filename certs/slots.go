package certs

import (
	"container/list"
	"net"
	"os"
	"sync"
	"time"
)

// slots bound how many handshakes compute at once. Those that have begun go first, then the newest: clients give up after a
// second and try again, so in a crowd a fair queue would serve only those who have left.
type slots struct {
	mu             sync.Mutex
	free           int
	started, fresh list.List // a channel for each that waits; it is closed to hand a slot over
}

// acquire waits for a slot until the deadline, or until ended is closed.
func (s *slots) acquire(started bool, deadline time.Time, ended <-chan struct{}) (err error) {
	s.mu.Lock()
	if s.free > 0 {
		s.free--
		s.mu.Unlock()
		return nil
	}
	queue, granted := &s.fresh, make(chan struct{})
	if started {
		queue = &s.started
	}
	place := queue.PushFront(granted)
	s.mu.Unlock()
	select {
	case <-granted:
		return nil
	case <-ended:
		err = net.ErrClosed
	case <-time.After(time.Until(deadline)):
		err = os.ErrDeadlineExceeded
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-granted: // meanwhile
		return nil
	default:
		queue.Remove(place)
		return err
	}
}

func (s *slots) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, queue := range []*list.List{&s.started, &s.fresh} {
		if next := queue.Front(); next != nil {
			close(queue.Remove(next).(chan struct{}))
			return
		}
	}
	s.free++
}
