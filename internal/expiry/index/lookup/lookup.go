// Package lookup reads and writes the expiry index of cluster version 12 through a router, for nodes, the Go
// client, backups, exports and undos. It connects package locator to a real cluster.
package lookup

import (
	"context"

	"github.com/kvd-db/kvd/internal/expiry/index/locator"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// Find answers a query with a node's router. The caller must have authorized it. marked says whether the
// node's store is marked for cluster version 13. Other nodes may then already store lifetimes with the keys.
func Find(ctx context.Context, r *router.Router, q *kv.LifetimeQuery, marked bool) (*kv.Remaining, *kv.Error) {
	if q.Version <= 1 || q.At < q.Version || q.Version >= kv.ExpiryDueReserved {
		return nil, kv.Errorf(kv.Invalid, "a query for the lifetime of a key needs its version, and a timestamp at which it has that version")
	}
	l, err := lifetimeOf(ctx, r, q, marked)
	life := kv.Remaining{}
	if err == nil && l.TTL != 0 {
		var clock *kv.ClusterTime
		if clock, err = r.ClusterTime(ctx, kv.KeyspaceExpiry); err == nil {
			life = clock.Remaining(l)
		}
	}
	life.Lease = l.Lease
	if err == nil && life.Lease != 0 && !life.Over {
		life.Over, err = leaseOver(ctx, r, life.Lease)
	}
	if err != nil && err.Kind == kv.NotFound {
		_ = r.Refresh(ctx, "") // the caller retries, and finds out if this failed
		err = kv.Errorf(kv.Unavailable, "an internal keyspace was dropped during the query").
			WithRemedy(": try again")
	}
	return &life, err
}

// Ask sends a query for the lifetime of a version to any node, which calls Find.
func Ask(ctx context.Context, r *router.Router, key kv.Key, version, at kv.Timestamp) (kv.Remaining, *kv.Error) {
	q := &kv.LifetimeQuery{Key: key, Version: version, At: at}
	a, err := r.Admin(ctx, "", &kv.AdminRequest{NodeStatus: &kv.NodeQuery{Lifetime: q}})
	if err != nil {
		return kv.Remaining{}, err
	}
	return *a.Lifetime, nil
}

// lifetimeOf combines the lifetime in the index with the one that is stored with the version. It reads the
// index first, which is dropped only after its last entry has been adopted.
func lifetimeOf(ctx context.Context, r *router.Router, q *kv.LifetimeQuery, marked bool) (kv.Lifetime, *kv.Error) {
	var found locator.Found
	index, err := r.OrdinaryKeyspace(ctx, kv.KeyspaceExpiry)
	if err == nil {
		found, err = locator.Find(Store{Router: r, Context: ctx}, index, q)
	} else if err.Kind == kv.NotFound {
		err = nil
	}
	indexed := kv.LifeChange{Mode: kv.LifeAdopt, Lifetime: kv.Lifetime{Lease: found.Lease}}
	if found.Timed != nil {
		indexed.TTL = found.Timed.TTL
		indexed.Start = found.Timed.Start()
	}
	if err != nil || !marked {
		return indexed.Lifetime, err
	}
	from := router.From{At: q.At, ExpiryOptions: kv.ExpiryOptions{Lifetimes: true}}
	rows, _, err := r.ReadMany(ctx, []kv.Key{q.Key}, from, nil)
	if err != nil || rows[0].Row.Life == nil {
		return indexed.Lifetime, err
	}
	return indexed.After(rows[0].Row.Life.Lifetime), nil
}

// leaseOver reports whether a lease has ended.
func leaseOver(ctx context.Context, r *router.Router, id kv.LeaseID) (bool, *kv.Error) {
	leases, err := r.Keyspace(ctx, kv.KeyspaceLeases)
	if err != nil && err.Kind == kv.NotFound { // it was dropped with all its leases
		return true, nil
	}
	if err != nil {
		return false, err
	}
	a, err := r.Revisioned(ctx, leases, &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Look: &kv.LeaseLook{ID: id}}})
	if err != nil {
		return false, err
	}
	return len(a.Revisioned.Leases) == 1 && a.Revisioned.Leases[0].TTL == 0, nil
}

// Store implements locator.Store on a real cluster. Its calls fail once Context is done.
type Store struct {
	Router  *router.Router
	Context context.Context
	Meter   *router.Meter // counts the requests of Write; may be nil
}

// Get implements locator.Reader.
func (s Store) Get(keys []kv.Key, at kv.Timestamp) ([][]byte, kv.Timestamp, *kv.Error) {
	found, at, err := s.Router.ReadMany(s.Context, keys, router.From{At: at}, nil)
	values := make([][]byte, len(found))
	for i := range found {
		values[i] = found[i].Row.Value
	}
	return values, at, err
}

// Rows implements locator.Reader.
func (s Store) Rows(keys kv.Span, at kv.Timestamp, limit int) ([]kv.Row, *kv.Error) {
	return s.RowsFrom(keys, router.From{At: at}, limit)
}

// RowsFrom is like Rows, with all options of a read.
func (s Store) RowsFrom(keys kv.Span, from router.From, limit int) (rows []kv.Row, err *kv.Error) {
	index := kv.Keyspace{ID: keys.Start.Keyspace(), Scheme: kv.SchemeRange}
	err = s.scan(router.ScanQuery{
		Keyspace: index, Start: index.UserKey(keys.Start), End: index.UserKey(keys.End),
		From: from, Limit: limit, Alone: from.At == 0,
	}, func(row kv.Row) bool {
		rows = append(rows, row)
		return true
	})
	return rows, err
}

// scan visits the rows of q until visit returns false.
func (s Store) scan(q router.ScanQuery, visit func(kv.Row) bool) *kv.Error {
	scan := s.Router.Scan(s.Context, q)
	defer scan.Close()
	for {
		if row, ok, err := scan.Next(); err != nil || !ok || !visit(row) {
			return err
		}
	}
}

// Changes implements locator.Reader.
func (s Store) Changes(spans []kv.Span, f kv.Feed, upTo kv.Timestamp) ([]kv.Changed, kv.Timestamp, *kv.Error) {
	return s.Router.Changes(s.Context, spans, f, upTo)
}

// Write implements locator.Store.
func (s Store) Write(writes []kv.Write) *kv.Error {
	call := s.Router.NewCall()
	defer call.Release()
	call.Meter = s.Meter
	call.Commit = kv.Commit{Writes: writes}
	call.Op = routing.Op{Key: writes[0].Key, Split: true, Request: kv.Request{Commit: &call.Commit}}
	_, err := call.Do(s.Context)
	return err
}
