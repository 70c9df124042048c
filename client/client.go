package client

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// Client is a handle to one keyspace of a cluster. It is safe for concurrent use.
type Client struct {
	keyspace string
	pin      pin
	*shared
}

// shared is the state that is shared by all Clients derived from one call of Open.
type shared struct {
	router    *router.Router
	log       *slog.Logger
	hooks     Hooks
	lazy      bool // views choose their timestamps late (WithLazySnapshots)
	unsettled unsettled
	settled   settled
	hot       hot
	warnings  conflictWarnings
	leases    *leases
	closing   sync.Once
	closed    atomic.Bool
	added     atomic.Pointer[time.Time] // the last call of converting
	node      *router.Embedded          // nil unless the client owns a node
}

// Open connects to a cluster through any of the nodes in target. The target has the form
// "h1:7400,h2:7400" or "kvd://h1:7400,h2:7400/keyspace?certs=DIR". If it names no keyspace, the
// client uses "default". The keyspace does not have to exist yet. One reachable address is enough: the
// node behind it relays the connections to nodes that the client cannot reach directly.
//
// The target's options are separated by "&". certs=DIR, token_file=FILE and cluster_id=ID correspond to
// WithCerts, WithTokenFile and WithClusterID, and tls=system trusts the system's root certificates.
// Certificates and tokens in opts override those in the target.
//
// The client stays with the cluster that the target's addresses report first. If they later lead to
// another cluster, such as one that a node has founded on an empty directory, calls fail with
// ErrClusterChanged until the first cluster is back. To use the other cluster, call Open again.
// WithClusterID, or the option cluster_id=ID in the target, also rules out a wrong cluster at the start.
func Open(ctx context.Context, target string, opts ...Option) (*Client, error) {
	t, err := parseTarget(target)
	if err != nil {
		return nil, typed(err)
	}
	s := t.settings
	for _, o := range opts {
		o(&s)
	}
	dialer, err := s.dialer()
	if err != nil {
		return nil, typed(err)
	}
	config := router.Config{Seeds: t.seeds, Certs: dialer, Log: s.log, Locality: s.locality}
	switch {
	case s.cluster == nil:
	case *s.cluster == 0:
		return nil, typed(kv.Errorf(kv.Invalid, "0 is not a cluster ID: use the cluster_id that kvcli status prints"))
	case t.cluster != nil && *t.cluster != *s.cluster:
		return nil, typed(kv.Errorf(kv.Invalid,
			"the target names cluster %d, but cluster %d is expected: state only one of them", *t.cluster, *s.cluster))
	default:
		config.Cluster = *s.cluster
	}
	if err := cmp.Or(s.token.configure(&config), s.etcdPasswords.configure(&config)); err != nil {
		return nil, typed(err)
	}
	s.hooks.configure(&config)
	config.Embedded = s.node
	c := &Client{keyspace: t.keyspace, shared: &shared{
		router: router.New(config),
		log:    cmp.Or(s.log, slog.Default()),
		hooks:  s.hooks,
		lazy:   s.lazy,
		leases: newLeases(),
		node:   s.node,
	}}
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
// If package embedded has started a node for the client, Close stops it and reports its failure.
func (c *Client) Close() error {
	c.close()
	return c.closeNode()
}

func (c *Client) close() {
	c.closed.Store(true)
	c.closing.Do(func() {
		// The releases need an open router. Closing the router then ends any renewal in flight,
		// which the last step would otherwise have to wait for.
		c.leases.end()
		_ = c.router.Close() // never fails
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
	if _, reserved := kv.Key(key).TailPrefix(); reserved {
		return kv.Errorf(kv.Invalid, "the key contains a sequence of 16 bytes that is reserved for appends")
	}
	return nil
}

func checkValue(value []byte) *kv.Error {
	if len(value) > kv.ValueBytesMax {
		return kv.LimitError("value bytes", kv.ValueBytesMax, int64(len(value)), "store the value in parts")
	}
	return nil
}
