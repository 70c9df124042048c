package admission

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/pace"
)

// The approximate CPU time of serving a new connection, and of starting or rejecting a long-lived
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

// spend accounts for work of the given cost, and then sleeps for rest even if the CPUs are idle.
func (t *throttle) spend(cost, rest time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pace == nil {
		t.pace = pace.Bulk(time.Sleep)
	}
	t.pace.Spend(cost)
	time.Sleep(rest)
}

// Throttled returns a listener that accepts a burst of connections slowly while the CPUs are busy.
func Throttled(l net.Listener) net.Listener { return &throttledListener{Listener: l} }

type throttledListener struct {
	net.Listener
	throttle
}

// Accept implements net.Listener. It throttles before it waits for a connection, not after, so that
// a lone connection is not delayed.
func (l *throttledListener) Accept() (net.Conn, error) {
	l.spend(connectionCost, 0)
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

// Bursts throttles the connections of one port that start many long-lived calls, such as watches.
// The zero value is ready for use.
type Bursts struct {
	throttle throttle

	mu      sync.Mutex
	open    map[net.Addr]int
	started map[net.Addr]int // after since
	since   time.Time
}

// Wait counts a new call until its context is done, and delays it if it is part of a burst. rejecting
// says that the node has no memory for such calls. Wait must follow the last check of a tap handler,
// because gRPC does not cancel the context of a call that the handler rejects.
func (b *Bursts) Wait(ctx context.Context, rejecting bool) {
	client := clientOf(ctx)
	open, started := b.add(client)
	context.AfterFunc(ctx, func() { b.remove(client) })
	switch {
	case rejecting && started > burstCalls:
		b.throttle.spend(callCost, rejectEvery)
	case open > burstCalls:
		b.throttle.spend(callCost, 0)
	}
}

func (b *Bursts) add(client net.Addr) (open, started int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.open == nil {
		b.open = map[net.Addr]int{}
	}
	if time.Since(b.since) >= time.Second {
		b.since, b.started = time.Now(), map[net.Addr]int{}
	}
	b.open[client]++
	b.started[client]++
	return b.open[client], b.started[client]
}

func (b *Bursts) remove(client net.Addr) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.open[client]--; b.open[client] == 0 {
		delete(b.open, client)
	}
}
