package client

import (
	"cmp"
	"context"
	"log/slog"

	"github.com/kvd-db/kvd/client/router"
	"github.com/kvd-db/kvd/kv"
)

// A shared belongs to one cluster. To adopt another cluster, the client creates a new one, so nothing
// carries over: whatever has started keeps the old one, whose router fails all requests.

// ClusterID returns the ID of the cluster to which the client sends new calls.
func (c *Client) ClusterID() uint64 { return c.current().router.Cluster() }

// PinnedToCluster returns a client that stays with the current cluster. Once c has adopted another one
// (see Open), its calls fail with ErrClusterChanged. Use it for work that spans several calls.
func (c *Client) PinnedToCluster() *Client { return c.current() }

// bind returns the handle on which a call runs from start to end. Every exported method that reaches
// the cluster must begin with it.
func (c *Client) bind(ctx context.Context) *Client {
	if c.fixed != nil {
		router.AwaitReplacement(ctx, c.latest().router)
	}
	return c.current()
}

// current returns a handle that is tied to the cluster that c uses now.
func (c *Client) current() *Client {
	switch {
	case c.fixed == nil:
		return c
	case c.next.Load() == nil:
		return c.fixed
	}
	return &Client{keyspace: c.keyspace, shared: c.latest()}
}

// bind is like Client.bind.
func (a *Admin) bind(ctx context.Context) *Admin { return a.client.bind(ctx).Admin() }

// bind is like Client.bind.
func (g *Group) bind(ctx context.Context) *Group {
	if !g.adopts {
		return g
	}
	router.AwaitReplacement(ctx, g.shared.latest().router)
	return &Group{shared: g.shared.latest(), name: g.name}
}

// adopting returns a handle that moves on to adopted clusters.
func (s *shared) adopting(keyspace string) *Client {
	pair := &[2]Client{{keyspace: keyspace, shared: s}, {keyspace: keyspace, shared: s}} // one allocation
	pair[0].fixed = &pair[1]
	return &pair[0]
}

func (s *shared) latest() *shared {
	for s.next.Load() != nil {
		s = s.next.Load()
	}
	return s
}

// newShared returns the state for one cluster.
func newShared(config router.Config, o *settings, previous *shared) *shared {
	s := &shared{
		log:      cmp.Or(o.log, slog.Default()),
		hooks:    o.hooks,
		lazy:     o.lazy,
		leases:   newLeases(),
		previous: previous,
		node:     o.node,
	}
	if o.cluster == nil {
		config.OnReplaced = func(cluster uint64) {
			config.Cluster = cluster
			s.leases.loseAll(ErrLeaseLost) // first, so that no write to the new cluster relies on one
			s.next.Store(newShared(config, o, s))
		}
	}
	s.router = router.New(config)
	return s
}

// senderOf returns a handle for the cluster to which the client sent a commit, or for the current one
// if it has no record. Any other cluster would report the commit as aborted.
func (c *Client) senderOf(id TxID) *Client {
	for s := c.latest(); s != nil; s = s.previous {
		if _, ok := s.unsettled.find(id); ok || s.settled.find(id) != Unknown {
			return &Client{keyspace: c.keyspace, shared: s}
		}
	}
	return c.current()
}

// errClosed returns the error for a call whose router has ended.
func (s *shared) errClosed() *kv.Error {
	return cmp.Or(router.Replaced(s.router), kv.Errorf(kv.Closed, "the client is closed"))
}
