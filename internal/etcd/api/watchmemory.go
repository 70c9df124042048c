package api

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/kv"
)

// Fixed memory charges, in bytes. They cover goroutine stacks, gRPC's state and small messages.
const (
	streamBytes  = 48 << 10
	watcherBytes = 512
	waiterBytes  = 16 << 10 // per Lock, Campaign or Observe call
)

const (
	// catchUpBytes is the memory budget shared by all watchers of a keyspace that are behind. A
	// large revision is charged at most a quarter of this budget, but its full size in the node's
	// budget.
	catchUpBytes = 64 << 20
	// catchUpReadBytes is the minimum charge of a read against catchUpBytes, because even the
	// smallest page contains a whole value. It also limits the reads in flight to about two dozen.
	catchUpReadBytes = 2 << 20
	// claimTimeout bounds the wait for memory, which long-lived charges may never release. It is
	// many times longer than evicting stalled clients takes.
	claimTimeout = time.Minute
	// When memory is short, a client is disconnected if it reads nothing of a charged message for
	// stallTimeout. etcd's client reads promptly, and reconnects automatically.
	stallTimeout = 2 * time.Second
)

var errNoMemory = grpcstatus.Error(codes.Unavailable,
	"etcdserver: this node has no memory for more watches or waiting calls: try again, or use another endpoint")

// watchMemory accounts for the memory of watches and waiting calls.
type watchMemory struct {
	node    *memory.Budget
	catchUp *memory.Budget // budget for watchers that are behind; charged before the node's

	mu   sync.Mutex
	held map[string]int // bytes charged by admit, per client address
}

func newWatchMemory(node *memory.Budget) *watchMemory {
	return &watchMemory{node: node, catchUp: memory.New(catchUpBytes), held: map[string]int{}}
}

// connectionAllowanceBytes is how much standing (long-lived) memory one connection may hold when
// memory is short.
const connectionAllowanceBytes = 1 << 20

// crowded reports whether standing memory has used up everything but its reserved share. That share
// is kept for connections within connectionAllowanceBytes, so that one client's waiting calls
// cannot stop other clients from watching.
func (m *watchMemory) crowded() bool { return m.node.Usage().Used[memory.Standing] >= m.node.Max()/2 }

// admit charges a stream, a watcher or a waiting call to the connection of ctx. It never blocks,
// and returns errNoMemory if the memory is unavailable. On success the caller must call release
// exactly once.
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
		m.held[address] -= bytes
		if m.held[address] == 0 {
			delete(m.held, address)
		}
	}, nil
}

// rejecting reports whether admit is likely to fail for a connection with many calls.
func (m *watchMemory) rejecting() bool { return m.crowded() || m.node.RejectsStanding() }

// clientAddress returns the remote address of a call, which identifies its connection.
func clientAddress(ctx context.Context) string {
	if p, ok := peer.FromContext(ctx); ok {
		return p.Addr.String()
	}
	return ""
}

// claim reserves the memory of one message, from before its events are read until the client has
// received it.
type claim struct {
	first   *memory.Charge // initial charge in the node's budget; a small one is standing memory and does not queue
	more    memory.Charge  // growth in the node's budget; bulk memory, which leaves space for new streams
	catchUp memory.Charge
	bytes   int
	unwatch func()
}

func catchUpShare(bytes int) int64 { return int64(min(max(bytes, catchUpReadBytes), catchUpBytes/4)) }

// claim reserves memory for a watcher that is behind, and blocks until it is available.
func (m *watchMemory) claim(ctx context.Context, client *connection, o *outlet, bytes int) (_ *claim, err *kv.Error) {
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	c := &claim{bytes: bytes, more: m.node.Open(memory.Bulk), catchUp: m.catchUp.Open(memory.Bulk)}
	if err = c.catchUp.Wait(ctx, memory.ForStream, client, catchUpShare(bytes)); err != nil {
		return nil, err
	}
	if c.first, err = m.node.Take(ctx, client, int64(bytes)); err != nil {
		c.catchUp.Release()
		return nil, err
	}
	c.unwatch = m.watch(o)
	return c, nil
}

// tryClaim reserves memory for a message whose events are already in memory. It never blocks.
func (m *watchMemory) tryClaim(o *outlet, bytes int) (_ *claim, err *kv.Error) {
	c := &claim{bytes: bytes, more: m.node.Open(memory.Bulk)}
	if bytes <= memory.SmallBytesMax {
		c.first, err = m.node.TryTake(int64(bytes))
	} else {
		err = c.more.Grow(int64(bytes))
	}
	if err != nil {
		return nil, err
	}
	c.unwatch = m.watch(o)
	return c, nil
}

// watch disconnects the client of o if it stops reading while memory is short. Terminating only the
// stream would free nothing, because gRPC queues the status behind the pending message.
func (m *watchMemory) watch(o *outlet) (end func()) {
	steps := o.steps.Load()
	return m.node.Watch(memory.Transfer{
		Timeout: stallTimeout,
		Short:   func() bool { return m.crowded() || m.catchUp.Usage().Waiting > 0 },
		Progressed: func() bool {
			before := steps
			steps = o.steps.Load()
			return steps != before || !o.busy.Load()
		},
		Disconnect: func() {
			if p, ok := peer.FromContext(o.grpc.Context()); ok {
				mux.Disconnect(p.LocalAddr)
			}
		},
	})
}

// cover grows the claim of a watcher that is behind to at least the given size. It never blocks.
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

// settle shrinks the claim to the actual size of the message. The claim must not grow afterward.
func (c *claim) settle(bytes int) {
	c.first.Shrink(int64(bytes))
	c.catchUp.Shrink(int64(bytes))
}

// keepOnePiece releases what the claim has grown beyond a piece of a large revision. The claim must
// not grow afterward.
func (c *claim) keepOnePiece() {
	c.first.Shrink(pageBytesMax)
	c.more.Shrink(pageBytesMax - c.first.Bytes())
	c.catchUp.Shrink(catchUpReadBytes)
}

// release frees the claim. It may be called more than once.
func (c *claim) release() {
	c.first.Release()
	c.more.Release()
	c.catchUp.Release()
	c.unwatch()
}
