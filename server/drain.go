package server

import (
	"context"
	"sync"
	"time"

	"github.com/kvd-db/kvd/client/router"
	"github.com/kvd-db/kvd/kv"
)

// errDraining refuses a request that was not executed, so clients retry it at another node. At the
// end of a stream it says the same of all requests that crossed it on the way.
var errDraining = &kv.Error{Kind: kv.Unavailable, What: router.Drained, Message: "the node is stopping: try another one"}

// lingerMax is how long a drained pipe waits for the client to close it. Closing a socket with
// unread data resets it, which discards the replies that have not left yet.
const lingerMax = time.Second

// drain counts the open pipes, and admits none once it has begun. gRPC waits for its own streams.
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

// Drain makes every stream refuse new requests, end those that wait for a change, and close once the
// others are answered. It returns when all pipes are closed or ctx ends. Plain gRPC calls go on.
// Close must follow.
func (s *Server) Drain(ctx context.Context) {
	d := &s.drain
	d.mu.Lock()
	if !d.hasBegun() {
		close(d.begun)
	}
	d.mu.Unlock()
	closed := make(chan struct{})
	go func() { // Close ends the pipes, and with them this goroutine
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
