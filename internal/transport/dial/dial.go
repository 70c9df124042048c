// Package dial opens TCP connections to addresses that may contain host names, such that neither a
// slow or failing name server nor a dead IP address keeps the caller out.
//
// Every attempt looks its name up, so a changed address takes effect at once. A lookup outlives the
// attempt that started it, and the process keeps the last result for each name. That result is used
// while lookups are slow or fail. It may be out of date, so callers must verify whom they reach.
//
//	dial.go     connects to the IP addresses of a name
//	table.go    runs lookups and keeps their results
//	names.go    the other uses of those results
//	file.go     keeps them across a restart
//	timeout.go  fits the timeout of a single call to the distance of its peer
package dial

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"
)

// spread is the time within which connects to all IP addresses of a name start, however many there
// are. It is thus the most that dead addresses cost, and is well below the timeouts of the callers.
const spread = 200 * time.Millisecond

// TCP connects to a host and port, and returns a *net.TCPConn. timeout limits the connect to each IP
// address and never includes the lookup; 0 means no limit. ctx limits everything.
func TCP(ctx context.Context, address string, timeout time.Duration) (net.Conn, error) {
	return process.dial(ctx, address, timeout)
}

// split returns the parts of an address. name is empty if the address needs no lookup or is invalid.
func split(address string) (name, port string) {
	name, port, err := net.SplitHostPort(address)
	if _, notIP := netip.ParseAddr(name); err != nil || notIP == nil {
		return "", ""
	}
	return name, port
}

func (n *names) dial(ctx context.Context, address string, timeout time.Duration) (net.Conn, error) {
	dialer := &net.Dialer{Timeout: timeout}
	name, port := split(address)
	if name == "" {
		return dialer.DialContext(ctx, "tcp", address)
	}
	ips, pending, err := n.forward.resolve(ctx, name)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	r := &race{dialer: dialer, port: port, ips: slices.Clone(ips), results: make(chan result)}
	return r.run(ctx, pending)
}

// A race connects to the IP addresses of one name. It starts the connects in the resolver's order,
// and remembers no winner: an address that accepts connections may still lead to the wrong node.
type race struct {
	dialer  *net.Dialer
	port    string
	ips     []netip.Addr
	started int // the number of ips to which a connect has started
	running int // the number of results that have not been received
	results chan result
}

type result struct {
	conn net.Conn
	err  error
}

// run returns the first connection, or the first error if all connects fail. If the pending lookup
// finishes in the meantime, its addresses join the race. No connect outlives run.
func (r *race) run(ctx context.Context, pending *lookup[netip.Addr]) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer r.drain()
	defer cancel()
	var found <-chan struct{}
	if pending != nil {
		found = pending.done
	}
	var first error
	for {
		var next <-chan time.Time
		if r.started < len(r.ips) {
			r.startNext(ctx)
			next = time.After(spread / time.Duration(max(len(r.ips)-1, 1)))
		}
		if r.running == 0 {
			return nil, first
		}
		select {
		case <-next:
		case <-found:
			found = nil
			r.add(pending.values)
		case res := <-r.results:
			r.running--
			if res.err == nil {
				return res.conn, nil
			}
			if first == nil {
				first = res.err
			}
		}
	}
}

func (r *race) startNext(ctx context.Context) {
	address := net.JoinHostPort(r.ips[r.started].String(), r.port)
	r.started++
	r.running++
	go func() {
		conn, err := r.dialer.DialContext(ctx, "tcp", address)
		r.results <- result{conn, err}
	}()
}

func (r *race) add(ips []netip.Addr) {
	for _, ip := range ips {
		if !slices.Contains(r.ips, ip) {
			r.ips = append(r.ips, ip)
		}
	}
}

// drain waits for the canceled connects, and closes those that succeeded too late.
func (r *race) drain() {
	for range r.running {
		if res := <-r.results; res.err == nil {
			_ = res.conn.Close()
		}
	}
}
