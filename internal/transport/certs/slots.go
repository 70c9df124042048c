package certs

import (
	"container/list"
	"net"
	"os"
	"sync"
	"time"
)

// slots limits the number of handshakes that compute concurrently. Handshakes that have already
// started have priority, followed by the newest ones. Clients time out and retry, so under overload
// a FIFO queue would serve only clients that have already given up.
type slots struct {
	mu             sync.Mutex
	free           int
	started, fresh list.List // one channel per waiter, closed to grant it a slot
}

// acquire waits for a slot until the deadline passes or ended is closed. started gives priority to
// a handshake that has held a slot before.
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
	case <-granted: // a slot was granted just as the wait ended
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
