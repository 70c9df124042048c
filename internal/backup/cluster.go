package backup

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// pageBytes is the target size of one read or write request.
const pageBytes = 512 << 10

// cluster sends the requests of a run to the nodes.
type cluster struct {
	*run
	router *router.Router
}

// retry calls an idempotent step, and retries it for up to RetryFor while it fails with transient
// errors.
func retry[T any](ctx context.Context, c cluster, step func(context.Context) (T, *kv.Error)) (T, error) {
	began := time.Now()
	for failures := 0; ; failures++ {
		within, cancel := context.WithTimeout(ctx, c.Timeout)
		result, err := step(within)
		cancel()
		if err == nil {
			return result, nil
		}
		passing := slices.Contains([]kv.Kind{kv.Unavailable, kv.Timeout, kv.Ambiguous, kv.WrongPartition, kv.Conflict},
			err.Kind)
		if !passing || time.Since(began) >= c.RetryFor || !c.router.Wait(ctx, c.router.Jitter(failures)) {
			return result, c.orReplaced(err)
		}
	}
}

// orReplaced returns err, unless the router has ended because its addresses serve another cluster.
func (c cluster) orReplaced(err error) error {
	if why := c.router.Replaced(); why != nil {
		return kv.Errorf(kv.Exists, "the address now serves another cluster, whose backups need a new destination: %s", why.Message)
	}
	return err
}

func (c cluster) admin(ctx context.Context, q *kv.AdminRequest) (*kv.AdminResponse, error) {
	return retry(ctx, c, func(ctx context.Context) (*kv.AdminResponse, *kv.Error) { return c.router.Admin(ctx, "", q) })
}

// topology fetches the named keyspace's topology from the core's leader. An empty name selects all
// keyspaces.
func (c cluster) topology(ctx context.Context, name string) (*kv.Topology, error) {
	a, err := c.admin(ctx, &kv.AdminRequest{Topology: &kv.TopologyQuery{Keyspace: name}})
	if err != nil {
		return nil, err
	}
	return a.Topology, nil
}

// named returns the keyspace with the given name, or the zero Keyspace if there is none.
func named(t *kv.Topology, name string) kv.Keyspace {
	if i := slices.IndexFunc(t.Keyspaces, func(k kv.Keyspace) bool { return k.Name == name }); i >= 0 {
		return t.Keyspaces[i]
	}
	return kv.Keyspace{}
}

// ensure creates a keyspace if it does not exist, and returns it.
func (c cluster) ensure(ctx context.Context, q *kv.CreateKeyspace) (kv.Keyspace, error) {
	if _, err := c.admin(ctx, &kv.AdminRequest{CreateKeyspace: q}); err != nil && kv.KindOf(err) != kv.Exists {
		return kv.Keyspace{}, err
	}
	t, err := c.topology(ctx, q.Name)
	if err != nil {
		return kv.Keyspace{}, err
	}
	return named(t, q.Name), nil
}

func (c cluster) revisioned(ctx context.Context, k kv.Keyspace, q *kv.RevisionedRequest) (*kv.RevisedAnswer, error) {
	a, err := retry(ctx, c,
		func(ctx context.Context) (*kv.Response, *kv.Error) { return c.router.Revisioned(ctx, k, q) })
	if err != nil {
		return nil, err
	}
	return a.Revisioned, nil
}

// state returns the state of a revisioned keyspace, including its revision gaps.
func (c cluster) state(ctx context.Context, k kv.Keyspace) (*kv.RevisedAnswer, error) {
	return c.revisioned(ctx, k, &kv.RevisionedRequest{State: &kv.StateQuery{Gaps: true}})
}

func (c cluster) commit(ctx context.Context, writes []kv.Write) error {
	_, err := retry(ctx, c, func(ctx context.Context) (*kv.Response, *kv.Error) {
		call := c.router.NewCall()
		defer call.Release()
		call.Commit.Writes = writes
		call.Op = routing.Op{Key: writes[0].Key, Split: true, Request: kv.Request{Commit: &call.Commit}}
		_, err := call.Do(ctx)
		return nil, err
	})
	return err
}

// page reads the first page of a span, from a single partition. It always sets Resume in the
// response.
func (c cluster) page(ctx context.Context, q kv.Scan) (*kv.Response, error) {
	q.Bytes = cmp.Or(q.Bytes, pageBytes)
	return retry(ctx, c, func(ctx context.Context) (*kv.Response, *kv.Error) {
		call := c.router.NewCall() // never released, as it owns the response
		call.Op = routing.Op{Key: q.Span.Start, Request: kv.Request{Scan: &q}}
		a, err := call.Do(ctx)
		if err == nil && a.Resume == nil {
			a.Resume = call.Sent().Scan.Span.End
		}
		return a, err
	})
}

// pages returns the pages of a span, prefetching one page ahead. If q has no timestamp, each page
// is read at its own timestamp.
func (c cluster) pages(ctx context.Context, q kv.Scan) iter.Seq2[[]kv.Row, error] {
	return func(yield func([]kv.Row, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		ahead := make(chan []kv.Row)
		defer func() {
			cancel()
			for range ahead {
			}
		}()
		var err error
		go func() {
			defer close(ahead)
			for !q.Span.IsEmpty() {
				var a *kv.Response
				if a, err = c.page(ctx, q); err != nil {
					return
				}
				q.Span.Start = a.Resume
				ahead <- a.Rows
			}
		}()
		for rows := range ahead {
			if !yield(rows, nil) {
				return
			}
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

// rows returns the rows of a span one at a time.
func (c cluster) rows(ctx context.Context, q kv.Scan) iter.Seq2[kv.Row, error] {
	return func(yield func(kv.Row, error) bool) {
		for rows, err := range c.pages(ctx, q) {
			if err != nil {
				yield(kv.Row{}, err)
			}
			for _, row := range rows {
				if !yield(row, nil) {
					return
				}
			}
		}
	}
}

// stripKeyspace removes the keyspace ID from a full key, giving the form that backups store.
func stripKeyspace(k kv.Key) kv.Key { return k[kv.KeyspacePrefixBytes:] }

// fullSpan converts a span of backup keys into a span of full keys in the keyspace id.
func fullSpan(id kv.KeyspaceID, s kv.Span) kv.Span {
	if len(s.End) == 0 {
		return kv.Span{Start: kv.MakeKey(id, s.Start), End: kv.Keyspace{ID: id}.Span().End}
	}
	return kv.Span{Start: kv.MakeKey(id, s.Start), End: kv.MakeKey(id, s.End)}
}
