package client

import (
	"cmp"
	"context"
	"iter"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// KeyspaceID queries the cluster for the ID of the client's keyspace. A keyspace that is dropped and
// created again keeps its name and gets a new ID.
func (c *Client) KeyspaceID(ctx context.Context) (kv.KeyspaceID, error) {
	if err := c.router.Refresh(ctx, c.keyspace); err != nil {
		return 0, typed(err)
	}
	ks, err := c.router.Keyspace(ctx, c.keyspace)
	if err == nil {
		err = c.pin.check(ks)
	}
	return ks.ID, typed(err)
}

// Pinned returns a client whose reads, writes and watches fail with ErrNoKeyspace unless its keyspace
// has the given ID (see KeyspaceID). Other clients move on to a new keyspace of the same name. Use it
// for work that spans several calls, such as reading pages at one timestamp. Of the calls of Admin,
// it affects only History and ImportHistory.
func (c *Client) Pinned(id kv.KeyspaceID) *Client {
	return &Client{keyspace: c.keyspace, pin: pin{c.keyspace, id}, shared: c.shared}
}

// pin binds a keyspace name to an ID. The zero value binds no name.
type pin struct {
	name string
	id   kv.KeyspaceID
}

func (p pin) check(ks kv.Keyspace) *kv.Error {
	if ks.Name == p.name && ks.ID != p.id {
		return kv.Errorf(kv.NotFound,
			"keyspace %q with ID %d has been dropped, and the name now belongs to ID %d: start again", p.name, p.id, ks.ID)
	}
	return nil
}

// resolve returns the ordinary keyspace that has a name, unless the pin excludes it.
func (p pin) resolve(ctx context.Context, r *router.Router, name string) (kv.Keyspace, *kv.Error) {
	ks, err := r.OrdinaryKeyspace(ctx, name)
	if name != p.name || ks.ID == 0 {
		return ks, err
	}
	if ks.ID < p.id { // IDs only grow, so the cached map is stale
		if err = r.Refresh(ctx, name); err != nil {
			return ks, err
		}
		ks, err = r.OrdinaryKeyspace(ctx, name)
	}
	return ks, cmp.Or(p.check(ks), err)
}

// ownKeyspace returns the keyspace on which a call of the client starts.
func (c *Client) ownKeyspace(ctx context.Context) (kv.Keyspace, *kv.Error) {
	return c.pin.resolve(ctx, c.router, c.keyspace)
}

// recreated reports whether a call failed with NotFound because its keyspace was dropped and
// created again. If so, the call can be retried.
func (c *Client) recreated(ctx context.Context, was kv.Keyspace, err *kv.Error) bool {
	if err == nil || err.Kind != kv.NotFound || c.pin.name == c.keyspace {
		return false
	}
	if err := c.router.Refresh(ctx, c.keyspace); err != nil {
		return false
	}
	now, bad := c.router.Keyspace(ctx, c.keyspace)
	return bad == nil && now.ID != was.ID
}

// follow moves a query for the newest state that has returned nothing but err to the successor of its
// keyspace. It reports whether the query should be retried.
func (c *Client) follow(ctx context.Context, q *router.ScanQuery, err *kv.Error) bool {
	if q.At != 0 || !c.recreated(ctx, q.Keyspace, err) {
		return false
	}
	q.Keyspace, err = c.ownKeyspace(ctx)
	return err == nil
}

// following runs an iteration over the newest state again if it yields nothing but the error that its
// keyspace has been dropped, and the keyspace has a successor.
func following[T any](ctx context.Context, c *Client, opts []ScanOption, all iter.Seq2[T, error]) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		s := scanSettingsOf(opts)
		// A bound, a position or an element that was already yielded belongs to the old keyspace.
		// Starting over in its successor would then mix the two.
		was, fresh := c.router.Keyspaces()[c.keyspace], s.bound == anyBound{} && len(s.after) == 0
		for x, err := range all {
			if fresh && c.recreated(ctx, was, kv.AsError(err)) {
				all(yield)
				return
			}
			fresh = false
			if !yield(x, err) {
				return
			}
		}
	}
}
