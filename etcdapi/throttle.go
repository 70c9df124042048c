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

func (t *throttle) sleep(d time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	time.Sleep(d)
}

const (
	// burstCalls is how many long-lived calls a connection may start in one second before it is
	// throttled. Rejected calls count too, because their clients retry them.
	burstCalls = 32
	// rejectEvery is the least interval between the calls of all bursts while the node has no memory for them.
	// It applies on idle CPUs too, because faster rejections would only bring the retries sooner.
	rejectEvery = time.Millisecond
)

// burstThrottle throttles the connections that start many long-lived calls.
type burstThrottle struct {
	throttle throttle

	mu    sync.Mutex
	since time.Time
	calls map[string]int // started after since, by client address
}

// wait counts a new call, and delays it if it is part of a burst.
func (b *burstThrottle) wait(address string, rejecting bool) {
	if b.count(address) <= burstCalls {
		return
	}
	if b.throttle.spend(callCost); rejecting {
		b.throttle.sleep(rejectEvery)
	}
}

func (b *burstThrottle) count(address string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	if time.Since(b.since) >= time.Second {
		b.since, b.calls = time.Now(), map[string]int{}
	}
	b.calls[address]++
	return b.calls[address]
}

// tap runs on the goroutine that reads a connection, before a call gets its own goroutine. It
// throttles a burst of long-lived calls, such as watches. Then it authorizes the call and charges
// its headers.
func (s *Server) tap(ctx context.Context, info *tap.Info) (_ context.Context, err error) {
	if waitingMethods[info.FullMethodName] {
		s.opening.wait(clientAddress(ctx), s.hub.memory.rejecting())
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
