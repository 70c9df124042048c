package etcdapi

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/host/mux"
	"github.com/kvd-db/kvd/internal/memory"
	"github.com/kvd-db/kvd/kv"
)

// The fixed charges, in bytes: goroutine stacks, gRPC's state and small messages.
const (
	streamBytes  = 48 << 10
	watcherBytes = 512
	waiterBytes  = 16 << 10 // a call of Lock, Campaign or Observe
)

const (
	// catchUpBytes is the memory for all watchers of a keyspace that are behind. A large revision
	// counts as a quarter of it, and in full against the node's budget.
	catchUpBytes = 64 << 20
	// catchUpReadBytes is the least that a read counts against it, because a page has a whole value
	// however small it was asked to be. This also keeps the reads in flight to two dozen.
	catchUpReadBytes = 2 << 20
	// claimTimeout ends the wait for memory that lasting charges may never free. It is many times
	// the time needed to evict stalled clients.
	claimTimeout = time.Minute
	// A client that takes nothing of a charged message for stalledChecks checks in a row is
	// disconnected, if memory is short. etcd's client reads at once, and reconnects by itself.
	stalledChecks = 4
	stalledEvery  = 500 * time.Millisecond
)

var errNoMemory = grpcstatus.Error(codes.Unavailable, "etcdserver: this node has no memory for more watches or waiting calls: try again, or use another endpoint")

// watchMemory charges the memory of watches and waiting calls.
type watchMemory struct {
	node    *memory.Budget
	catchUp *memory.Budget // taken before node

	mu     sync.Mutex
	claims map[*claim]struct{}
	held   map[string]int // bytes that admit has charged, by the client's address
}

func newWatchMemory(node *memory.Budget) *watchMemory {
	return &watchMemory{node: node, catchUp: memory.New(catchUpBytes), claims: map[*claim]struct{}{}, held: map[string]int{}}
}

// modestBytes is how much standing memory one connection may hold while there is little left.
const connectionAllowanceBytes = 1 << 20

// crowded reports whether the standing memory beyond its floor is used up. The floor is kept for
// modest connections, so that one client's waiting calls cannot keep others from watching.
func (m *watchMemory) crowded() bool { return m.node.Usage().Used[memory.Standing] >= m.node.Max()/2 }

// admit charges a stream, a watcher or a waiting call to the connection of ctx. It never waits. The
// caller calls release once, unless it is refused with errNoMemory.
func (m *watchMemory) admit(ctx context.Context, bytes int) (release func(), _ error) {
	address := clientAddress(ctx)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.held[address] > connectionAllowanceBytes && m.crowded() {
		return nil, errNoMemory
	}
	charge, err := m.node.TryTake(int64(bytes))
	if err != nil {
		return nil, errNoMemory
	}
	m.held[address] += bytes
	return func() {
		charge.Release()
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.held[address] -= bytes; m.held[address] == 0 {
			delete(m.held, address)
		}
	}, nil
}

// clientAddress identifies the connection of a call.
func clientAddress(ctx context.Context) string {
	if p, ok := peer.FromContext(ctx); ok {
		return p.Addr.String()
	}
	return ""
}

// claim is the memory of one message, from before it is read until the client has taken it.
type claim struct {
	in      *watchMemory
	outlet  *outlet
	first   *memory.Charge // of the node; a small one is standing memory, and passes waiters
	more    memory.Charge  // of the node; bulk memory, so that it leaves room for new streams
	catchUp memory.Charge
	bytes   int

	// Guarded by the mu of in.
	steps   uint64 // of the outlet at the last check
	stalled int    // checks in a row
}

func catchUpShare(bytes int) int64 { return int64(min(max(bytes, catchUpReadBytes), catchUpBytes/4)) }

// claim waits for memory for a watcher that is behind.
func (m *watchMemory) claim(ctx context.Context, client *connection, o *outlet, bytes int) (_ *claim, err *kv.Error) {
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	c := &claim{in: m, outlet: o, bytes: bytes, more: m.node.Open(memory.Bulk), catchUp: m.catchUp.Open(memory.Bulk)}
	if err = c.catchUp.Wait(ctx, client, catchUpShare(bytes)); err != nil {
		return nil, err
	}
	if c.first, err = m.node.Take(ctx, client, int64(bytes)); err != nil {
		c.catchUp.Release()
		return nil, err
	}
	return m.track(c), nil
}

// tryClaim charges a message whose events are in memory already. It never waits.
func (m *watchMemory) tryClaim(o *outlet, bytes int) (_ *claim, err *kv.Error) {
	c := &claim{in: m, outlet: o, bytes: bytes, more: m.node.Open(memory.Bulk)}
	if bytes <= memory.SmallBytesMax {
		c.first, err = m.node.TryTake(int64(bytes))
	} else {
		err = c.more.Grow(int64(bytes))
	}
	if err != nil {
		return nil, err
	}
	return m.track(c), nil
}

func (m *watchMemory) track(c *claim) *claim {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.claims[c] = struct{}{}
	return c
}

// cover grows the claim of a watcher that is behind to at least so many bytes. It never waits.
func (c *claim) cover(bytes int) *kv.Error {
	if bytes <= c.bytes {
		return nil
	}
	if more := catchUpShare(bytes) - catchUpShare(c.bytes); more > 0 {
		if err := c.catchUp.Grow(more); err != nil {
			return err
		}
	}
	err := c.more.Grow(int64(bytes - c.bytes))
	if err == nil {
		c.bytes = bytes
	}
	return err
}

// settle gives back what a message of known size does not need. The claim does not grow afterwards.
func (c *claim) settle(bytes int) {
	c.first.Shrink(int64(bytes))
	c.catchUp.Shrink(int64(bytes))
}

// release may be called more than once.
func (c *claim) release() {
	c.first.Release()
	c.more.Release()
	c.catchUp.Release()
	c.in.mu.Lock()
	defer c.in.mu.Unlock()
	delete(c.in.claims, c)
}

// evictStalled disconnects clients that hold memory which others need, and do not read. Ending the
// stream would free nothing: gRPC queues the status behind the message.
func (m *watchMemory) evictStalled(ctx context.Context) {
	for sleep(ctx, stalledEvery) {
		stalled := m.stalled()
		if len(stalled) == 0 || !m.short() {
			continue
		}
		for _, o := range stalled {
			if p, ok := peer.FromContext(o.grpc.Context()); ok {
				mux.Disconnect(p.LocalAddr)
			}
		}
	}
}

func (m *watchMemory) stalled() (found []*outlet) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for c := range m.claims {
		if steps := c.outlet.steps.Load(); steps != c.steps || !c.outlet.busy.Load() {
			c.steps, c.stalled = steps, 0
		} else if c.stalled++; c.stalled >= stalledChecks {
			found = append(found, c.outlet)
		}
	}
	return found
}

// short reports whether somebody waits for memory, or new watches are about to be refused.
func (m *watchMemory) short() bool {
	return m.crowded() || m.node.Usage().Waiting+m.catchUp.Usage().Waiting > 0
}
