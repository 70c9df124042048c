package dial

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"time"
)

const (
	// recalledWait is how long Await waits if an earlier process has left addresses for the name. It
	// outlasts two dead name servers at the resolver's default timeout of 5 s.
	recalledWait = 15 * time.Second
	// currentFor is how long the result of a lookup counts as current. It outlasts a slow lookup, so
	// that a name that is dialed repeatedly stays current.
	currentFor = 30 * time.Second
)

// names holds the results of a resolver.
type names struct {
	forward *table[netip.Addr] // by host name
	reverse *table[string]     // by IP address
}

// process is shared by all nodes and clients in the process, as the resolver is.
var process = newNames(func() *net.Resolver { return net.DefaultResolver })

func newNames(resolver func() *net.Resolver) *names {
	return &names{
		forward: newTable(func(ctx context.Context, name string) ([]netip.Addr, error) {
			ips, err := resolver().LookupNetIP(ctx, "ip", name)
			for i := range ips {
				ips[i] = ips[i].Unmap()
			}
			return ips, err
		}),
		reverse: newTable(func(ctx context.Context, ip string) ([]string, error) {
			return resolver().LookupAddr(ctx, ip)
		}),
	}
}

// Prepare starts to look up the name in an address unless its IP addresses are known, so that a later
// failure of the name server does not matter.
func Prepare(address string) {
	if name, _ := split(address); name != "" && len(process.forward.peek(name).Values) == 0 {
		process.forward.refresh(name)
	}
}

// Await waits for the process's first lookups of the addresses, until one has succeeded, all have
// failed, or ctx is done. A caller that makes a single attempt starts its timeout afterwards, so that it
// does not take a slow lookup for an absent node.
func Await(ctx context.Context, addresses ...string) { process.await(ctx, addresses...) }

func (n *names) await(ctx context.Context, addresses ...string) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	usable := make(chan bool, len(addresses))
	for _, address := range addresses {
		name, _ := split(address)
		if name == "" {
			return
		}
		go func() { usable <- n.awaitFirst(ctx, name) }()
	}
	for range addresses {
		if <-usable {
			return
		}
	}
}

// awaitFirst waits for the first lookup of a name, and reports whether the name has addresses.
func (n *names) awaitFirst(ctx context.Context, name string) bool {
	e := n.forward.peek(name)
	if e.last == nil {
		e = n.forward.refresh(name)
		var overdue <-chan time.Time
		if len(e.Values) > 0 {
			overdue = time.After(time.Until(e.pending.began.Add(recalledWait)))
		}
		select {
		case <-e.pending.done:
		case <-overdue:
		case <-ctx.Done():
		}
	}
	return len(n.forward.peek(name).Values) > 0
}

// WithTimeout calls Await for one address, and then starts a timeout.
func WithTimeout(ctx context.Context, address string, timeout time.Duration) (context.Context, context.CancelFunc) {
	Await(ctx, address)
	return context.WithTimeout(ctx, timeout)
}

// Resolve returns the IP addresses that a dial would try for the name in an address. It returns nil if
// the address has no name, or the name has no addresses.
func Resolve(ctx context.Context, address string) (ips []string) {
	name, _ := split(address)
	if name == "" {
		return nil
	}
	process.await(ctx, address)
	found, _, _ := process.forward.resolve(ctx, name) // a failure leaves no values
	for _, ip := range found {
		ips = append(ips, ip.String())
	}
	return ips
}

// Current reports whether an address needs no lookup, or a name server has just confirmed it. If not,
// a stranger that responds there may only have inherited an old IP address, which proves nothing.
func Current(address string) bool { return process.current(address) }

func (n *names) current(address string) bool {
	name, _ := split(address)
	if name == "" {
		return true
	}
	l := n.forward.peek(name).last
	return l != nil && l.err == nil && time.Since(l.ended) < currentFor
}

// Missing reports whether the latest response of a name server says that the name in an address does
// not exist.
func Missing(address string) bool {
	name, _ := split(address)
	return process.forward.peek(name).Missing
}

// Unresolved returns why the name in an address has no IP addresses, or nil if no lookup is to blame.
func Unresolved(address string) error {
	name, _ := split(address)
	switch e := process.forward.peek(name); {
	case len(e.Values) > 0:
	case e.last != nil:
		return e.last.err
	case e.pending != nil:
		return unanswered(name, nil)
	}
	return nil
}

// Listen listens at one IP address of a host. Like net.Listen it prefers IPv4, but it skips the
// addresses of other machines, and uses the last known ones if the lookup fails.
func Listen(address string) (net.Listener, error) { return process.listen(address) }

func (n *names) listen(address string) (l net.Listener, err error) {
	candidates, err := n.candidates(address)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: err}
	}
	for _, c := range candidates {
		l, err = net.Listen("tcp", c)
		if !errors.Is(err, syscall.EADDRNOTAVAIL) {
			break
		}
	}
	return l, err
}

// ListenAddresses returns the addresses among which Listen chooses, or nil if it would fail.
func ListenAddresses(address string) []*net.TCPAddr {
	candidates, _ := process.candidates(address)
	var all []*net.TCPAddr
	for _, c := range candidates {
		if a, err := net.ResolveTCPAddr("tcp", c); err == nil {
			all = append(all, a)
		}
	}
	return all
}

// candidates replaces the name in an address with each of its IP addresses, starting with IPv4.
func (n *names) candidates(address string) ([]string, error) {
	name, port := split(address)
	if name == "" {
		return []string{address}, nil
	}
	n.await(context.Background(), address)
	ips, _, err := n.forward.resolve(context.Background(), name)
	byFamily := func(a, b netip.Addr) int { return a.BitLen() - b.BitLen() }
	var all []string
	for _, ip := range slices.SortedStableFunc(slices.Values(ips), byFamily) {
		all = append(all, net.JoinHostPort(ip.String(), port))
	}
	return all, err
}

// HasName reports whether ip has one of the host names. A wildcard can match only by a reverse lookup.
// The lookups run concurrently, so that a slow one does not delay a match. The last result counts while
// a lookup is slow or fails, but not once a name server has denied it.
func HasName(ctx context.Context, ip netip.Addr, hosts []string) bool {
	return process.hasName(ctx, ip.Unmap().WithZone(""), hosts)
}

func (n *names) hasName(ctx context.Context, ip netip.Addr, hosts []string) bool {
	if len(hosts) == 0 {
		return false
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	matches := make(chan bool, len(hosts)+1)
	go func() {
		matches <- confirm(ctx, n.reverse, ip.String(), func(found string) bool {
			found = strings.TrimSuffix(found, ".")
			return slices.ContainsFunc(hosts, func(host string) bool {
				return host == found || strings.HasPrefix(host, "*.") && strings.HasSuffix(found, host[1:])
			})
		})
	}()
	for _, host := range hosts {
		go func() { // a wildcard fails without a query
			matches <- confirm(ctx, n.forward, host, func(found netip.Addr) bool { return found.WithZone("") == ip })
		}()
	}
	for range cap(matches) {
		if <-matches {
			return true
		}
	}
	return false
}

// confirm reports whether a value of a key matches. Only a finished lookup rules that out.
func confirm[T any](ctx context.Context, t *table[T], key string, match func(T) bool) bool {
	values, pending, _ := t.resolve(ctx, key) // a failure leaves no values
	if slices.ContainsFunc(values, match) && !t.peek(key).Missing {
		return true
	}
	if pending == nil {
		return false
	}
	select {
	case <-pending.done:
		return slices.ContainsFunc(pending.values, match)
	case <-ctx.Done():
		return false
	}
}
