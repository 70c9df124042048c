package router

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/transport/dial"
	"github.com/kvd-db/kvd/internal/transport/identity"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

const (
	// refreshTryMax is the timeout of a topology request to one node, apart from its round trips: four
	// for the connection, the request and its forwarding.
	refreshTryMax = time.Second
	// refreshNextAfter is the delay before the next node is queried in parallel. At most four
	// requests are in flight.
	refreshNextAfter = refreshTryMax / 4
)

// refresh is a topology request in flight, shared by all callers that need it.
type refresh struct {
	done chan struct{}
	err  *kv.Error // the result; valid once done is closed
}

// refreshKey identifies the refreshes that can share one request.
type refreshKey struct {
	keyspace string // "" for all
	// precaution means that requests have failed, but nothing shows that the map is stale. Such a
	// refresh leaves out the nodes that are hard to connect to (link.spared).
	precaution bool
	local      bool // the map of the nearest node will do
}

// refresher keeps the map current, with at most one topology request in flight per key.
type refresher struct {
	router   *Router
	inFlight map[refreshKey]*refresh // guarded by Router.mu
}

// start starts fetching the topology, or joins a fetch already in flight.
func (rf *refresher) start(key refreshKey) (_ *refresh, joined bool) {
	r := rf.router
	r.mu.Lock()
	defer r.mu.Unlock()
	if f := rf.inFlight[key]; f != nil {
		return f, true
	}
	f := &refresh{done: make(chan struct{})}
	if r.closed {
		f.err = r.whyClosed()
		close(f.done)
		return f, false
	}
	rf.inFlight[key] = f
	q := r.session.Map.Ask(key.keyspace)
	r.running.Go(func() {
		t, err := rf.fetch(r.stop, &q.TopologyQuery, key)
		r.mu.Lock()
		switch {
		case err == nil:
			r.note(t.Heard)
			r.distances.within.Store(int64(t.Farthest))
			r.session.LearnAnswer(q, t)
		case err.Kind == kv.NotFound:
			learned := r.session.Map.LearnNotFound(q)
			if !learned {
				err = nil // a newer response showed that the keyspace exists
			}
		}
		f.err = err
		delete(rf.inFlight, key)
		close(f.done)
		r.mu.Unlock()
		if t != nil {
			prepareNames(t.Nodes)
		}
		if err == nil && r.config.OnTopology != nil {
			r.config.OnTopology(Change{Kind: "map"})
		}
	})
	return f, false
}

// prepareNames resolves the names of nodes in advance, because the name server may be down by the time
// that one of them becomes a leader.
func prepareNames(nodes []kv.NodeInfo) {
	for _, n := range nodes {
		if !n.Replaced {
			dial.Prepare(n.Address)
		}
	}
}

// fetch queries all known nodes until one responds. The first pass requests the core's
// authoritative topology, and the second a node's local view, unless the key reverses that order. On
// return, q.Local tells which pass succeeded.
func (rf *refresher) fetch(ctx context.Context, q *kv.TopologyQuery, key refreshKey) (*kv.Topology, *kv.Error) {
	r := rf.router
	if err := r.pin.choose(ctx); err != nil {
		return nil, err
	}
	last := errNoAddresses()
	for _, local := range []bool{key.local, !key.local} {
		q.Local = local
		t, mismatched, err := rf.queryNodes(ctx, *q, key.precaution)
		switch {
		case ctx.Err() != nil:
			return nil, r.whyClosed()
		case t != nil:
			return t, nil
		case err != nil && endsRound(err, local):
			return nil, err
		}
		if err := mismatched.final(); err != nil && r.config.Local == nil {
			return nil, err
		}
		if mismatched.foreign > 0 && mismatched.foreign == mismatched.asked && len(r.Nodes()) == 0 {
			// The seeds or the stated ID are wrong.
			return nil, kv.Errorf(kv.Invalid, "%s", mismatched.lastForeign.Quote())
		}
		last = cmp.Or(mismatched.last, mismatched.lastForeign, err, last)
	}
	return nil, kv.Errorf(kv.Unavailable, "cannot get the partition map from any node: %v", last)
}

// endsRound reports whether every node would return the same error to a topology query, so that
// querying more nodes is pointless.
//
// NotFound counts only if the core was asked. A node's local view may lack a keyspace that others
// already know.
func endsRound(err *kv.Error, local bool) bool {
	return err.Kind == kv.NotFound && !local || err.Kind == kv.Denied || err.Kind == kv.TooNew
}

// queryNodes queries each node once until one returns the map. It moves on as soon as a node fails
// or is slow, so that the timeouts of hung nodes overlap.
func (rf *refresher) queryNodes(
	ctx context.Context, q kv.TopologyQuery, precaution bool,
) (_ *kv.Topology, mismatched mismatches, last *kv.Error) {
	r := rf.router
	type result struct {
		response *kv.AdminResponse
		err      *kv.Error
	}
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	left := r.addresses()
	if source := r.distances.source.Load(); q.Local && source != nil && r.config.Local == nil {
		if i := slices.Index(left, *source); i > 0 {
			left[0], left[i] = left[i], left[0]
		}
	}
	results := make(chan result, len(left))
	for inFlight := 0; inFlight+len(left) > 0 && ctx.Err() == nil; {
		var next <-chan time.Time
		if len(left) > 0 {
			address := left[0]
			left = left[1:]
			inFlight++
			next = time.After(refreshNextAfter)
			asking.Go(func() {
				r.mu.Lock()
				l := r.links[linkKey{address: address}]
				r.mu.Unlock()
				if precaution && l != nil && l.spared() {
					results <- result{err: notConnected(address, nil)}
					return
				}
				ctx, cancel := context.WithTimeout(ctx, refreshTryMax+6*r.Distance())
				defer cancel()
				asked := time.Now()
				a, err := r.adminAt(ctx, address, &kv.AdminRequest{Topology: &q})
				if err == nil && a.Topology != nil {
					r.mu.Lock()
					r.noteDrawn(a.Topology.Drawn, asked)
					r.version = max(r.version, a.Topology.Version)
					r.lifetimesFrom = max(r.lifetimesFrom, a.Topology.LifetimesFrom)
					r.mu.Unlock()
				}
				results <- result{a, err}
			})
		}
		select {
		case <-next:
		case x := <-results:
			if x.err == nil {
				return x.response.Topology, mismatched, nil
			}
			inFlight, last = inFlight-1, x.err
			if endsRound(last, q.Local) {
				return nil, mismatched, last
			}
			mismatched.note(last)
		}
	}
	return nil, mismatched, last
}

// addresses returns the addresses of all known nodes and seeds in random order, with the local node
// or the entrances first.
func (r *Router) addresses() []string {
	entrances := r.entrances()
	r.mu.Lock()
	defer r.mu.Unlock()
	var all []string
	seen := map[string]bool{}
	add := func(address string) {
		if address != "" && !seen[address] {
			seen[address] = true
			all = append(all, address)
		}
	}
	for _, i := range rand.Perm(len(entrances)) {
		add(entrances[i])
	}
	first := len(all)
	for _, n := range r.session.Map.Nodes() {
		if !n.Replaced {
			add(n.Address)
		}
	}
	for _, s := range r.config.Seeds {
		add(s)
	}
	rest := all[first:]
	rand.Shuffle(len(rest), func(i, j int) { rest[i], rest[j] = rest[j], rest[i] })
	if r.config.Local != nil {
		all = append([]string{r.config.Local.Info().Address}, all...)
	}
	return all
}

// adminAt sends one admin request to one node. Unavailable means that the request was not executed.
// A lost response is reported as Ambiguous.
func (r *Router) adminAt(ctx context.Context, address string, q *kv.AdminRequest) (*kv.AdminResponse, *kv.Error) {
	if local := r.config.Local; local != nil && local.Info().Address == address {
		a, err := local.Admin(ctx, q)
		return a, kv.AsError(err)
	}
	l, bad := r.link(linkKey{address: address})
	if bad != nil {
		return nil, bad
	}
	l.calls.Add(1)
	defer l.calls.Add(-1)
	connected := l.connect(ctx)
	if !connected {
		return nil, l.whyNotConnected()
	}
	began := time.Now()
	a, err := wire.CallAdmin(ctx, l.admin, q)
	if err == nil && q.Topology != nil {
		l.route.noteExchange(time.Since(began))
	}
	// Behind a proxy, the cluster can change while the connection stays open.
	cluster := identity.OfRefusal(wire.FromStatus(err))
	if err == nil && a.Topology != nil {
		cluster = a.Topology.ClusterID
	}
	if cluster != 0 {
		if bad := r.pin.verify(address, cluster); bad != nil {
			return nil, bad
		}
	}
	// The first map of a node of 0.6.0 may have a version below the floor, but never lacks one.
	if err == nil && q.Topology != nil && a.Topology.Version == 0 && !a.Topology.Stale {
		return nil, wire.OldNode("the node at " + address)
	}
	if err == nil && a.Node != nil && l.route.seed && !l.tunneled.Load() {
		if wrong := l.route.checkNode(a.Node.Info.ID); wrong != nil {
			l.route.startRelaying() // the connection to a seed is older than the map, so its node was not checked
			l.route.retireLinks()
			return r.adminAt(ctx, address, q)
		}
	}
	if err == nil {
		return a, nil
	}
	if q.Topology != nil && status.Code(err) == codes.Unimplemented {
		etcd := l.servesEtcd(ctx)
		if etcd {
			return nil, etcdPortError(address)
		}
	}
	e := wire.FromStatus(err)
	if e.Kind == kv.Unavailable && !wire.Answered(err) {
		e.Kind = kv.Ambiguous
	}
	return nil, markEncryptedOnly(address, e)
}

// connect waits for the gRPC connection, up to connectMax and the round trips of the handshakes, and
// reports whether it is ready.
func (l *link) connect(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, connectMax+4*l.router.Distance())
	defer cancel()
	for {
		state := l.conn.GetState()
		switch state {
		case connectivity.Ready:
			return true
		case connectivity.Idle:
			l.conn.Connect()
		case connectivity.TransientFailure, connectivity.Shutdown:
			return false
		}
		if !l.conn.WaitForStateChange(ctx, state) {
			return false
		}
	}
}
