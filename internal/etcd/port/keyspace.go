package port

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/kv"
)

// findOrCreate returns the topology of the keyspace, and creates the keyspace if it does not exist.
// It retries until it succeeds or ctx is done.
func (p *Port) findOrCreate(ctx context.Context, n Node, log hclog.Logger) (*kv.Topology, error) {
	r := n.Clients.Router()
	created := false
	for failures := 0; ; failures++ {
		a, err := p.lookUp(ctx, n, time.Second<<min(failures, 3))
		if err != nil && err.Kind == kv.NotFound {
			a, err = r.Admin(ctx, "", &kv.AdminRequest{
				CreateKeyspace: &kv.CreateKeyspace{Name: p.opts.Keyspace, Scheme: kv.SchemeRevisioned},
			})
			created = err == nil
			if err == nil || err.Kind == kv.Exists {
				continue
			}
		}
		if err == nil && a.Topology.Keyspaces[0].Scheme != kv.SchemeRevisioned {
			err = kv.Errorf(kv.Invalid, "the keyspace has the scheme %s, but etcd clients need a revisioned keyspace; name another keyspace in --etcd-listen", a.Topology.Keyspaces[0].Scheme)
		}
		if err == nil {
			if err := p.requireAuth(ctx, n, a.Topology.Keyspaces[0].ID, created, log); kv.KindOf(err) != kv.NotFound {
				return a.Topology, err
			}
			continue
		}
		if failures%10 == 1 {
			log.Warn("keyspace of the etcd port is unavailable; retrying", "error", err.Message)
		}
		if !r.Wait(ctx, r.Jitter(failures)) {
			return nil, err
		}
	}
}

// lookUp requests the keyspace's topology from the core's leader. If that fails or times out, it
// falls back to this node's replica of the core, so that a node that starts during an outage can
// serve its local data. If that topology is stale because the keyspace was dropped, awaitDrop
// detects it.
func (p *Port) lookUp(ctx context.Context, n Node, timeout time.Duration) (*kv.AdminResponse, *kv.Error) {
	remote, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	a, err := n.Clients.Router().Admin(remote, "",
		&kv.AdminRequest{Topology: &kv.TopologyQuery{Keyspace: p.opts.Keyspace}})
	if err == nil || err.Kind == kv.NotFound {
		return a, err
	}
	if a, failed := n.Host.Admin(ctx,
		&kv.AdminRequest{Topology: &kv.TopologyQuery{Keyspace: p.opts.Keyspace, Local: true}}); failed == nil {
		return a, nil
	}
	return nil, err
}

// awaitDrop blocks until the keyspace is dropped, and returns false if ctx is done first. It checks
// the topology only after a request has failed with NotFound, which can also mean a missing key.
func (p *Port) awaitDrop(ctx context.Context, s routedStore) bool {
	const checkInterval = time.Second
	for {
		select {
		case <-s.missing:
		case <-ctx.Done():
			return false
		}
		a, err := s.router.Admin(ctx, "", &kv.AdminRequest{Topology: &kv.TopologyQuery{Keyspace: p.opts.Keyspace}})
		if err != nil && err.Kind == kv.NotFound || err == nil && a.Topology.Keyspaces[0].ID != s.keyspace.ID {
			return true
		}
		if !s.router.Wait(ctx, checkInterval) {
			return false
		}
	}
}
