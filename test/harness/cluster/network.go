package cluster

import (
	"bytes"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"time"
)

// Clients is the endpoint in a Way for all connections other than links between nodes. That
// includes clients, and nodes that make a single call, such as an admin request or a replica copy.
// It also includes tunnels from other nodes, so a client cannot get around a cut through a relay.
const Clients = -1

// Way is one direction of traffic between two endpoints, each a node index or Clients.
type Way struct{ From, To int }

// Network carries the traffic between the nodes of a cluster, and between nodes and clients. Each
// node has a proxy, and advertises only the proxy's address.
//
//	node 0 ──┐                          ┌── link of node 0:  0→2 forward, 2→0 back
//	node 1 ──┼──► proxy of node 2 ──────┼── link of node 1:  1→2 forward, 2→1 back
//	client ──┘                          └── call:            Clients→2,   2→Clients
//
// A Way that is cut forwards nothing, not even the closing of a connection. Data sent in the
// meantime is delivered after Heal. New connections are accepted, but stall.
type Network struct {
	// Delay is added to all traffic, in each direction. It must be set before a node starts.
	Delay time.Duration
	// RoundTrip, if set, replaces Delay. It returns the round trip of a new connection, whose setup it
	// delays too. All connections of a node then count as that node's, and not only its links. It must
	// be set before a node starts, and requires NeedOwners.
	RoundTrip func(from, to int) time.Duration

	proxies []*net.TCPListener
	group   sync.WaitGroup

	mu      sync.Mutex
	closed  bool
	cut     map[Way]bool
	changed chan struct{} // closed and replaced by Cut and Heal
	conns   map[*net.TCPConn]bool
	quota   quota
	thin    map[Way]*bandwidth
	pids    map[int]int // by node
}

// quota is the traffic that remains until CutAfter cuts its ways.
type quota struct {
	ways  []Way
	bytes int
	spent chan struct{}
}

// newNetwork creates a proxy for each node. A proxy forwards nothing until open is called.
func newNetwork(t testing.TB, nodes int) *Network {
	t.Helper()
	n := &Network{cut: map[Way]bool{}, changed: make(chan struct{}), conns: map[*net.TCPConn]bool{}, thin: map[Way]*bandwidth{}, pids: map[int]int{}}
	t.Cleanup(n.close)
	for range nodes {
		l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			t.Fatal(err)
		}
		n.proxies = append(n.proxies, l)
	}
	return n
}

// address returns the address of a node's proxy.
func (n *Network) address(node int) string { return n.proxies[node].Addr().String() }

// open starts forwarding connections from a node's proxy to target, the node's listen address.
func (n *Network) open(node int, target string) {
	n.group.Go(func() {
		for {
			in, err := n.proxies[node].AcceptTCP()
			if err != nil {
				return // the listener was closed
			}
			n.group.Go(func() { n.serve(node, target, in) })
		}
	})
}

// Cut blocks traffic in the given directions.
func (n *Network) Cut(ways ...Way) { n.set(true, ways) }

// CutAfter blocks the given directions before they have together carried more than the given number
// of bytes, and then closes the returned channel. It replaces any earlier call that is still pending.
func (n *Network) CutAfter(bytes int, ways ...Way) <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.quota = quota{ways, bytes, make(chan struct{})}
	return n.quota.spent
}

// charge counts bytes against the quota before they are forwarded.
func (n *Network) charge(w Way, bytes int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !slices.Contains(n.quota.ways, w) {
		return
	}
	if n.quota.bytes -= bytes; n.quota.bytes < 0 {
		for _, w := range n.quota.ways {
			n.cut[w] = true
		}
		close(n.quota.spent)
		n.quota = quota{}
	}
}

// Heal unblocks traffic in the given directions.
func (n *Network) Heal(ways ...Way) { n.set(false, ways) }

func (n *Network) set(cut bool, ways []Way) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, w := range ways {
		n.cut[w] = cut
	}
	close(n.changed)
	n.changed = make(chan struct{})
}

// await blocks while w is cut. It returns false once the network is closed.
func (n *Network) await(w Way) bool {
	for {
		n.mu.Lock()
		cut, closed, changed := n.cut[w], n.closed, n.changed
		n.mu.Unlock()
		if closed || !cut {
			return !closed
		}
		<-changed
	}
}

func (n *Network) close() {
	for _, l := range n.proxies {
		_ = l.Close()
	}
	n.mu.Lock()
	n.closed = true
	for c := range n.conns {
		_ = c.Close()
	}
	n.mu.Unlock()
	n.set(false, nil)
	n.group.Wait()
}

// hold registers a connection for close. If the network is already closed, it closes the connection
// and returns false.
func (n *Network) hold(c *net.TCPConn) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		_ = c.Close()
		return false
	}
	n.conns[c] = true
	return true
}

func (n *Network) drop(c *net.TCPConn) {
	_ = c.Close()
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.conns, c)
}

// serve forwards an incoming connection to the node until both directions have ended.
func (n *Network) serve(node int, target string, in *net.TCPConn) {
	if !n.hold(in) {
		return
	}
	defer n.drop(in)
	first, from, delay, err := n.accept(node, in)
	if err != nil {
		return
	}
	dialed, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	out := dialed.(*net.TCPConn)
	if !n.hold(out) {
		return
	}
	defer n.drop(out)
	back := make(chan struct{})
	go func() {
		defer close(back)
		n.pass(Way{node, from}, in, out, nil, delay)
	}()
	n.pass(Way{from, node}, out, in, first, delay)
	<-back
}

// accept determines which endpoint opened a connection to a node, and the delay in each direction. It
// also returns the bytes that it consumed.
func (n *Network) accept(node int, in *net.TCPConn) (first []byte, from int, delay time.Duration, err error) {
	if n.RoundTrip == nil {
		first, from, err = n.identify(in)
		return first, from, n.Delay, err
	}
	from = n.owner(in)
	roundTrip := n.RoundTrip(from, node)
	time.Sleep(roundTrip) // TCP's handshake
	return nil, from, roundTrip / 2, nil
}

// linkMagic is the preamble of a link between nodes, whose first frame holds the sender's address
// (see package host). A link carries messages only from the node that opened it.
const linkMagic = "KVDX"

// identify determines which endpoint opened a connection. It also returns the bytes that it
// consumed.
func (n *Network) identify(in io.Reader) (first []byte, from int, err error) {
	const greetingMax = 4096
	b := make([]byte, greetingMax)
	for size := 0; size < len(b); {
		got, err := in.Read(b[size:])
		size += got
		first = b[:size]
		if !bytes.HasPrefix(first, []byte(linkMagic)[:min(size, len(linkMagic))]) {
			return first, Clients, nil
		}
		for i := range n.proxies {
			if bytes.Contains(first, []byte(n.address(i))) {
				return first, i, nil
			}
		}
		if err != nil {
			return first, Clients, err
		}
	}
	return nil, Clients, errors.New("a link between nodes names no node")
}

// pass copies one direction of a connection, and half-closes the destination when the source ends.
func (n *Network) pass(w Way, to, from *net.TCPConn, first []byte, delay time.Duration) {
	const chunkBytes = 32 << 10
	b := append(make([]byte, 0, chunkBytes), first...)
	source := io.Reader(from)
	if delay > 0 {
		stop := make(chan struct{})
		defer close(stop)
		source = n.delayed(from, delay, stop)
	}
	for err := error(nil); ; {
		n.charge(w, len(b))
		time.Sleep(n.reserve(w, len(b)))
		if !n.await(w) {
			return
		}
		if _, failed := to.Write(b); failed != nil {
			_ = from.CloseRead()
			return
		}
		if err != nil {
			_ = to.CloseWrite()
			return
		}
		var size int
		size, err = source.Read(b[:chunkBytes])
		b = b[:size]
	}
}
