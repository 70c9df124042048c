package blob

import (
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// checksPerTimeout is how often a blocked connection looks for progress.
	checksPerTimeout = 4
	// perByteMax limits how long an upload may take to leave the buffers of a proxy: 4 kB/s.
	perByteMax = 250 * time.Microsecond
)

// silenceLimit determines how long the connections to a server may be silent.
type silenceLimit struct {
	timeout time.Duration
	// slack is the additional time for the response to an upload. A proxy or tunnel may accept a
	// whole upload at once, and then its progress is invisible. So each timeout doubles the wait.
	slack atomic.Int64
}

// impatient is a connection that fails when nothing is transferred for a while. Unlike a timeout
// for the whole request, this suits every object size and bandwidth.
type impatient struct {
	net.Conn
	*silenceLimit

	mu         sync.Mutex
	active     time.Time // of the last progress in either direction
	queued     int       // bytes in the kernel's send buffer at the last check
	unanswered int       // bytes written since the last read
}

func (c *impatient) Read(b []byte) (int, error) {
	c.progress(0, false)
	for {
		_ = c.SetReadDeadline(time.Now().Add(c.timeout / checksPerTimeout)) // Read reports a closed connection
		n, err := c.Conn.Read(b)
		if n > 0 {
			c.progress(0, true)
		}
		if n > 0 || !c.waits(err) {
			return n, err
		}
	}
}

func (c *impatient) Write(b []byte) (written int, _ error) {
	c.progress(len(b), false)
	for {
		_ = c.SetWriteDeadline(time.Now().Add(c.timeout / checksPerTimeout)) // Write reports a closed connection
		n, err := c.Conn.Write(b[written:])
		written += n
		if n > 0 {
			c.progress(0, false)
		}
		if !c.waits(err) {
			return written, err
		}
	}
}

func (c *impatient) progress(sent int, answered bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.active = time.Now()
	c.unanswered = c.unanswered + sent
	if answered {
		c.unanswered = 0
	}
}

// waits reports whether a read or write that returned err should be continued.
func (c *impatient) waits(err error) bool {
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	// Write returns when the kernel has the bytes. On a slow link, the only sign of progress after
	// that is the change of the kernel's queue.
	if queued := sendQueue(c.Conn); queued != c.queued {
		c.active = time.Now()
		c.queued = queued
	}
	slack, most := time.Duration(c.slack.Load()), time.Duration(c.unanswered)*perByteMax
	if time.Since(c.active) < c.timeout+min(slack, most) {
		return true
	}
	if slack < most {
		c.slack.Store(int64(min(c.timeout+2*slack, most)))
	}
	return false
}
