package etcdapi

import (
	"context"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/tap"

	"github.com/kvd-db/kvd/internal/admission"
	"github.com/kvd-db/kvd/internal/pace"
)

// The approximate CPU time of serving a new connection, and of starting or rejecting a waiting
// call.
const (
	connectionCost = 500 * time.Microsecond
	callCost       = 300 * time.Microsecond
)

// throttle spreads out work that arrives in bursts, while the CPUs are busy (rule M7). The work
// then waits in the clients' sockets, instead of in the run queue ahead of other clients' requests.
type throttle struct {
	mu   sync.Mutex // held while sleeping, so that all callers share one CPU allowance
	pace *pace.Pacer
}

func (t *throttle) spend(cost time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pace == nil {
		t.pace = pace.Bulk(time.Sleep)
	}
	t.pace.Spend(cost)
}

// tap runs on the goroutine that reads a connection, before a call gets its own goroutine. It
// throttles new long-lived calls, such as watches, on a connection that already exceeds its memory
// allowance. Then it authorizes the call and charges its headers.
func (s *Server) tap(ctx context.Context, info *tap.Info) (_ context.Context, err error) {
	if waitingMethods[info.FullMethodName] && s.hub.memory.exceedsAllowance(ctx) {
		s.opening.spend(callCost)
	}
	if !isHealthMethod(info.FullMethodName) {
		if ctx, err = s.admit(ctx, info); err != nil {
			return ctx, err
		}
	}
	if err := admission.ChargeHeaders(ctx, s.options.Memory, info.Header); err != nil {
		return ctx, status(err)
	}
	return ctx, nil
}

// throttledListener throttles new connections.
type throttledListener struct {
	net.Listener
	throttle
}

// Accept implements net.Listener. It throttles before it waits for a connection, not after, so that
// a lone connection is not delayed.
func (l *throttledListener) Accept() (net.Conn, error) {
	l.spend(connectionCost)
	return l.Listener.Accept()
}
