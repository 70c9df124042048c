package router

import (
	"errors"
	"net"
	"time"

	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

const (
	// uploadBytesMin is the size above which a commit is sent as an upload. A smaller one is cheap to
	// copy, and the connection then need not be closed if its caller gives up.
	uploadBytesMin = 4 << 20
	// uploadStepBytes bounds the copy that an upload makes while it holds the link's mutex.
	uploadStepBytes = 256 << 10
)

var errWithdrawn = errors.New("the request was withdrawn during its upload")

// upload is a large commit whose values stay in the caller's memory until the node reads them. A
// commit that waits for its turn at the node therefore costs the client neither memory nor CPU time.
//
// The caller may reuse the values once its call is no longer pending, so they are read only under
// link.mu and only while it is.
type upload struct {
	link    *link
	id      uint64
	bytes   int
	timeout time.Duration // of the attempt, counted from the last progress

	// The following fields are guarded by link.mu.
	rest    net.Buffers
	started bool // the sender has taken the upload from the queue
}

func newUpload(l *link, c *ClientCall, q *kv.Request, now time.Time, observed kv.Timestamp) *upload {
	u := &upload{link: l, id: c.at.id, timeout: c.at.until.Sub(now)}
	u.rest, u.bytes = wire.ScatteredBatch(observed, u.id, c.end.left(now), q)
	return u
}

// Read copies the next bytes of the batch. The request counts as sent once all have been read.
func (u *upload) Read(p []byte) (int, error) {
	l := u.link
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.pending[u.id]
	if c == nil {
		u.withdraw()
		return 0, errWithdrawn
	}
	c.at.until = time.Now().Add(u.timeout)
	n, err := u.rest.Read(p[:min(len(p), uploadStepBytes)])
	if len(u.rest) == 0 {
		l.queue.sentUpTo = u.id
	}
	return n, err
}

// withdraw ends an incomplete upload. A frame cannot be cut short, so if the upload has started, it
// closes the stream, and the other requests on it are retried. link.mu must be held.
func (u *upload) withdraw() {
	u.rest = nil
	if cut := u.link.watchdog.cut; u.started && cut != nil {
		cut()
	}
}
