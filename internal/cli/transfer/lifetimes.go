package transfer

import (
	"context"
	"iter"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/query"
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

// end records when a version of a key expires.
type end struct {
	version kv.Timestamp
	at      kv.Timestamp // 0 without a TTL
	leased  bool
}

func (e end) of(p client.Pair) Lasting {
	if e.at != 0 {
		p.Expires = time.UnixMilli(e.at.UnixMillis()).UTC()
	}
	return Lasting{Pair: p, Leased: e.leased}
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
		all, err := exportFrom(ctx, db, s, r, o)
		if err != nil {
			yield(Lasting{}, err)
			return
		}
		all(yield)
	}
}

func exportFrom(
	ctx context.Context, db *client.Client, s *client.Snapshot, r query.Range, o ExportOptions,
) (iter.Seq2[Lasting, error], error) {
	if o.WithoutExpiry {
		return withEnds(s.Scan(ctx, r.Keys()), nil), nil
	}
	switch indexed, err := query.Indexed(ctx, db.Admin().Router(), db.Keyspace(), s.Timestamp()); {
	case err != nil:
		return nil, err.WithRemedy("; --without-expiry exports only the values")
	case indexed:
		return exportIndexed(ctx, db, s, r, o.Alive)
	}
	q := router.ScanQuery{Start: r.Start, End: r.End, From: router.From{At: s.Timestamp()}}
	q.Stale.Follower = r.Bound.At != 0 || r.Bound.StaleBy != 0
	return func(yield func(Lasting, error) bool) {
		if err := scanLasting(ctx, db, q, func(x Lasting) bool { return yield(x, nil) }); err != nil {
			yield(Lasting{}, err)
		}
	}, nil
}

// withEnds gives pairs the ends of their versions.
func withEnds(pairs iter.Seq2[client.Pair, error], ends map[string]end) iter.Seq2[Lasting, error] {
	return func(yield func(Lasting, error) bool) {
		pairs(func(p client.Pair, err error) bool {
			if e := ends[string(p.Key)]; e.version == p.Version {
				return yield(e.of(p), err)
			}
			return yield(Lasting{Pair: p}, err)
		})
	}
}

// scanLasting visits the rows of q in the keyspace of db, until visit returns false. It uses the router, because
// the client does not report leases.
func scanLasting(ctx context.Context, db *client.Client, q router.ScanQuery, visit func(Lasting) bool) (err *kv.Error) {
	r := db.Admin().Router()
	if q.Keyspace, err = r.OrdinaryKeyspace(ctx, db.Keyspace()); err != nil {
		return err
	}
	if err := q.Keyspace.CheckReadAt(q.At); err != nil {
		return err
	}
	q.Lifetimes = true
	scan := r.Scan(ctx, q)
	defer scan.Close()
	var clock *kv.ClusterTime
	for {
		row, ok, err := scan.Next()
		if err != nil || !ok {
			return err
		}
		var e end
		if row.Life != nil {
			e = end{at: row.Life.Ends, leased: row.Life.Lease != 0}
		}
		if e.at != 0 && clock == nil {
			if clock, err = r.ClusterTime(ctx, q.Keyspace.Name); err != nil {
				return err
			}
		}
		if e.at != 0 && clock.Provisional(row.Life.Start) {
			return errProvisional()
		}
		if !visit(e.of(client.Pair{Key: q.Keyspace.UserKey(row.Key), Value: row.Value, Version: row.Version})) {
			return nil
		}
	}
}

func errProvisional() *kv.Error {
	return kv.Errorf(kv.Unavailable,
		"TTLs depend on the length of an outage, which is not confirmed yet: try again, or see kvcli status")
}

// orNil keeps a nil *kv.Error from becoming an error that is not nil.
func orNil(err *kv.Error) error {
	if err == nil {
		return nil
	}
	return err
}
