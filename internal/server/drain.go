package server

import (
	"context"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// errDraining rejects a request without executing it, so that the client retries it at another
// node. As the final error of a stream, it applies to all requests that the client sent before
// receiving it and that got no reply.
var errDraining = (&kv.Error{Kind: kv.Unavailable, What: router.Drained}).
	WithMessage("the node is stopping").WithRemedy(": try another node")

// lingerMax is how long a drained pipe connection waits for the client to close it. Closing a
// socket with unread data resets it, which discards replies that have not been transmitted yet.
const lingerMax = time.Second

// drain counts the open pipe connections, and admits no new ones once draining has begun. gRPC
// waits for its own streams.
type drain struct {
	begun chan struct{}
	mu    sync.Mutex // orders pipes.Add before pipes.Wait
	pipes sync.WaitGroup
}

func (d *drain) hasBegun() bool {
	select {
	case <-d.begun:
		return true
	default:
		return false
	}
}

func (d *drain) enter() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.hasBegun() {
		return false
	}
	d.pipes.Add(1)
	return true
}

// Drain makes every stream reject new requests, fail its long polls, and close once its other
// requests have been served. It also ends the watches and waits of package api. It returns when all
// pipe and HTTP connections are closed or ctx is done. The other calls of KV and Admin are not
// affected. The caller must call Close afterward.
func (s *Server) Drain(ctx context.Context) {
	d := &s.drain
	d.mu.Lock()
	if !d.hasBegun() {
		close(d.begun)
	}
	d.mu.Unlock()
	s.api.Drain()
	s.http.Drain(ctx)
	closed := make(chan struct{})
	go func() { // exits at the latest when Close closes the pipes
		defer close(closed)
		d.pipes.Wait()
	}()
	select {
	case <-closed:
	case <-ctx.Done():
	}
}

// idle reports whether the client has been sent a reply to every admitted request.
func (s *stream) idle() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.inFlight.waiting) == 0 && len(s.inFlight.ready) == 0
}
