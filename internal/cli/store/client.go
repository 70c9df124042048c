package store

import (
	"context"
	"errors"
	"iter"
	"log/slog"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/transport/identity"
	"github.com/kvd-db/kvd/kv"
)

// Client implements Store with package client.
type Client struct{ client *client.Client }

// Options configures the connection to a cluster.
type Options struct {
	Log   *slog.Logger
	Certs string // certificate directory; empty for unencrypted connections
	// Token, if set, authenticates the client instead of a certificate. User may be empty.
	User, Token string
	// Traced enables WithTrace, at a small cost for every request.
	Traced bool
	// TokenFile, if set, takes the place of Token. It is read again when it changes.
	TokenFile string
	// EtcdPasswordFile, if set, has the passwords for client.WithEtcdRootPassword, one per line.
	EtcdPasswordFile string
	// ClusterID, if set, is the ID of the only cluster to use.
	ClusterID string
}

// Open connects to a cluster. target has the same syntax as in client.Open. The store stays with
// that cluster, so that no command continues in another one.
func Open(ctx context.Context, target string, o Options) (Store, error) {
	opts, err := etcdPasswords(o.EtcdPasswordFile)
	if err != nil {
		return nil, err
	}
	opts = append(opts, client.WithLogger(o.Log))
	if o.Certs != "" {
		opts = append(opts, client.WithCerts(o.Certs))
	}
	if o.TokenFile != "" {
		opts = append(opts, client.WithTokenFile(o.User, o.TokenFile))
	} else if o.Token != "" {
		opts = append(opts, client.WithToken(o.User, o.Token))
	}
	if o.ClusterID != "" {
		id, err := identity.Parse(o.ClusterID)
		if err != nil {
			return nil, err
		}
		opts = append(opts, client.WithClusterID(id))
	}
	if o.Traced {
		opts = append(opts, client.WithHooks(hooks()))
	}
	c, err := client.Open(ctx, target, opts...)
	if err != nil {
		return nil, translate(nil, err)
	}
	return &Client{client: c}, nil
}

// In returns a Store for another keyspace that shares this client's connections.
func (c *Client) In(keyspace string) Store { return &Client{client: c.client.In(keyspace)} }

// Close closes the connections, which are shared with all Stores returned by In.
func (c *Client) Close() error { return c.client.Close() }

// translate converts an error from package client into the form that Store guarantees.
func translate(key []byte, err error) error {
	if err == nil {
		return nil
	}
	var expectation *client.ExpectationError
	var ambiguous *client.AmbiguousError
	var stale *client.StaleError
	switch {
	case errors.As(err, &stale):
		return stale // it wraps a *kv.Error, and its type selects the remedy
	case errors.Is(err, client.ErrNotFound):
		return NotFound(key)
	case errors.As(err, &ambiguous):
		e := *kv.AsError(ambiguous.Cause)
		e.Kind, e.ID, e.Key = kv.Ambiguous, ambiguous.ID, key
		return &AmbiguousError{Cause: &e, Token: ambiguous.Token}
	case errors.As(err, &expectation):
		if key == nil { // a commit, any of whose keys may have failed
			key = expectation.Key
		}
		e := *kv.AsError(err)
		e.Key, e.Actual, e.Message = key, nil, "the key is absent"
		if expectation.Found {
			e.Message = "the key is not as expected"
			e.Actual = &kv.Row{Key: key, Value: expectation.Actual.Value, Version: expectation.Actual.Version}
		}
		return &e
	}
	e := kv.AsError(err)
	if e.Kind == kv.Internal {
		if errors.Is(err, client.ErrLeaseLost) {
			return kv.Errorf(kv.NoLease, "the lease has ended: it was revoked, or the cluster could not be reached in time to renew it")
		}
		// Context errors have no Kind.
		switch {
		case errors.Is(err, context.DeadlineExceeded):
			return kv.Errorf(kv.Timeout, "%v", err)
		case errors.Is(err, context.Canceled):
			return kv.Errorf(kv.Canceled, "%v", err)
		}
	}
	return e
}

// option returns the read option for b.
func (b Bound) option() client.ReadOption {
	if b.MaxStale != 0 {
		return client.WithBound(client.AtMostStale(b.MaxStale))
	}
	return client.WithBound(b.snapshot())
}

// snapshot returns the snapshot bound for b.
func (b Bound) snapshot() client.FixedBound {
	switch {
	case b.At != 0:
		return client.At(b.At)
	case b.StaleBy != 0:
		return client.StaleBy(b.StaleBy)
	}
	return client.Strong()
}

// Get reads a key at the timestamp that b selects. A missing key is a kv.NotFound error.
func (c *Client) Get(ctx context.Context, key []byte, b Bound) (Pair, error) {
	p, err := c.client.Get(ctx, key, b.option())
	return Pair(p), translate(key, err)
}

func (r Range) options() []client.ScanOption {
	opts := []client.ScanOption{r.Bound.option()}
	if r.Limit > 0 {
		opts = append(opts, client.Limit(r.Limit))
	}
	if r.Reverse {
		opts = append(opts, client.Reverse())
	}
	if r.KeysOnly {
		opts = append(opts, client.KeysOnly())
	}
	return opts
}

// Scan iterates over the pairs in a range, at a single timestamp.
func (c *Client) Scan(ctx context.Context, r Range) iter.Seq2[Pair, error] {
	return func(yield func(Pair, error) bool) {
		for p, err := range c.client.Scan(ctx, client.Range{Start: r.Start, End: r.End}, r.options()...) {
			if !yield(Pair(p), translate(nil, err)) {
				return
			}
		}
	}
}

// Count returns the number of keys in a range.
func (c *Client) Count(ctx context.Context, r Range) (int64, error) {
	n, err := c.client.Count(ctx, client.Range{Start: r.Start, End: r.End}, r.options()...)
	return n, translate(nil, err)
}

func commitOf(d client.Commit) Commit {
	return Commit{Version: d.Timestamp, ID: d.ID, Stats: Stats{
		Reads: d.Stats.ReadKeys, Writes: d.Stats.WrittenKeys, Partitions: d.Stats.Partitions, OnePhase: d.Stats.OnePhase,
	}}
}

// Put sets a key to a value.
func (c *Client) Put(ctx context.Context, key, value []byte) (Commit, error) {
	d, err := c.client.Put(ctx, key, value)
	return commitOf(d), translate(key, err)
}

// PutFor sets a key that expires after the lifetime l.
func (c *Client) PutFor(ctx context.Context, key, value []byte, l Lifetime) (Commit, error) {
	d, err := c.client.Put(ctx, key, value, l.options()...)
	return commitOf(d), translate(key, err)
}

// Delete deletes the keys atomically.
func (c *Client) Delete(ctx context.Context, keys ...[]byte) (Commit, error) {
	if len(keys) == 1 {
		d, err := c.client.Delete(ctx, keys[0])
		return commitOf(d), translate(keys[0], err)
	}
	d, err := c.client.Update(ctx, func(_ context.Context, tx *client.Tx) error {
		for _, key := range keys {
			tx.Delete(key)
		}
		return nil
	})
	return commitOf(d), translate(nil, err)
}

// CompareAndSet sets a key if it meets the condition want, and otherwise fails with kv.Expectation.
func (c *Client) CompareAndSet(ctx context.Context, key []byte, want kv.Expect, value []byte) (Commit, error) {
	return c.compareAndSet(ctx, key, want, value)
}

func (c *Client) compareAndSet(ctx context.Context, key []byte, want kv.Expect, value []byte, opts ...client.WriteOption) (Commit, error) {
	var e client.Expect
	switch want.Kind {
	case kv.ExpectAbsent:
		e = client.Absent()
	case kv.ExpectVersion:
		e = client.VersionIs(want.Version)
	case kv.ExpectValue:
		e = client.ValueIs(want.Value)
	default:
		return Commit{}, kv.Errorf(kv.Invalid, "no expectation (absent, a value or a version) was given for the key: use put to write unconditionally")
	}
	d, err := c.client.CompareAndSet(ctx, key, e, value, opts...)
	return commitOf(d), translate(key, err)
}

// Add atomically adds delta to a key that holds a decimal integer, and returns the sum.
func (c *Client) Add(ctx context.Context, key []byte, delta int64) (int64, Commit, error) {
	n, d, err := c.client.Add(ctx, key, delta)
	return n, commitOf(d), translate(key, err)
}

// Outcome reports whether a write made through this client committed.
func (c *Client) Outcome(ctx context.Context, id kv.TxID) (kv.Outcome, error) {
	o, err := c.client.Outcome(ctx, id)
	return kv.Outcome(o), translate(nil, err)
}

// OutcomeOf reports whether the write that an AmbiguousError's Token identifies committed.
func (c *Client) OutcomeOf(ctx context.Context, token string) (kv.Outcome, error) {
	o, err := c.client.OutcomeOf(ctx, token)
	return kv.Outcome(o), translate(nil, err)
}

// CreateKeyspace creates a keyspace and waits until its partitions have leaders.
func (c *Client) CreateKeyspace(ctx context.Context, q kv.CreateKeyspace) error {
	scheme := client.ByRange(q.SplitAt...)
	switch q.Scheme {
	case kv.SchemeHash:
		scheme = client.ByHash(q.Partitions)
	case kv.SchemeRevisioned:
		scheme = client.Revisioned()
	}
	return translate(nil, c.client.Admin().CreateKeyspace(ctx, q.Name, scheme, client.WithRetention(q.Retention), client.WithReplicas(q.Replicas)))
}

// DropKeyspace deletes a keyspace and all its data.
func (c *Client) DropKeyspace(ctx context.Context, name string) error {
	return translate(nil, c.client.Admin().DropKeyspace(ctx, name))
}

// SetKeyspace changes how long a keyspace retains old versions, or its number of replicas.
func (c *Client) SetKeyspace(ctx context.Context, q kv.SetKeyspace) error {
	if q.Replicas != 0 {
		return translate(nil, c.client.Admin().SetReplicas(ctx, q.Name, q.Replicas))
	}
	return translate(nil, c.client.Admin().SetRetention(ctx, q.Name, q.Retention))
}

// Topology returns the partition map of one keyspace, or of all keyspaces if the name is empty.
func (c *Client) Topology(ctx context.Context, keyspace string) (*kv.Topology, error) {
	t, err := c.client.Admin().Topology(ctx, keyspace)
	return t, translate(nil, err)
}

// Status returns the state of the cluster as the core's leader sees it. If the core has no leader,
// it returns the last known state and an error.
func (c *Client) Status(ctx context.Context) (*kv.Status, error) {
	s, err := c.client.Admin().Status(ctx)
	return s, translate(nil, err)
}

// Local returns the nodes' own view of the cluster. It works when the core has no leader.
func (c *Client) Local(ctx context.Context) (*Local, error) {
	l, err := c.client.Admin().Local(ctx)
	return l, translate(nil, err)
}

// Slow is like Local, but returns each node's recent slow requests.
func (c *Client) Slow(ctx context.Context) (*Local, error) {
	l, err := c.client.Admin().Slow(ctx)
	return l, translate(nil, err)
}

// NodeStatus returns a node's report about itself.
func (c *Client) NodeStatus(ctx context.Context, n kv.NodeID) (*kv.NodeStatus, error) {
	s, err := c.client.Admin().NodeStatus(ctx, n)
	return s, translate(nil, err)
}

// Check compares all replicas of a partition.
func (c *Client) Check(ctx context.Context, p kv.PartitionID) (*kv.CheckAnswer, error) {
	a, err := c.client.Admin().Check(ctx, p)
	return a, translate(nil, err)
}

// Transactions returns the cross-partition transactions known to a partition's leader.
func (c *Client) Transactions(ctx context.Context, p kv.PartitionID) (*kv.TransactionsAnswer, error) {
	a, err := c.client.Admin().Transactions(ctx, p)
	return a, translate(nil, err)
}

// MoveLeader transfers a partition's leadership to the given node, or to any other voter if that is
// 0.
func (c *Client) MoveLeader(ctx context.Context, p kv.PartitionID, to kv.NodeID) error {
	return translate(nil, c.client.Admin().MoveLeader(ctx, p, to))
}
