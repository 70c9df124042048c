package transfer

import (
	"context"
	"iter"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/query"
	"github.com/kvd-db/kvd/internal/expiry/index/lookup"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// Lasting is a Pair with its lifetime.
type Lasting struct {
	client.Pair
	Leased bool // the key is deleted when a lease ends
}

// ExportOptions configures an export.
type ExportOptions struct {
	WithoutExpiry bool   // do not read expiry times
	Alive         func() // called on progress, even before the first key
}

// Export iterates over the keys of r, at its Bound, with their lifetimes.
func Export(ctx context.Context, db *client.Client, r query.Range, o ExportOptions) iter.Seq2[Lasting, error] {
	return func(yield func(Lasting, error) bool) {
		s, err := db.Snapshot(ctx, r.Bound.SnapshotOption())
		if err != nil {
			yield(Lasting{}, err)
			return
		}
		defer s.Close()
		if o.WithoutExpiry {
			s.Scan(ctx, r.Keys())(func(p client.Pair, err error) bool { return yield(Lasting{Pair: p}, err) })
			return
		}
		q := router.ScanQuery{Start: r.Start, End: r.End, From: router.From{At: s.Timestamp()}}
		q.Stale.Follower = r.Bound.At != 0 || r.Bound.StaleBy != 0
		if err := exportFrom(ctx, db, q, o.Alive, func(x Lasting) bool { return yield(x, nil) }); err != nil {
			yield(Lasting{}, err)
		}
	}
}

func exportFrom(
	ctx context.Context, db *client.Client, q router.ScanQuery, alive func(), visit func(Lasting) bool,
) *kv.Error {
	r := db.Admin().Router()
	indexed, err := query.Indexed(ctx, r, db.Keyspace(), q.At)
	if err != nil {
		return err.WithRemedy("; --without-expiry exports only the values")
	}
	q.Lifetimes = !indexed
	if q.Keyspace, err = r.OrdinaryKeyspace(ctx, db.Keyspace()); err != nil {
		return err
	}
	var ends map[string]lookup.End
	if indexed {
		if ends, err = lookup.Ends(ctx, r, q, alive); err != nil {
			return err
		}
	}
	return scanLasting(ctx, r, q, ends, visit)
}

// scanLasting visits the rows of q until visit returns false. It uses the router, because the client does not
// report leases. ends has the lifetimes of a cluster at version 12.
func scanLasting(
	ctx context.Context, r *router.Router, q router.ScanQuery, ends map[string]lookup.End, visit func(Lasting) bool,
) *kv.Error {
	if err := q.Keyspace.CheckReadAt(q.At); err != nil {
		return err
	}
	scan := r.Scan(ctx, q)
	defer scan.Close()
	var clock *kv.ClusterTime
	for {
		row, ok, err := scan.Next()
		if err != nil || !ok {
			return err
		}
		x := Lasting{Pair: client.Pair{Key: q.Keyspace.UserKey(row.Key), Value: row.Value, Version: row.Version}}
		var end kv.Timestamp
		if e := ends[string(x.Key)]; e.Version == row.Version {
			end = e.At
			x.Leased = e.Leased
		}
		if row.Life != nil {
			end = row.Life.Ends
			x.Leased = row.Life.Lease != 0
			if end != 0 && clock == nil {
				if clock, err = r.ClusterTime(ctx, q.Keyspace.Name); err != nil {
					return err
				}
			}
			if end != 0 && clock.Provisional(row.Life.Start) {
				return lookup.Provisional()
			}
		}
		if end != 0 {
			x.Expires = time.UnixMilli(end.UnixMillis()).UTC()
		}
		if !visit(x) {
			return nil
		}
	}
}

// orNil keeps a nil *kv.Error from becoming an error that is not nil.
func orNil(err *kv.Error) error {
	if err == nil {
		return nil
	}
	return err
}
