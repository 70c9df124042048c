package mux

import (
	"net"
	"sync/atomic"
	"time"
)

const (
	// backlogCheckBytes is how much a connection reads between two checks of a socket that was empty.
	backlogCheckBytes = 32 << 10
	// backlogBytesMax is about the most that flow control and the kernels let a client have in flight.
	// Data cannot have waited for longer than it takes to read that much.
	backlogBytesMax = 4 << 20
)

// backlog measures for how long a connection's data waits to be read. Only its reader calls its methods.
type backlog struct {
	bytes int                       // read since the last check, or since half
	half  time.Time                 // when the current half of backlogBytesMax began
	since atomic.Pointer[time.Time] // nil if the socket was last found empty
}

func (b *backlog) reset() {
	b.bytes = 0
	b.since.Store(nil)
}

// read records that n bytes were read.
func (b *backlog) read(n int, unread func() bool) {
	b.bytes += n
	switch waiting := b.since.Load() != nil; {
	case !waiting && b.bytes < backlogCheckBytes:
	case !unread():
		b.reset()
	case !waiting:
		b.bytes = 0
		b.half = time.Now()
		b.since.Store(new(b.half))
	case b.bytes >= backlogBytesMax/2:
		b.since.Store(new(b.half))
		b.bytes = 0
		b.half = time.Now()
	}
}

// Backlog returns an upper bound on the time for which data has waited in the sockets of the connection
// whose LocalAddr is given. It returns 0 if it cannot tell.
func Backlog(local net.Addr) time.Duration {
	if a, ok := local.(localAddr); ok {
		if since := a.conn.backlog.since.Load(); since != nil {
			return time.Since(*since)
		}
	}
	return 0
}

// Age returns a lower bound on the age of everything that the connection has read, including its wait to be
// accepted. It suits a client that sends one request at a time. It returns 0 if it cannot tell.
func Age(local net.Addr) time.Duration {
	if a, ok := local.(localAddr); ok {
		return a.conn.sinceData()
	}
	return 0
}
