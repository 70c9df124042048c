package admission

import (
	"context"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/tap"

	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/internal/resource/pace"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/kv"
)

// The approximate CPU time of serving a new connection, and of starting or rejecting a long-lived
// call.
const (
	connectionCost = 500 * time.Microsecond
	callCost       = 300 * time.Microsecond
)

// Throttled returns a listener that accepts a burst of connections slowly while the CPUs are busy.
// Only one goroutine may call Accept.
func Throttled(l net.Listener, c *pace.Controller) net.Listener {
	return &throttledListener{l, c.Pacer(pace.Burst, nil)}
}

type throttledListener struct {
	net.Listener
	pacer *pace.Pacer
}

// Accept implements net.Listener. It throttles before it waits for a connection, not after, so that
// a lone connection is not delayed.
func (l *throttledListener) Accept() (net.Conn, error) {
	l.pacer.Spend(connectionCost)
	return l.Listener.Accept()
}

const (
	// burstCalls is how many long-lived calls a connection may have open before it is throttled. While
	// calls are being rejected, it is also how many it may start in one second.
	burstCalls = 32
	// rejectEvery is the least interval between the throttled calls of a port while there is no memory
	// for them. Faster rejections would only bring their retries sooner.
	rejectEvery = time.Millisecond
)

// Tap is the last step of a port's tap handler. It charges the headers of calls, and throttles the
// connections that start many long-lived calls, such as watches (rule M7).
type Tap struct {
	budget    *memory.Budget
	waiting   map[string]bool
	rejecting func() bool
	delayRead func(local net.Addr, wait func()) // mux.DelayRead, except in tests

	pacing sync.Mutex // held while pacer sleeps, so that the connections take turns
	pacer  *pace.Pacer

	mu      sync.Mutex
	open    map[net.Addr]int
	started map[net.Addr]int // after since
	since   time.Time
}

// NewTap returns a Tap. waiting holds the full names of the methods whose calls are long-lived, and
// rejecting reports whether the node has no memory for such calls.
func NewTap(b *memory.Budget, c *pace.Controller, waiting map[string]bool, rejecting func() bool) *Tap {
	return &Tap{
		budget: b, waiting: waiting, rejecting: rejecting, delayRead: mux.DelayRead,
		pacer: c.Pacer(pace.Burst, nil), open: map[net.Addr]int{},
	}
}

// Admit accounts for a call until its context is done. It must be the handler's last check, because
// gRPC does not cancel the context of a rejected call.
//
// Admit never blocks. A call in a burst delays the next read of its connection, so that the rest of
// the burst waits in the socket, where it takes neither memory nor a place in the run queue.
func (t *Tap) Admit(ctx context.Context, info *tap.Info) *kv.Error {
	if err := chargeHeaders(ctx, t.budget, info.Header); err != nil || !t.waiting[info.FullMethodName] {
		return err
	}
	client := clientOf(ctx)
	open, started := t.add(client)
	context.AfterFunc(ctx, func() { t.remove(client) })
	if flood := started > burstCalls && t.rejecting(); flood || open > burstCalls {
		t.delayRead(client, func() {
			t.pacing.Lock()
			defer t.pacing.Unlock()
			t.pacer.Spend(callCost)
			if flood {
				t.pacer.Sleep(rejectEvery)
			}
		})
	}
	return nil
}

func (t *Tap) add(client net.Addr) (open, started int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.since) >= time.Second {
		t.since = time.Now()
		t.started = map[net.Addr]int{}
	}
	t.open[client]++
	t.started[client]++
	return t.open[client], t.started[client]
}

func (t *Tap) remove(client net.Addr) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.open[client]--
	if t.open[client] == 0 {
		delete(t.open, client)
	}
}
