package client

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/kvd-db/kvd/client/router"
	"github.com/kvd-db/kvd/kv"
)

// Client is a handle to one keyspace of a cluster. It is safe for concurrent use.
type Client struct {
	keyspace string
	pin      pin
	*shared
}

// shared is the state shared by all Clients derived from one call of Open.
type shared struct {
	router    *router.Router
	hooks     Hooks
	lazy      bool // views choose their timestamps late (WithLazySnapshots)
	unsettled unsettled
	settled   settled
	hot       hot
	leases    *leases
	closing   sync.Once
	closed    atomic.Bool
}

// Open connects to a cluster through any of the nodes in target. The target has the form
// "h1:7400,h2:7400" or "kvd://h1:7400,h2:7400/keyspace?tls=system". If it names no keyspace, the
// client uses "default". The keyspace does not have to exist yet.
func Open(ctx context.Context, target string, opts ...Option) (*Client, error) {
	t, err := parseTarget(target)
	if err != nil {
		return nil, typed(err)
	}
	s := settings{tls: t.tls}
	for _, o := range opts {
		o(&s)
	}
	dialer, err := s.dialer()
	if err != nil {
		return nil, typed(err)
	}
	config := router.Config{Seeds: t.seeds, Certs: dialer, Log: s.log, Locality: s.locality, FarFrom: s.farFrom}
	if err := s.token.configure(&config); err != nil {
		return nil, typed(err)
	}
	s.hooks.configure(&config)
	c := &Client{keyspace: t.keyspace, shared: &shared{router: router.New(config), hooks: s.hooks, lazy: s.lazy, leases: newLeases()}}
	if err := c.router.Connect(ctx, t.keyspace); err != nil && err.Kind != kv.NotFound {
		c.close()
		return nil, typed(err)
	}
	return c, nil
}

// In returns a client for another keyspace. It is cheap: both clients share their connections and
// routing cache, and closing either closes both.
func (c *Client) In(keyspace string) *Client {
	return &Client{keyspace: keyspace, pin: c.pin, shared: c.shared}
}

// Keyspace returns the name of the client's keyspace.
func (c *Client) Keyspace() string { return c.keyspace }

// Close aborts all calls in progress and closes all connections. It is safe to call more than once.
func (c *Client) Close() error {
	c.close()
	return nil
}

func (c *Client) close() {
	// The router's Close never returns an error.
	c.closed.Store(true)
	c.closing.Do(func() {
		c.leases.end()
		_ = c.router.Close()
		c.leases.running.Wait()
	})
}

// checkKey rejects keys that no node would accept.
func checkKey(key []byte) *kv.Error {
	switch {
	case len(key) == 0:
		return kv.Errorf(kv.Invalid, "a key must have at least one byte")
	case len(key) > kv.KeyBytesMax:
		return kv.LimitError("key bytes", kv.KeyBytesMax, int64(len(key)), "use a shorter key")
	}
	return nil
}
