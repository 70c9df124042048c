package console

import (
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/kv"
)

// peerIdleMax is how long an unused connection stays open.
const peerIdleMax = time.Minute

// peers holds the connections to other nodes.
type peers struct {
	dial func(address string) (*grpc.ClientConn, error)

	mu        sync.Mutex
	byAddress map[string]*peer
	closed    bool
}

type peer struct {
	conn *grpc.ClientConn
	idle *time.Timer
}

// conn returns a connection to address, which the caller must not close.
func (p *peers) conn(address string) (*grpc.ClientConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, kv.Errorf(kv.Unavailable, "this node is stopping")
	}
	// If the timer has already fired, drop is closing that connection, so a new one is needed.
	if known := p.byAddress[address]; known != nil && known.idle.Stop() {
		known.idle.Reset(peerIdleMax)
		return known.conn, nil
	}
	conn, err := p.dial(address)
	if err != nil {
		return nil, err
	}
	if p.byAddress == nil {
		p.byAddress = map[string]*peer{}
	}
	p.byAddress[address] = &peer{conn, time.AfterFunc(peerIdleMax, func() { p.drop(address, conn) })}
	return conn, nil
}

// drop closes an idle connection. conn may already have been replaced in the map.
func (p *peers) drop(address string, conn *grpc.ClientConn) {
	_ = conn.Close() // fails only if already closed
	p.mu.Lock()
	defer p.mu.Unlock()
	if known := p.byAddress[address]; known != nil && known.conn == conn {
		delete(p.byAddress, address)
	}
}

func (p *peers) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, known := range p.byAddress {
		known.idle.Stop()
		_ = known.conn.Close() // fails only if already closed
	}
	p.byAddress = nil
	p.closed = true
}
