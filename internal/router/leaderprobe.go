package router

import (
	"bytes"
	"context"
	"math/rand/v2"
	"time"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// A stalled node keeps its connections open while its partitions elect new leaders. So while a node
// with pending requests is unresponsive, the router queries another replica of each affected
// partition for the current leader. If the leader has changed, the attempts pending at the stalled
// node count as lost: they are retried, or fail with an unknown outcome.

const (
	// quietAfter is how long a leader may send nothing before a router inside a node sends requests
	// to its own node first. That node can name the current leader without a network message.
	quietAfter = 100 * time.Millisecond
	// probeAfter is how long a node with pending requests may be unresponsive before other replicas
	// are probed. It is long enough that a slow disk does not cause many probes.
	probeAfter = 500 * time.Millisecond
	// probesMax is the maximum number of concurrent leader probes per link.
	probesMax = 16
	// probeTimeout is the timeout of a probe. A replica without a leader responds once it has one,
	// or after half of this time.
	probeTimeout = time.Second
	// probeRoundTrips is added to it: two for the election, and one for the probe.
	probeRoundTrips = 3
)

// quiet reports whether nothing has been received from a node for quietAfter, with or without
// pending requests. r.mu must be held.
func (r *Router) quiet(n kv.NodeID) bool {
	info, _ := r.session.Map.Node(n)
	for lane := range lanes {
		l := r.links[linkKey{address: info.Address, lane: lane}]
		if l != nil && time.Since(time.Unix(0, l.heard.Load())) < quietAfter {
			return false
		}
	}
	return true
}

// probeLeaders checks in the background whether the partitions with pending requests have moved
// their leaders away from this unresponsive node. l.mu must be held.
func (l *link) probeLeaders() {
	for _, c := range l.pending {
		p := c.at.partition
		if p == 0 || l.probing[p] || len(l.probing) == probesMax {
			continue
		}
		l.probing[p] = true
		probe := &leaderProbe{
			router:     l.router,
			silent:     l.address,
			partition:  p,
			key:        bytes.Clone(c.Op.Inside()),
			revisioned: c.Op.Request.Revisioned != nil,
		}
		l.router.running.Go(func() {
			moved := probe.moved()
			l.mu.Lock()
			defer l.mu.Unlock()
			delete(l.probing, p)
			if moved {
				l.failAttempts(p)
			}
		})
	}
}

// failAttempts fails the pending attempts for partition p, whose leader has moved. l.mu must be
// held.
func (l *link) failAttempts(p kv.PartitionID) {
	for _, c := range l.pending {
		if c.at.partition == p {
			l.lose(c, kv.Errorf(kv.Unavailable, "%s is unresponsive and no longer leads partition %d", l.address, p))
		}
	}
}

// leaderProbe finds out whether an unresponsive node still leads a partition.
type leaderProbe struct {
	router     *Router
	silent     string // address of the unresponsive node
	partition  kv.PartitionID
	key        kv.Key // a key in the partition's keyspace
	revisioned bool   // the partition belongs to a revisioned keyspace
}

// moved reports whether another node now leads the partition, or a merge has replaced it.
func (p *leaderProbe) moved() bool {
	if at := p.router.leaderAddress(p.partition); at == "" || at == p.silent {
		p.queryLeader()
	}
	at := p.router.leaderAddress(p.partition)
	return at != "" && at != p.silent || p.merged()
}

// merged reports whether the map has lost the partition, but not its keyspace. After a drop, only the
// pending response can tell whether a write was executed, so the attempt must keep waiting for it.
func (p *leaderProbe) merged() bool {
	r := p.router
	r.mu.Lock()
	defer r.mu.Unlock()
	_, known := r.session.Map.Partition(p.partition)
	return !known && !p.revisioned && r.session.Map.KeyspaceName(p.key) != ""
}

// queryLeader queries another replica for the current leader and updates the map.
func (p *leaderProbe) queryLeader() {
	r := p.router
	r.mu.Lock()
	location, ok := r.session.Map.Partition(p.partition)
	if !ok {
		r.mu.Unlock()
		return
	}
	d, term, node := location.Descriptor, location.Term, p.otherVoter(location.Descriptor)
	r.mu.Unlock()
	// The probe is an ordinary request that only a leader serves. A success thus shows that the
	// node leads, and a follower's refusal names the leader. The data is ignored.
	q := &kv.Request{
		Partition:  p.partition,
		Generation: d.Generation,
		Read:       &kv.Read{Keys: []kv.Key{d.Span.Start.Next()}},
	}
	if p.revisioned {
		q.Read = nil
		q.Revisioned = &kv.RevisionedRequest{State: &kv.StateQuery{}}
	} else if r.IsUser() {
		q.Read = nil
		q.Scan = emptyScan(d.Span.Start)
	}
	ctx, cancel := context.WithTimeout(r.stop, probeTimeout+probeRoundTrips*r.Distance())
	defer cancel()
	a, err := p.sendOnce(ctx, node, q)
	switch {
	case err == nil:
		p.learnLeader(q, node, max(a.Term, term))
	case err.Kind == kv.NotLeader && err.Leader != 0:
		p.learnLeader(q, err.Leader, err.Term)
	case err.Kind == kv.WrongPartition && !p.revisioned: // the partition may have merged
		r.mu.Lock()
		keyspace := r.session.Map.KeyspaceName(d.Span.Start)
		r.mu.Unlock()
		f, _ := r.refresher.start(refreshKey{keyspace: keyspace})
		select {
		case <-f.done:
		case <-ctx.Done():
		}
	}
}

// learnLeader records the leader of q's partition in the map.
func (p *leaderProbe) learnLeader(q *kv.Request, leader kv.NodeID, term kv.Term) {
	r := p.router
	r.mu.Lock()
	before := r.leaderOf(q)
	r.session.Map.LearnLeader(q.Partition, leader, term)
	after := r.leaderOf(q)
	r.mu.Unlock()
	if after != before && r.config.OnTopology != nil {
		r.config.OnTopology(Change{
			Kind:      "leader",
			Partition: q.Partition,
			From:      r.address(before),
			To:        r.address(after),
		})
	}
}

// otherVoter returns the node to probe: the node in this process if it has a replica, or else a
// random voter whose address is not silent. It returns 0 if there is none. Router.mu must be held.
func (p *leaderProbe) otherVoter(d *kv.Descriptor) kv.NodeID {
	r := p.router
	if r.config.Local != nil {
		if own, ok := d.ReplicaOn(r.config.Local.Info().ID); ok {
			return own.Node
		}
	}
	var others []kv.NodeID
	for _, x := range d.Replicas {
		if info, _ := r.session.Map.Node(x.Node); x.Role == kv.RoleVoter && info.Address != p.silent {
			others = append(others, x.Node)
		}
	}
	if len(others) == 0 {
		return 0
	}
	return others[rand.IntN(len(others))]
}

// sendOnce sends a request to one node, without retries.
func (p *leaderProbe) sendOnce(ctx context.Context, node kv.NodeID, q *kv.Request) (*kv.Response, *kv.Error) {
	x, ask := newClientCall(), routing.Action{Node: node, Request: q}
	x.end.at, _ = ctx.Deadline()
	if local := p.router.config.Local; local != nil && local.Info().ID == node {
		s := x.submitLocal(ctx, local, ask)
		select {
		case d := <-x.delivered:
			return d.response, d.err
		case <-ctx.Done():
			local.Cancel(s)
			return nil, errNoResponse
		}
	}
	l, err := p.router.linkTo(ctx, ask)
	if err == nil {
		err = l.submit(x, q, time.Now(), 0)
	}
	if err != nil {
		return nil, err
	}
	d, _ := x.await(ctx, l)
	switch d.how {
	case responded:
		err = wire.DecodeResponse(d.body, &x.reply)
		return &x.reply.Response, err
	case errored:
		return nil, wire.DecodeError(d.body)
	}
	return nil, errNoResponse
}

// awaitLateRefusal waits briefly for the reply to a write that the local node has canceled for lack
// of a leader (a context cause of kind Unavailable). The write is then most likely waiting at a
// replica that is about to reject it. Without that rejection, its outcome would be unknown.
func (c *ClientCall) awaitLateRefusal(ctx context.Context) (delivery, bool) {
	if c.router == nil || c.router.config.Local == nil || !c.retrier.Once() ||
		kv.KindOf(context.Cause(ctx)) != kv.Unavailable {
		return delivery{}, false
	}
	select {
	case d := <-c.delivered:
		return d, true
	case <-time.After(probeTimeout + probeRoundTrips*c.router.Distance()):
	case <-c.router.stop.Done():
	}
	return delivery{}, false
}

var errNoResponse = kv.Errorf(kv.Unavailable, "the node did not respond")
