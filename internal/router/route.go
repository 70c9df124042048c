package router

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/connectivity"

	"github.com/kvd-db/kvd/internal/backoff"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/relay"
	"github.com/kvd-db/kvd/kv"
)

// A client that cannot reach a node at its advertised address asks a seed for a tunnel to it (package
// relay). The rest of the router treats a tunnel like any other connection.

const (
	// relayAfter is the head start of a direct connection, which exceeds nearly any round trip.
	relayAfter = 250 * time.Millisecond
	// tunnelAttemptsMin applies even to a single seed, because a load balancer may pick a dead node.
	tunnelAttemptsMin = 3
)

var (
	// tunnelPauses separate the attempts to open a tunnel to a node that is probably just down. They
	// spare the other nodes a handshake per client and retry, and the first one outlasts an election.
	tunnelPauses = backoff.Policy{Min: time.Second, Max: 16 * time.Second}
	// directPauses separate the attempts to reach a relayed node directly.
	directPauses = backoff.Policy{Min: time.Second, Max: 10 * time.Second}

	errNoTunnel = errors.New("no tunnel has opened") // explain adds the cause
)

// route records how one address is reached. All links to the address share it.
type route struct {
	router  *Router
	address string
	seed    bool

	relayed     atomic.Bool           // new connections use tunnels, and regain is running
	quickest    atomic.Int64          // see noteExchange; 0 before the first
	reached     atomic.Bool           // the node has responded directly at some time
	misdirected atomic.Bool           // the latest direct response came from another node
	failure     atomic.Pointer[error] // why the latest tunnel failed; nil after any success

	mu        sync.Mutex
	pause     time.Duration // the latest of tunnelPauses; 0 after a direct connection
	notBefore time.Time     // the end of that pause
}

func (r *Router) routeTo(address string) *route {
	rt, ok := r.routes.Load(address)
	if !ok {
		rt, _ = r.routes.LoadOrStore(address, &route{
			router:  r,
			address: address,
			seed:    slices.Contains(r.config.Seeds, address),
		})
	}
	return rt.(*route)
}

// advertised reports whether the map has a node with this address.
func (r *Router) advertised(address string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.session.Map.Nodes(), func(n kv.NodeInfo) bool {
		return n.Address == address && !n.Replaced
	})
}

// learnAddress refreshes the map if it lacks an address that a caller has named, and reports whether it
// has the address now. A node may have joined or moved, and tunnels lead only to addresses in the map.
func (r *Router) learnAddress(ctx context.Context, address string) bool {
	if r.config.Local != nil || slices.Contains(r.config.Seeds, address) || r.advertised(address) {
		return false
	}
	f, _ := r.refresher.start(refreshKey{})
	select {
	case <-f.done:
	case <-ctx.Done():
	}
	return r.advertised(address)
}

// expected reports whether a direct connection should work whenever the node is running.
func (rt *route) expected() bool { return (rt.seed || rt.reached.Load()) && !rt.misdirected.Load() }

// reach opens a connection directly or through a tunnel. open runs once for each path that is tried.
// If both fail, the error is that of the direct one.
func reach[C io.Closer](
	ctx context.Context, rt *route, open func(ctx context.Context, connect certs.Connect, direct bool) (C, error),
) (C, error) {
	if rt.relayed.Load() {
		return open(ctx, rt.tunnel, false)
	}
	var accepted atomic.Bool
	paths := []certs.Connect{func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := rt.router.direct(connectTCP)(ctx, address)
		accepted.Store(err == nil)
		return conn, err
	}, rt.tunnel}
	// A tunnel would add to the load of a slow node.
	overdue := func() bool { return !accepted.Load() || !rt.expected() }
	conn, winner, errs := race(ctx, len(paths), relayAfter, overdue, func(ctx context.Context, i int) (C, error) {
		return open(ctx, paths[i], i == 0)
	})
	if winner == 1 {
		rt.startRelaying()
		return conn, nil
	}
	return conn, errs[0]
}

// relays returns the seeds that may relay, starting with those that have responded before.
func (rt *route) relays() (seeds []string) {
	r := rt.router
	if r.config.Local != nil || !r.advertised(rt.address) {
		return nil
	}
	for _, i := range rand.Perm(len(r.config.Seeds)) {
		seed := r.config.Seeds[i]
		switch _, responded := r.pin.members.Load(seed); {
		// The unreachable address cannot relay to itself, unless another node responds there.
		case seed == rt.address && !rt.misdirected.Load():
		case responded && !r.routeTo(seed).relayed.Load():
			seeds = slices.Insert(seeds, 0, seed)
		default:
			seeds = append(seeds, seed)
		}
	}
	return seeds
}

// inOutage reports whether a node that has responded directly is now hard to connect to, and no
// connection is left. The seeds are then probably down or slow too, and the tunnels of many clients would
// multiply their handshakes. A seed that works ends this state, because retries refresh the map.
func (r *Router) inOutage() (failing bool) {
	r.mu.Lock()
	links := slices.Collect(maps.Values(r.links))
	r.mu.Unlock()
	for _, l := range links {
		if l.open() || l.conn.GetState() == connectivity.Ready {
			return false
		}
		failing = failing || l.route.reached.Load() && l.spared()
	}
	return failing
}

// tunnelIsDue applies tunnelPauses, and starts no relaying during an outage.
//
// The pauses are for an address that should work, whose node is probably down. They do not apply
// once the route is relayed or leads to a wrong node, because a tunnel is then the only way.
func (rt *route) tunnelIsDue() bool {
	if rt.relayed.Load() || rt.misdirected.Load() {
		return true
	}
	return (!rt.expected() || rt.pauseIsOver()) && !rt.router.inOutage()
}

// pauseIsOver starts the first pause of an address that has worked, and reports whether none is running.
func (rt *route) pauseIsOver() bool {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	if rt.pause == 0 && rt.reached.Load() {
		rt.startPause()
	}
	return time.Now().After(rt.notBefore)
}

// startPause starts the next of tunnelPauses. rt.mu must be held.
func (rt *route) startPause() {
	rt.pause = tunnelPauses.Next(rt.pause)
	rt.notBefore = time.Now().Add(rt.pause)
}

// tunnel is a certs.Connect that goes through a seed.
func (rt *route) tunnel(ctx context.Context, address string) (net.Conn, error) {
	r, seeds := rt.router, rt.relays()
	if len(seeds) == 0 || ctx.Err() != nil || !rt.tunnelIsDue() {
		return nil, errNoTunnel
	}
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	dialer := relay.Dialer{
		Certs:   r.config.Certs,
		Connect: connectTCP,
		Token:   r.config.firstBatch(),
		Verify:  r.pin.verify,
	}
	conn, winner, _ := race(ctx, max(len(seeds), tunnelAttemptsMin), connectMax, func() bool { return true },
		func(ctx context.Context, i int) (net.Conn, error) {
			seed := seeds[i%len(seeds)]
			if i >= len(seeds) && r.advertised(seed) && r.routeTo(seed).expected() {
				return nil, errNoTunnel // a node's own address is no load balancer
			}
			conn, err := dialer.Open(ctx, seed, relay.Request{Target: address})
			if err == nil || ctx.Err() != nil {
				return conn, err
			}
			rt.failure.Store(new(fmt.Errorf("%s cannot relay: %w", seed, err)))
			// The target or the credentials are at fault, or the only seed cannot relay. Further
			// attempts would cost handshakes and end in the same way.
			if kv.AsError(err).What == relay.NoTarget || kv.KindOf(err) == kv.Denied ||
				len(seeds) == 1 && errors.Is(err, relay.ErrUnsupported) {
				giveUp()
			}
			return nil, err
		})
	if winner < 0 {
		rt.mu.Lock()
		defer rt.mu.Unlock()
		rt.startPause()
		return nil, errNoTunnel
	}
	rt.failure.Store(nil)
	return conn, nil
}

// explain adds to the error of a connection why no tunnel has taken its place.
func (rt *route) explain(why *kv.Error) *kv.Error {
	failure := rt.failure.Load()
	if failure == nil || rt.expected() && !rt.relayed.Load() {
		return why
	}
	return why.WithMessage("%s; this advertised address is unreachable, and %v", why.Quote(), *failure).
		WithRemedy("; check that the node runs, and its --advertise")
}

// checkNode returns an error if the map has another address for the node that has responded at this
// one. That happens when a forwarded port has the number that another node advertises.
func (rt *route) checkNode(id kv.NodeID) *kv.Error {
	r := rt.router
	if own := r.address(id); r.config.Local == nil && own != "" && own != rt.address && r.advertised(rt.address) {
		rt.misdirected.Store(true)
		return kv.Errorf(kv.Unavailable, "%s leads to node %d, which advertises %s: check the forwarded ports",
			rt.address, id, own)
	}
	return nil
}

// noteDirect records that the right node has responded at the address.
func (rt *route) noteDirect() {
	rt.reached.Store(true)
	rt.misdirected.Store(false)
	rt.failure.Store(nil)
	rt.mu.Lock()
	defer rt.mu.Unlock()
	rt.pause = 0
	rt.notBefore = time.Time{}
}

func (rt *route) startRelaying() {
	r := rt.router
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.closed {
		already := rt.relayed.Swap(true)
		if !already {
			r.running.Go(rt.regain)
		}
	}
}

// regain ends the relaying once the node responds directly, or has left the map.
func (rt *route) regain() {
	r := rt.router
	r.log.Debug("relaying the connections to an unreachable address", "node", rt.address)
	for pause := directPauses.Min; r.Wait(r.stop, backoff.Jitter(pause)); pause = directPauses.Next(pause) {
		if !r.advertised(rt.address) {
			break
		}
		if g, err := rt.greet(r.stop, connectTCP, true); err == nil {
			_ = g.Close()
			r.log.Debug("the address is reachable again", "node", rt.address)
			break
		}
	}
	rt.relayed.Store(false)
	rt.retireLinks()
}

// retireLinks makes new requests open new connections. The old ones close once their requests have
// finished, so that none is left with an unknown outcome.
func (rt *route) retireLinks() {
	r := rt.router
	r.mu.Lock()
	defer r.mu.Unlock()
	for lane := range lanes {
		key := linkKey{rt.address, lane}
		if l := r.links[key]; l != nil {
			delete(r.links, key)
			r.running.Go(func() {
				for r.Wait(r.stop, checkEvery) {
					retired := l.retireIfIdle()
					if retired {
						break
					}
				}
				l.close()
			})
		}
	}
}

// entrances returns the seeds that respond but that no node advertises, such as forwarded ports. It
// returns none once a node has responded at its own address.
func (r *Router) entrances() (seeds []string) {
	for _, seed := range r.config.Seeds {
		if _, responded := r.pin.members.Load(seed); responded && !r.advertised(seed) {
			seeds = append(seeds, seed)
		}
	}
	for _, rt := range r.routes.Range {
		if rt := rt.(*route); rt.reached.Load() && !rt.relayed.Load() {
			return nil
		}
	}
	return seeds
}

// Forwarded reports whether the router knows its cluster only through addresses that no node advertises.
func (r *Router) Forwarded() bool { return len(r.entrances()) > 0 }

// Probe connects to the node that advertises an address, and reports whether a seed has to relay.
func (r *Router) Probe(ctx context.Context, address string) (relayed bool, _ *kv.Error) {
	rt := r.routeTo(address)
	g, err := reach(ctx, rt, rt.greet)
	if err != nil {
		learned := r.learnAddress(ctx, address)
		if learned {
			g, err = reach(ctx, rt, rt.greet)
		}
	}
	if err != nil {
		return false, rt.explain(notConnected(address, err))
	}
	_ = g.Close()
	return rt.relayed.Load(), nil
}
