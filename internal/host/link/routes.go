package link

import (
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/resource/cadence"
	"github.com/kvd-db/kvd/internal/transport/route"
	"github.com/kvd-db/kvd/kv"
)

// routes shares a route.Table among the goroutines of the links, and gives each peer the path that
// the table has chosen.
type routes struct {
	timing route.Timing
	origin time.Time

	mu    sync.Mutex
	table *route.Table
	peers map[kv.NodeID]*Peer
}

func (r *routes) init(self Handshake) {
	r.timing = route.Timing{Support: self.Support}
	r.origin = time.Now()
	r.peers = map[kv.NodeID]*Peer{}
	r.table = route.NewTable(self.Node, r.timing, r.moved)
}

// moved is called by the table, with r.mu held.
func (r *routes) moved(id, via kv.NodeID) {
	x := r.peers[id]
	x.path.Swap(newPath(x.ctx, r.peers[via])).end()
}

// use calls f with exclusive access to the table.
func (r *routes) use(f func(t *route.Table, now kv.Instant)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f(r.table, kv.Instant(time.Since(r.origin)))
}

// report is like use for an event of a connection. It drops the event if the path has been replaced.
func (r *routes) report(on *path, f func(t *route.Table, now kv.Instant)) {
	r.use(func(t *route.Table, now kv.Instant) {
		if on.ctx.Err() == nil {
			f(t, now)
		}
	})
}

func (r *routes) add(x *Peer) {
	x.path.Store(newPath(x.ctx, nil))
	r.use(func(t *route.Table, now kv.Instant) {
		r.peers[x.id] = x
		t.Add(now, x.id)
	})
}

func (r *routes) remove(x *Peer) {
	r.use(func(t *route.Table, _ kv.Instant) {
		t.Remove(x.id)
		delete(r.peers, x.id)
	})
}

// Offer returns those of the given nodes to which this node can relay. It suits Options.Offer.
func (p *Peers) Offer(targets []kv.NodeID) (offered []kv.NodeID) {
	p.routes.use(func(t *route.Table, now kv.Instant) { offered = t.Offer(now, targets) })
	return offered
}

// CutOff reports whether no route to a peer has worked for several seconds.
func (p *Peers) CutOff(id kv.NodeID) (cut bool) {
	p.routes.use(func(t *route.Table, now kv.Instant) { cut = t.CutOff(now, id) })
	return cut
}

// askForRelays sends the table's queries until p is closed.
func (p *Peers) askForRelays() {
	if p.tunnel == nil {
		return
	}
	for cadence.Wait(p.ctx, p.routes.timing.Tick()) {
		var queries []route.Query
		p.routes.use(func(t *route.Table, now kv.Instant) { queries = t.Tick(now) })
		for _, q := range queries {
			x, frame := p.Get(q.Relay), queryFrame(q.Targets, 0)
			if x != nil {
				queued := x.urgent.signal(frame)
				if !queued {
					x.out.signal(frame)
				}
			}
		}
	}
}
