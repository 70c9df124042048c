package lookup

import (
	"bytes"
	"cmp"
	"context"
	"iter"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// Entries is like Router.ExpiryEntries, but decodes the entries.
func Entries(ctx context.Context, r *router.Router, at kv.Timestamp) iter.Seq2[[]kv.Expiry, *kv.Error] {
	return func(yield func([]kv.Expiry, *kv.Error) bool) {
		for page, err := range r.ExpiryEntries(ctx, at) {
			entries := make([]kv.Expiry, len(page))
			for i, p := range page {
				var bad error
				entries[i], bad = kv.DecodeExpiry(p.GetKey(), p.GetValue(), kv.Timestamp(p.GetVersion()))
				err = cmp.Or(err, kv.AsError(bad))
			}
			if !yield(entries, err) || err != nil {
				return
			}
		}
	}
}

// entries is like Entries. It reads the index directly if it may, because a follower can then serve the read.
func (s Store) entries(from router.From) iter.Seq2[[]kv.Expiry, *kv.Error] {
	if s.Router.IsUser() {
		return Entries(s.Context, s.Router, from.At)
	}
	return func(yield func([]kv.Expiry, *kv.Error) bool) {
		index, err := s.Router.OrdinaryKeyspace(s.Context, kv.KeyspaceExpiry)
		if err = cmp.Or(err, index.CheckReadAt(from.At)); err == nil {
			err = s.scan(router.ScanQuery{Keyspace: index, From: from}, func(row kv.Row) bool {
				e, bad := kv.DecodeExpiry(index.UserKey(row.Key), row.Value, row.Version)
				return yield([]kv.Expiry{e}, kv.AsError(bad)) && bad == nil
			})
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

// End records when a version of a key expires.
type End struct {
	Version kv.Timestamp
	At      kv.Timestamp // 0 without a TTL
	Leased  bool
}

// Ends returns the ends of the user keys that q selects, taken from each key's newest entry. That may be of a
// replaced version. Ends calls alive on progress.
func Ends(ctx context.Context, r *router.Router, q router.ScanQuery, alive func()) (map[string]End, *kv.Error) {
	ends, err := Store{Router: r, Context: ctx}.ends(q, alive)
	return ends, cmp.Or(StillIndexed(ctx, r, q.Keyspace.Name), err)
}

func (s Store) ends(q router.ScanQuery, alive func()) (map[string]End, *kv.Error) {
	ends := map[string]End{}
	var clock *kv.ClusterTime
	rows, retryAt := 0, 4*rowsPerLookup
	for page, err := range s.entries(q.From) {
		if err != nil {
			return nil, s.unretained(err, q.At)
		}
		alive()
		if clock == nil && len(page) > 0 {
			if clock, err = s.Router.ClusterTime(s.Context, q.Keyspace.Name); err != nil {
				return nil, err
			}
		}
		for _, e := range page {
			// The size of the index is unknown. At each doubling of the rows read, try lookups instead,
			// if they would cost no more than the scan has so far.
			rows++
			if rows == retryAt && !clock.Provisional(q.At) {
				if found, ok := s.askEnds(q, rows/rowsPerLookup, alive); ok {
					return found, nil
				}
				retryAt *= 2
			}
			if e.Key.Keyspace() != q.Keyspace.ID {
				continue
			}
			key := q.Keyspace.UserKey(e.Key)
			if bytes.Compare(key, q.Start) < 0 || len(q.End) > 0 && bytes.Compare(key, q.End) >= 0 {
				continue
			}
			known := ends[string(key)] // one version can have both a TTL and a lease
			if e.Version > known.Version {
				known = End{Version: e.Version}
			}
			switch {
			case e.Version < known.Version:
			case e.Lease != 0:
				known.Leased = true
			case clock.Provisional(e.Start()):
				return nil, Provisional()
			case known.At == 0:
				known.At = clock.End(e.Lifetime())
			}
			ends[string(key)] = known
		}
	}
	return ends, nil
}

// unretained explains the error of a read of the index. It returns nil if no key has ever had a lifetime.
func (s Store) unretained(err *kv.Error, at kv.Timestamp) *kv.Error {
	switch err.Kind {
	case kv.NotFound:
		if index, _ := s.Router.Keyspace(s.Context, kv.KeyspaceExpiry); index.CheckReadAt(at) == nil {
			return nil
		}
		fallthrough
	case kv.TooOld:
		return kv.Errorf(kv.TooOld, "key expiry times are not retained that far back: read a newer state, or add --without-expiry")
	}
	return err
}

// rowsPerLookup is about how many rows of the expiry index a scan reads in the time of one key's lookup.
const rowsPerLookup = 256

// askEnds is like ends, but asks for each key, so that a small export does not pay for the TTLs of other
// keyspaces. It returns false if the range has more than keysMax keys, or the cluster cannot answer.
func (s Store) askEnds(q router.ScanQuery, keysMax int, alive func()) (map[string]End, bool) {
	q.KeysOnly = true
	q.Limit = keysMax + 1
	var rows []kv.Row
	if s.scan(q, func(row kv.Row) bool { rows = append(rows, row); return true }) != nil || len(rows) > keysMax {
		return nil, false
	}
	ends := map[string]End{}
	for _, row := range rows {
		life, err := Ask(s.Context, s.Router, row.Key, row.Version, q.At)
		alive()
		if err != nil {
			return nil, false
		}
		if life != (kv.Remaining{}) {
			ends[string(q.Keyspace.UserKey(row.Key))] = End{row.Version, life.End, life.Lease != 0}
		}
	}
	return ends, true
}

// Provisional returns the error for a TTL whose end is not final (rule T15).
func Provisional() *kv.Error {
	return kv.Errorf(kv.Unavailable, "TTLs depend on the length of an outage, which is not confirmed yet").
		WithRemedy(": try again, or see kvcli status")
}
