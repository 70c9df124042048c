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
	node Node

	mu        sync.Mutex
	byAddress map[peerAddress]*peer
	closed    bool
}

// peerAddress includes this node's cluster ID at the time of the dial. A connection from before it had
// one does not prove membership, so the other nodes would refuse its calls for as long as it is in use.
type peerAddress struct {
	cluster uint64
	address string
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
	to := peerAddress{p.node.ClusterID(), address}
	// If the timer has already fired, drop is closing that connection, so a new one is needed.
	if known := p.byAddress[to]; known != nil && known.idle.Stop() {
		known.idle.Reset(peerIdleMax)
		return known.conn, nil
	}
	conn, err := p.node.DialNode(address)
	if err != nil {
		return nil, err
	}
	if p.byAddress == nil {
		p.byAddress = map[peerAddress]*peer{}
	}
	p.byAddress[to] = &peer{conn, time.AfterFunc(peerIdleMax, func() { p.drop(to, conn) })}
	return conn, nil
}

// drop closes an idle connection. conn may already have been replaced in the map.
func (p *peers) drop(to peerAddress, conn *grpc.ClientConn) {
	_ = conn.Close() // fails only if already closed
	p.mu.Lock()
	defer p.mu.Unlock()
	if known := p.byAddress[to]; known != nil && known.conn == conn {
		delete(p.byAddress, to)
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
